package iscsi_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/lio"
)

const (
	stormVMs = 64 // as many as a volume takes
	// Each VM has some blocks of 512 bytes: two runs that host a writes, a block that it swaps, and the same of host b.
	stormFirst   = 8192
	stormBlocks  = 64
	stormOfB     = 32
	stormRun     = 8
	stormSwapped = 2 * stormRun
)

var stormRounds = flag.Int("lio.storms", 2, "TestLIO: how often all VMs are fenced")

// stormVM is a VM that both hosts think to run: by its blocks one can see who wrote when.
type stormVM struct {
	slot int
	a, b *iscsi.Session
}

func (v *stormVM) lba() uint64 { return stormFirst + uint64(v.slot)*stormBlocks }

// storm has host b fence all of host a's VMs at once, each by a session of its own, while both hosts write and swap blocks. The target has
// to live through it, and no write may land behind its fence.
func storm(t *testing.T, tg *lio.Target) {
	volume := hostVolume(tg)
	var vms []*stormVM
	var all []*iscsi.Session
	for slot := range stormVMs {
		v := &stormVM{slot, dial(t, nexus.VMConfig(volume, "a", slot, false)), dial(t, nexus.VMConfig(volume, "b", slot, false))}
		vms, all = append(vms, v), append(all, v.a, v.b)
	}
	stop := make(chan struct{})
	var hosts work
	for i, host := range []string{"a", "b"} {
		s := dial(t, nexus.Config(volume, nexus.Initiator(host), nexus.ISID(nexus.Daemon)))
		all = append(all, s)
		must(t, "join", s.Join(t.Context()))
		hosts.start(t.Context(), s, stormFirst-uint64(i+1)*stormBlocks, stop)
	}
	for range *stormRounds {
		if !t.Failed() {
			stormRound(t, vms)
		}
	}
	for _, n := range hosts.done { // the hosts' other sessions go on
		before := n.Load()
		iscsi.WaitFor(t, func() bool { return n.Load() > before+10 || t.Failed() })
	}
	close(stop)
	for _, err := range hosts.wait() {
		if err != nil {
			t.Errorf("a session that nobody fenced: %v", err)
		}
	}
	for range 2 { // the reservation's holder may leave only when it is alone, so in the second round
		for _, s := range all {
			must(t, "leave", s.Leave(t.Context()))
		}
	}
}

func stormRound(t *testing.T, vms []*stormVM) {
	ctx, stop, failed := t.Context(), make(chan struct{}), make(chan struct{})
	ofA, ofB := work{yields: true}, work{}
	for _, v := range vms {
		must(t, "join", errors.Join(v.a.Join(ctx), v.b.Join(ctx)))
	}
	for _, v := range vms {
		ofA.start(ctx, v.a, v.lba(), failed)
		ofB.start(ctx, v.b, v.lba()+stormOfB, stop)
	}
	ofA.begun.Wait()
	ofB.begun.Wait()
	each := func(do func(i int, v *stormVM) error) time.Duration {
		var all sync.WaitGroup
		begun := time.Now()
		for i, v := range vms {
			all.Go(func() {
				if err := do(i, v); err != nil {
					t.Errorf("VM %d: %v", v.slot, err)
				}
			})
		}
		all.Wait()
		return time.Since(begun).Round(time.Millisecond)
	}
	before, after := make([][]byte, len(vms)), make([]byte, stormOfB*512)
	swaps := each(func(_ int, v *stormVM) error { return takeOver(ctx, v.b, v.lba()+stormSwapped) })
	fences := each(func(i int, v *stormVM) error {
		err := v.b.Fence(ctx, nexus.Victim("a", v.slot))
		before[i] = make([]byte, len(after))
		return errors.Join(err, v.b.Read(ctx, v.lba(), before[i]))
	})
	t.Logf("%d VMs are taken over after %v, and fenced after %v more", len(vms), swaps, fences)
	if t.Failed() {
		close(failed) // nobody ends the sessions of host a
	}
	close(stop)
	for _, err := range ofB.wait() {
		if err != nil {
			t.Errorf("the host that fenced: %v", err)
		}
	}
	for _, err := range ofA.wait() {
		// The fence ends the session, so a swap may stay unanswered.
		if !errors.Is(err, iscsi.ErrReservationConflict) && !errors.Is(err, errLost) && !errors.Is(err, iscsi.ErrUnknownOutcome) {
			t.Errorf("a fenced session ended by %v", err)
		}
	}
	late := 0
	for i, v := range vms {
		must(t, "read", v.b.Read(ctx, v.lba(), after))
		if !bytes.Equal(before[i], after) {
			late++
		}
	}
	if late > 0 {
		t.Errorf("%d of %d VMs wrote behind their fence", late, len(vms))
	}
}

// errLost ends the swaps of a host whose block another one has taken.
var errLost = errors.New("another host has swapped the block")

// takeOver swaps a block that the other host goes on swapping, as a host does with the arbiter block before it fences.
func takeOver(ctx context.Context, s *iscsi.Session, lba uint64) error {
	old, next := make([]byte, 512), bytes.Repeat([]byte{0xb}, 512)
	for {
		if err := s.Read(ctx, lba, old); err != nil {
			return err
		}
		if swapped, err := s.CompareAndWrite(ctx, lba, old, next); swapped || err != nil {
			return err
		}
	}
}

// work is what sessions do until they are refused, or told to stop.
type work struct {
	// yields lengthens the gap after each swap. LIO does one swap at a time for all sessions, and
	// with a fixed gap the owner's next swap can be ahead of a rival's in that queue for minutes.
	yields bool

	begun sync.WaitGroup // each has done something
	all   sync.WaitGroup
	mu    sync.Mutex
	errs  []error
	done  []*atomic.Int64 // how often, for each session
}

// start has a session write two runs of blocks, and swap another block now and then, each time with a higher number.
func (w *work) start(ctx context.Context, s *iscsi.Session, lba uint64, stop <-chan struct{}) {
	n := new(atomic.Int64)
	w.done = append(w.done, n)
	for run := range uint64(2) {
		p := make([]byte, stormRun*512)
		w.repeat(n, stop, func(i uint64) error {
			number(p, i)
			return s.Write(ctx, lba+run*stormRun, p)
		})
	}
	old, next, gap := make([]byte, 512), make([]byte, 512), uint64(8)
	w.repeat(n, stop, func(i uint64) error {
		if i == 1 {
			return s.Write(ctx, lba+stormSwapped, old)
		}
		if i%gap != 0 {
			return s.Write(ctx, lba+stormSwapped+1, next)
		}
		if w.yields {
			gap *= 8
		}
		clear(next)
		number(next, i)
		swapped, err := s.CompareAndWrite(ctx, lba+stormSwapped, old, next)
		if err == nil && !swapped {
			return errLost
		}
		copy(old, next)
		return err
	})
}

func number(p []byte, n uint64) {
	for at := 0; at < len(p); at += 512 {
		binary.BigEndian.PutUint64(p[at:], n)
	}
}

func (w *work) repeat(done *atomic.Int64, stop <-chan struct{}, do func(n uint64) error) {
	w.begun.Add(1)
	w.all.Go(func() {
		for i := uint64(1); ; i++ {
			err := do(i)
			if i == 1 {
				w.begun.Done()
			}
			select {
			case <-stop:
			default:
				if err == nil {
					done.Add(1)
					continue
				}
			}
			w.mu.Lock()
			w.errs = append(w.errs, err)
			w.mu.Unlock()
			return
		}
	})
}

// wait returns the errors by which the sessions ended.
func (w *work) wait() []error {
	w.all.Wait()
	return w.errs
}
