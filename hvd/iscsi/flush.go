package iscsi

import (
	"context"
	"errors"
	"strings"
	"sync"
)

// flushes runs a session's flushes one at a time. Linux reports a writeback error to only one of
// two concurrent flushes, and the other one's success must not be seen before that error.
type flushes struct {
	mu      sync.Mutex
	running bool
	next    *flush // shared by all callers that arrive before it starts
}

type flush struct {
	done chan struct{}
	err  error
}

// Sync flushes the target's write cache (SYNCHRONIZE CACHE of the whole unit). Earlier writes are
// then durable, unless Losses has changed since they were made: see ftlink/persist. If ctx ends,
// the flush goes on, so that its failure is still counted.
func (s *Session) Sync(ctx context.Context) error {
	if _, pinned := ctx.Value(connKey{}).(*conn); pinned || ctx.Err() != nil {
		return s.syncCache(ctx) // other flushes wait for OnReconnect, so it can't wait for them
	}
	q := &s.flushes
	q.mu.Lock()
	if q.next == nil {
		q.next = &flush{done: make(chan struct{})}
	}
	f := q.next
	if !q.running {
		q.running = true
		go s.runFlushes()
	}
	q.mu.Unlock()
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return s.named(ctx.Err())
	}
}

// runFlushes flushes until nobody waits. Close fails the command, which ends it.
func (s *Session) runFlushes() {
	for q := &s.flushes; ; {
		q.mu.Lock()
		f := q.next
		q.next, q.running = nil, f != nil
		q.mu.Unlock()
		if f == nil {
			return
		}
		f.err = s.syncCache(Urgent(context.Background())) // the arbiter may be among those who wait
		close(f.done)
	}
}

func (s *Session) syncCache(ctx context.Context) error {
	_, err := s.exec(ctx, command{op: "SYNCHRONIZE CACHE", cdb: cdbBlocks(scsiSyncCache16, 0, 0)})
	if errors.Is(err, ErrUnsupported) {
		_, err = s.exec(ctx, command{op: "SYNCHRONIZE CACHE", cdb: cdb{scsiSyncCache10}})
	}
	return err
}

// Losses counts the occasions on which the target may have lost unflushed writes: logins and
// failed flushes, including those that the session repeats by itself.
func (s *Session) Losses() uint64 { return s.Logins() + s.failedFlushes.Load() }

// Served counts the successful commands that needed the target's disk. While it grows, a volume
// on which other commands wait is slow and not lost.
func (s *Session) Served() uint64 { return s.served.Load() }

// count records the target's answer to a command.
func (s *Session) count(t *task) {
	switch {
	case t.status == statusGood && t.lengthy():
		s.served.Add(1)
	case t.flushes() && !errors.Is(t.failure(), ErrUnsupported):
		s.failedFlushes.Add(1)
	}
}

// failedToStore reports whether the target's storage has failed a write, a swap or a flush.
func (t *task) failedToStore() bool {
	err := t.failure()
	stores := t.flushes() || len(t.out) > 0 && t.cdb[0] != scsiReserveOut
	return stores && !t.probe && (errors.Is(err, ErrStorage) || errors.Is(err, ErrMedium) || errors.Is(err, ErrFull))
}

// SharedErrors counts the failed writes, swaps and flushes on a target that may use LIO's fileio.
// Each may be the error for another session's write, which was acknowledged and is lost.
func (s *Session) SharedErrors() uint64 {
	if n := s.cfg.writeErrors.Load(); n > 0 && s.identity().MayBeFileIO() {
		return n
	}
	return 0
}

// WriteBackRisk says to users what SharesWriteErrors means.
const WriteBackRisk = "the target is Linux's (LIO) with a write cache, and can lose acknowledged writes when a disk or " +
	"thin pool below it refuses one: create its fileio backstore with write_back=false, " +
	"or on a thin pool a block backstore (Linux 6.2 or later)"

// SharesWriteErrors reports whether the target may tell one session of another one's lost write.
// Linux's does so for a file in write-back mode: all sessions share the open file and its error.
// Write-through shares it, too, among simultaneous writes; the volume check warns of that.
func (f Features) SharesWriteErrors() bool { return f.MayBeFileIO() && f.WriteCache == Yes }

// MayBeFileIO reports whether the target is LIO and may use its fileio backstore. Only the transfer
// limit tells: fileio's is FD_MAX_BYTES, and block's is that of its device. NAS vendors
// have their own backstores, of which the worse is assumed.
func (f Features) MayBeFileIO() bool {
	const limit = 8 << 20
	same := f.MaxTransfer == 0 || f.MaxTransfer == limit
	return f.LIO() && (same || !strings.EqualFold(f.Vendor, "LIO-ORG"))
}

// SharesWriteErrors is Features.SharesWriteErrors, without the flush that Features costs.
func (s *Session) SharesWriteErrors(ctx context.Context) (bool, error) {
	f := s.identity()
	if !f.MayBeFileIO() {
		return false, nil
	}
	err := s.lookModes(ctx, &f)
	return f.SharesWriteErrors(), err
}
