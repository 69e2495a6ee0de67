package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/iscsi"
)

// holding is the lock while it is ours.
type holding struct {
	record lockRecord
	since  time.Time
	// doubt says that a write of the update may still be under way: then only a host that shuts this one out first may have the lock.
	doubt bool
}

// check ends an update that took too long, or whose lock is gone: another host
// may have it by now.
func (h *holding) check(ctx context.Context, v *Volume) error {
	l, _, err := v.readLock(ctx)
	if took := time.Since(h.since); took > v.lease {
		return h.tooSlow(took)
	}
	if err == nil && l != h.record || errors.Is(err, ErrDamaged) {
		return fmt.Errorf("change of the VM definitions was given up: %w: the lock block isn't what this host wrote", ErrBusy)
	}
	return err
}

func (h *holding) tooSlow(took time.Duration) error {
	return fmt.Errorf("change of the VM definitions took %v and was given up; the volume is too slow", took.Round(time.Second))
}

// leased is the volume for an update. Before each write it makes sure of the lock, and each write's context ends with the lease: none
// goes out after it, or once more. If the caller's context ends, the update stops between two writes: a write that is broken off may
// land late, and nobody could have the lock until it expires.
type leased struct {
	Blocks
	v *Volume
	h *holding
}

// Write implements Blocks.
func (l leased) Write(ctx context.Context, lba uint64, p []byte) error {
	if err := l.h.check(ctx, l.v); err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), l.h.since.Add(l.v.lease))
	defer cancel()
	err := l.Blocks.Write(ctx, lba, p)
	if err != nil && (ctx.Err() != nil || errors.Is(err, iscsi.ErrUnknownOutcome)) {
		l.h.doubt = true
	}
	return err
}

// Losses implements persist.Losses.
func (l leased) Losses() uint64 { return persist.Losses(l.Blocks) }

// whileHeld runs what writes under the lock, gives it a context that ends with the lease, and says so if it did.
func (v *Volume) whileHeld(ctx context.Context, h *holding, do func(ctx context.Context, b Blocks) error) error {
	inner, cancel := context.WithDeadline(ctx, h.since.Add(v.lease))
	defer cancel()
	err := do(inner, leased{v.b, v, h})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return fmt.Errorf("%w (%w)", h.tooSlow(time.Since(h.since)), err)
	}
	return err
}

func (v *Volume) readLock(ctx context.Context) (l lockRecord, raw []byte, err error) {
	_, bs := v.b.Capacity()
	raw = make([]byte, bs)
	if err := v.b.Read(ctx, v.lba(lockAt), raw); err != nil {
		return l, raw, err
	}
	l, err = decodeLock(raw)
	return l, raw, err
}

// takeLock waits for the lock on the definitions, and takes it over from a dead
// owner, which it shuts out of the volume first. A lock block that is damaged belongs to nobody who is alive if it stays
// as it is for as long; what it said is then known by two good copies of the
// definitions, or, with anyway, given up.
func (v *Volume) takeLock(ctx context.Context, anyway bool) (*holding, error) {
	tick := time.NewTicker(v.poll)
	defer tick.Stop()
	nonce := randomGUID()
	var seen []byte
	var start, since time.Time
	var tried time.Time // when the first COMPARE AND WRITE was issued
	for {
		l, raw, err := v.readLock(ctx)
		damaged := errors.Is(err, ErrDamaged)
		if damaged {
			l = lockRecord{nonce: GUID{0xff}, owner: "its lock block is damaged"}
		}
		if err != nil && ctx.Err() != nil && !since.IsZero() {
			return nil, fmt.Errorf("%w: %w", ErrBusy, ctx.Err())
		}
		if err != nil && !damaged {
			return nil, err
		}
		now := time.Now()
		if seen == nil { // a slow first look is no wait for another host
			start, tried = now, now
		}
		if seen == nil || !bytes.Equal(raw, seen) {
			seen, since = raw, now
		}
		if l.nonce == nonce { // a COMPARE AND WRITE whose answer was lost
			if ours, err := stands(ctx, v.b, v.lba(lockAt), raw); ours || err != nil {
				return &holding{record: l, since: tried}, err
			}
			continue
		}
		if l.nonce == (GUID{}) || now.Sub(since) > v.steal {
			next := v.taken(l, nonce)
			if damaged {
				next.generation, err = v.lostGeneration(ctx, anyway)
			} else if l.nonce != (GUID{}) {
				err = v.shutOut(ctx, l)
			}
			if err != nil {
				return nil, err
			}
			now = time.Now()
			if tried.Equal(start) {
				tried = now
			}
			swapped, err := v.swapLock(ctx, raw, next)
			if swapped {
				if damaged {
					v.repaired(LockName, ErrDamaged)
				}
				return &holding{record: next, since: now}, nil
			}
			if err != nil && !errors.Is(err, iscsi.ErrUnknownOutcome) {
				return nil, err
			}
			if err == nil {
				continue // somebody else was faster
			}
		}
		if now.Sub(start) > 3*v.steal {
			return nil, fmt.Errorf("%w (%s)", ErrBusy, l.owner)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w (%s): %w", ErrBusy, l.owner, ctx.Err())
		}
	}
}

// taken is the lock block l once it is this host's.
func (v *Volume) taken(l lockRecord, nonce GUID) lockRecord {
	l.nonce, l.owner, l.port = nonce, v.host[:min(len(v.host), 64)], iscsi.Port{}
	if x := excluderOf(v.b); x != nil {
		l.port = parsePort(portText(x.Port())) // as it's read back
	}
	return l
}

// lostGeneration is the generation that a damaged lock block had: that of the
// newest definitions.
func (v *Volume) lostGeneration(ctx context.Context, anyway bool) (uint64, error) {
	s, err := v.readSlots(ctx)
	if err != nil {
		return 0, err
	}
	slot, err := s.newest()
	if err == nil && !anyway {
		err = s.settled(slot)
	}
	if err != nil {
		return 0, err
	}
	return s.copies[slot].generation, nil
}

// giveLock sets the lock free. When that fails, the update holds all the same,
// and others have to wait until the lock expires; so they do where a write may
// still be under way.
func (v *Volume) giveLock(ctx context.Context, h *holding, generation uint64) {
	if h.doubt {
		return
	}
	// Also when ctx is cancelled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.lease)
	defer cancel()
	_, bs := v.b.Capacity()
	for range 5 {
		// After an unknown outcome the lock is free, ours, or somebody else's:
		// another try harms nobody.
		if _, err := v.b.CompareAndWrite(ctx, v.lba(lockAt), h.record.encode(bs), lockRecord{generation: generation}.encode(bs)); !errors.Is(err, iscsi.ErrUnknownOutcome) {
			return
		}
	}
}

// swapGrace is how long a swap of the lock outlasts its caller's cancellation. One that is broken
// off may have taken the lock, and everybody would wait until that expires.
const swapGrace = 3 * time.Second

func (v *Volume) swapLock(caller context.Context, from []byte, to lockRecord) (bool, error) {
	if err := caller.Err(); err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(caller))
	defer cancel()
	defer context.AfterFunc(caller, func() { time.AfterFunc(swapGrace, cancel) })()
	if deadline, limited := caller.Deadline(); limited {
		var stop func()
		ctx, stop = context.WithDeadline(ctx, deadline)
		defer stop()
	}
	_, bs := v.b.Capacity()
	swapped, err := Swap(ctx, v.b, v.lba(lockAt), from, to.encode(bs))
	if errors.Is(err, iscsi.ErrUnsupported) {
		err = fmt.Errorf("volume's target lacks COMPARE AND WRITE, which Duet needs: %w", err)
	}
	return swapped, err
}
