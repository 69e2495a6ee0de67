// Package vdisk serves the requests that a guest makes to its disks, from the volume.
//
// # Place
//
// The process of a VM (hvd/vmproc) has a Server for each guest that runs. hvd/sim, too, asks Judge what becomes of a request that failed.
//
// # A request that fails
//
// A guest's disk stalls rather than fails: while the volume is away, a request waits. Only one that can never succeed ends in an error for
// the guest. When a request is refused because this copy was fenced, the protocol decides what becomes of the copy.
//
// # What the guest was told is done
//
// Most changes are answered when the guest makes them (hvd/virtio/blk.Answers). They go to the volume in their order (hvd/writecache), and what the
// guest says behind a flush waits here until the volume has that. One that fails can't be told any more. So it is tried again for ever, and nothing
// leaves that depends on it; the guest runs on until its next flushes wait.
package vdisk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/cbt"
	"github.com/duet-ft/duet/hvd/internal/cbw"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/writecache"
)

const (
	// Retry is when a request that the volume couldn't serve is tried again.
	Retry = 200 * time.Millisecond
	// MediumTries is how often that is done for blocks that the volume's own disks
	// can't read or write. Then the guest is told, as by a disk of its own: it would
	// wait for them for ever, and couldn't change hosts.
	MediumTries = 25
	// LongEpochDisks is how many disks a guest with LongEpochs may have. A VM's memory budget has
	// room for the requests of 16 disks, and long epochs take that of two.
	LongEpochDisks = 16 - (writecache.MaxLongBytes-writecache.MaxBytes)/blk.MaxBytes
	// slowRequest is when people are told that the storage is still busy with a request.
	slowRequest = 10 * time.Second
	// longWrite is the size from which writes make long epochs. Such an epoch has fewer commands
	// for a takeover to repeat than one of scattered pages.
	longWrite = 128 << 10
	// ownRequest is the ID of a request that the server makes, and not the guest.
	ownRequest = math.MaxUint64
)

// Verdict is what becomes of a request that failed.
type Verdict uint8

// The verdicts.
const (
	Again   Verdict = iota // it is tried again after Retry
	Refused                // the same, but this copy may have lost the VM: the protocol has to know
	Failed                 // the guest is told
)

// Judge says what becomes of a request that failed with err. unreadable is how often that was because of the blocks themselves.
func Judge(err error, unreadable int) Verdict {
	switch {
	case errors.Is(err, iscsi.ErrRange), unreadable >= MediumTries:
		return Failed
	case errors.Is(err, iscsi.ErrFenced), errors.Is(err, iscsi.ErrReservationConflict):
		return Refused
	}
	return Again
}

// Server serves the requests of one guest.
type Server struct {
	Disks []*volume.DiskIO // nil for a drive whose disc can change
	// Disc opens the disc that a read from such a drive names.
	Disc  func(ctx context.Context, id uint32) (*volume.DiskIO, error)
	Names []string // that people call them by
	// Online says whether the session with the volume is; if it isn't, the protocol tells people.
	Online func() bool
	// Refused tells the protocol that this copy may have lost the VM, and returns when it may write again, or ctx has ended.
	Refused func(ctx context.Context)
	// Event is told of events about the volume: their codes, values and line. If it is nil, Tell is.
	Event func(api.Event)
	// Tell is Event without the values.
	Tell func(reason, cause api.Reason, what string)
	// Note keeps a line about what is wrong at this moment; an empty one: nothing is.
	Note func(line string)
	// Logins changes whenever the target may have lost unflushed writes: iscsi.Session.Losses.
	Logins func() uint64
	// Look has the guest's engine look how the disks should answer. It must not call the Server.
	Look func()
	// LongEpochs lets a stream of long writes go 64 MiB between two syncs, and keeps their data
	// without a copy. It is set before the first request, and alike on both hosts.
	// See LongEpochDisks.
	LongEpochs bool
	// Changes tracks what the guest writes, or is nil. It is set before the first request.
	Changes *cbt.Tracker

	Reads, Writes atomic.Uint64

	failedFlushes atomic.Uint64
	view          atomic.Pointer[cbw.View] // the last one that was captured, or nil

	order       order
	waits       waits
	under       atomic.Int64 // requests under way that the guest waits for
	unsaid      atomic.Int64 // the outlet's; the engine asks at each exit
	unsaidBytes atomic.Int64
	all         sync.WaitGroup

	mu      sync.Mutex
	outlet  writecache.Outlet
	answers blk.Answers     // what Answers has said last
	life    context.Context // of the live copy
	began   time.Time       // of the outlet's clock
	beganAt cbt.Mark        // see BeganAt
	rewrite *waiter         // from a failed flush until its data is durable; else nil

	bypassed uint64 // changes past the cache that have ended
}

// Begin serves a request for which the guest waits. done gets its completion, unless ctx ends first.
func (s *Server) Begin(ctx context.Context, x board.Effect, done func(event.Entry)) {
	s.under.Add(1)
	end := func() { s.under.Add(-1) } // behind the completion
	switch x.Request.Op {
	case blk.OpRead:
		s.read(ctx, x, done, end)
	case blk.OpFlush:
		s.flush(ctx, x, done, end)
	default:
		s.direct(ctx, x, done, end)
	}
}

// begin has a request served behind those under way that touch the same sectors.
func (s *Server) begin(ctx context.Context, x board.Effect, done func(event.Entry), end func()) {
	s.all.Add(1)
	own, before := s.order.enter(x)
	go func() {
		defer s.all.Done()
		defer end()
		defer s.order.leave(own)
		for _, b := range before {
			<-b.done
		}
		if e, ok := s.serve(ctx, x); ok {
			done(e)
		}
	}()
}

// Wait waits until none is.
func (s *Server) Wait() { s.all.Wait() }

// serve does what a request says, and returns its completion; ok is false if ctx ended first.
func (s *Server) serve(ctx context.Context, x board.Effect) (done event.Entry, ok bool) {
	done = event.Entry{Kind: event.DiskDone, Disk: x.Disk, ID: x.Request.ID}
	w := s.waits.enter(s.tell, s.Names[x.Disk], time.Now)
	defer w.leave()
	said, unreadable := false, 0
	for try := 0; ; try++ {
		slow := time.AfterFunc(slowRequest, func() {
			if s.Online() {
				w.because(api.ReasonStorageBusy, "request", x.Request.Op, "time", slowRequest)
			}
		})
		data, err := s.transfer(ctx, x)
		slow.Stop()
		if err == nil {
			if said {
				s.Note("")
			}
			done.Data = data
			return done, true
		}
		if ctx.Err() != nil {
			return done, false
		}
		if s.unreadable(ctx, x, err, try) {
			unreadable++
		}
		what := fmt.Sprintf("a %v at sector %d", x.Request.Op, x.Request.Sector)
		verdict := Judge(err, unreadable)
		if verdict == Failed && !x.Request.Told {
			done.Status = blk.StatusIOError
			if x.Request.ID == ownRequest {
				s.Note("") // the sector is written anew
			} else if said {
				s.Note(fmt.Sprintf("disk %d: %s has failed, and the guest was told: %v", x.Disk, what, err))
				w.failed(what)
			}
			return done, true
		}
		if !said {
			s.Note(fmt.Sprintf("disk %d: %s waits: %v", x.Disk, what, err))
		}
		said = true
		w.because(causeOf(x.Request.Op, err))
		if x.Request.Op == blk.OpFlush && x.Request.Told {
			s.awaitRewrite(err)
		}
		if verdict == Refused {
			s.Refused(ctx)
		}
		select {
		case <-ctx.Done():
			return done, false
		case <-time.After(Retry):
		}
	}
}

// unreadable reports whether a request failed because of its own blocks, and not because the whole
// array is failing: other blocks of the disk can be read. Each try probes other ones. Without a
// medium error only a read counts, since a write may fail because the storage is full.
func (s *Server) unreadable(ctx context.Context, x board.Effect, err error, try int) bool {
	medium := errors.Is(err, iscsi.ErrMedium)
	if !medium && (x.Request.Op != blk.OpRead || !errors.Is(err, iscsi.ErrStorage)) {
		return false
	}
	const probe = 4096 / volume.SectorSize
	d, sector, err := s.Locate(ctx, x.Disk, x.Request.Sector)
	if err != nil {
		return false
	}
	places := d.Sectors() / probe
	// A takeover needn't wait for the array: it rewrites what it can't read.
	if places < 2 || medium && x.Request.ID == ownRequest {
		return medium
	}
	here := sector / probe
	elsewhere := (here + 1 + uint64(try)*(places-1)/MediumTries%(places-1)) % places
	return d.Read(ctx, elsewhere*probe, make([]byte, probe*volume.SectorSize)) == nil
}

// causeOf is why a request waits; "" where the protocol tells it.
func causeOf(op blk.Op, err error) api.Reason {
	switch {
	case errors.Is(err, iscsi.ErrFull):
		return api.ReasonStorageFull
	case errors.Is(err, iscsi.ErrReplaced):
		return api.ReasonStorageOtherUnit
	case errors.Is(err, iscsi.ErrStorage) && op == blk.OpRead, errors.Is(err, iscsi.ErrMedium) && op == blk.OpRead:
		return api.ReasonStorageNoReads
	case errors.Is(err, iscsi.ErrStorage), errors.Is(err, iscsi.ErrMedium):
		return api.ReasonStorageNoWrites
	}
	return ""
}

func (s *Server) transfer(ctx context.Context, x board.Effect) ([]byte, error) {
	if s.preserve(x) {
		return nil, nil
	}
	d, sector, err := s.Locate(ctx, x.Disk, x.Request.Sector)
	if err != nil {
		return nil, err
	}
	switch x.Request.Op {
	case blk.OpRead:
		s.Reads.Add(1)
		data := make([]byte, x.Request.Len)
		return data, d.Read(ctx, sector, data)
	case blk.OpWrite:
		s.Writes.Add(1)
		return nil, s.write(ctx, d, x.Request)
	case blk.OpFlush:
		return nil, flusher{s, d}.Sync(ctx)
	case blk.OpDiscard:
		return nil, d.Discard(ctx, x.Request.Sector, x.Request.Len)
	}
	return nil, fmt.Errorf("%w: unknown operation %v", iscsi.ErrRange, x.Request.Op)
}

// write carries out a write. Neither host keeps one that bypasses the cache, so that kind is done
// only when it is durable.
func (s *Server) write(ctx context.Context, d *volume.DiskIO, r blk.Request) error {
	write := func() error { return d.Write(ctx, r.Sector, r.Data) }
	if r.Told || s.Logins == nil {
		return write()
	}
	return persist.Write(ctx, flusher{s, d}, write)
}
