package target

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/ftlink/persist"
	"github.com/duet-ft/duet/hvd/daemon/survey"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// These tests use Duet's own initiator.

func bothBlockSizes(t *testing.T, test func(t *testing.T, bs int)) {
	for _, bs := range []int{512, 4096} {
		t.Run(fmt.Sprint(bs), func(t *testing.T) { test(t, bs) })
	}
}

func TestData(t *testing.T) {
	bothBlockSizes(t, func(t *testing.T, bs int) {
		const size = 20 << 20
		r, ctx := newRig(t, size, bs), t.Context()
		s := r.join("a")
		want, blocks := random(size), uint64(size/bs)
		must(t, s.Write(ctx, 0, want))
		must(t, s.Zero(ctx, 1, blocks-20)) // more than MaxZero
		must(t, s.ZeroThin(ctx, blocks-10, 2))
		must(t, s.Unmap(ctx, blocks-3, 2))
		clear(want[bs : size-19*bs])
		clear(want[size-10*bs : size-8*bs])
		clear(want[size-3*bs : size-bs])
		next := random(bs)
		for _, wins := range []bool{true, false} {
			if won, err := s.CompareAndWrite(ctx, 0, want[:bs], next); err != nil || won != wins {
				t.Fatalf("swap: %v, %v; want %v", won, err, wins)
			}
		}
		copy(want, next)
		got := make([]byte, size)
		must(t, s.Read(ctx, 0, got))
		if !bytes.Equal(got, want) || !bytes.Equal(r.store.unit(0, size), want) {
			t.Error("the unit holds other data than were written")
		}
	})
}

func TestFenceSurvivesPowerCut(t *testing.T) {
	r, ctx := newRig(t, 1<<20, 512), t.Context()
	a, b := r.join("a"), r.join("b")
	must(t, b.Fence(ctx, a.Port()))
	_, before, err := b.Registrations(ctx)
	must(t, err)
	r.powerCut(1)
	if err := a.Write(ctx, 0, random(512)); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Errorf("the fenced port's write: %v", err)
	}
	must(t, a.Read(ctx, 0, make([]byte, 512)))
	must(t, b.Write(ctx, 0, random(512)))
	list, after, err := b.Registrations(ctx)
	must(t, err)
	if len(list) != 1 || !list[0].Holder || list[0].Port != b.Port() || after != before || after != 3 {
		t.Errorf("registrations %+v, generation %d after %d", list, after, before)
	}
}

func TestSurveyWarnsOfNothing(t *testing.T) {
	bothBlockSizes(t, func(t *testing.T, bs int) {
		r, ctx := newRig(t, 64<<20, bs), t.Context()
		s := r.join("a")
		must(t, volume.Format(ctx, s))
		r.powerCut(1)
		found, err := survey.Look(ctx, s, s)
		must(t, err)
		report := found.Report()
		for _, row := range report.Rows {
			if row.Trouble != "" {
				t.Errorf("%s: %s", row.Name, row.Trouble)
			}
		}
		f := found.Features
		yes := []iscsi.Answer{
			f.CompareAndWrite, f.Reservations, f.RegistrantsOnly, f.KeepsPowerless, f.Unmap, f.WriteSame,
			f.UnmappedZero, f.WriteCache, f.SyncCache, f.ForceAccess,
		}
		if !report.OK || slices.Min(yes) != iscsi.Yes || f.Separate != iscsi.No || f.Thin != iscsi.No ||
			f.Immediate != 256<<10 || f.Queue != window || f.Serial != "0123abcd" || len(f.Names) != 1 {
			t.Errorf("%s: %+v", report.Verdict, f)
		}
	})
}

// TestFenceWaitsForWrite: the victim's write is in the store when the fence begins.
func TestFenceWaitsForWrite(t *testing.T) {
	r, ctx := newRig(t, 1<<20, 512), t.Context()
	a, b, c := r.join("a"), r.join("b"), r.join("c")
	entered, release := r.store.hold(unitWrites)
	data, got := random(512), make([]byte, 512)
	write := later(func() error { return a.Write(ctx, 0, data) })
	<-entered
	fence := later(func() error { return b.Fence(ctx, a.Port()) })
	r.until(func(t *Target) bool { return len(t.set.waiting) == 1 || len(fence) > 0 })
	read := later(func() error { return c.Read(ctx, 0, got) })
	r.until(func(t *Target) bool { return len(t.set.waiting) == 2 || len(read) > 0 })
	if len(fence)+len(read) > 0 {
		t.Error("the fence, or a read behind its ORDERED command, has overtaken the write")
	}
	release()
	must(t, errors.Join(<-write, <-fence, <-read))
	if !bytes.Equal(got, data) {
		t.Error("the read behind the fence has missed the write before it")
	}
}

// TestSwapRaces: sessions count a block up by swaps while the target loses power again and again.
// No value is won twice, and none that was won durably is lost.
func TestSwapRaces(t *testing.T) {
	const sessions, wins = 8, 200
	r, ctx := newRig(t, 1<<20, 512), t.Context()
	var won [wins + 1]atomic.Int32
	var all sync.WaitGroup
	var rivals []*iscsi.Session
	for i := range sessions {
		rivals = append(rivals, r.join(fmt.Sprint(i)))
	}
	for _, s := range rivals {
		all.Go(func() {
			for old := make([]byte, 512); ; {
				if err := s.Read(ctx, 7, old); err != nil {
					t.Error(err)
					return
				}
				n := be.Uint32(old) + 1
				if n > wins {
					return
				}
				next := random(512)
				be.PutUint32(next, n)
				swapped, err := volume.SwapDurably(ctx, s, 7, old, next)
				if err != nil && !errors.Is(err, iscsi.ErrUnknownOutcome) {
					t.Error(err)
					return
				}
				if swapped && won[n].Add(1) > 1 {
					t.Errorf("%d was won twice", n)
				}
				if swapped && n%20 == 10 {
					r.powerCut(0.5)
				}
			}
		})
	}
	all.Wait()
	if n := be.Uint32(r.store.unit(7*512, 4)); n != wins {
		t.Errorf("the block counts %d, want %d", n, wins)
	}
}

func TestLostWriteIsRepeated(t *testing.T) {
	r, ctx := newRig(t, 1<<20, 512), t.Context()
	s, data, tries := r.join("a"), random(4096), 0
	must(t, persist.Write(ctx, s, func() error {
		err := s.Write(ctx, 0, data)
		if tries++; tries == 1 {
			r.powerCut(1)
		}
		return err
	}))
	if tries != 2 || !bytes.Equal(r.store.afterPowerCut(1).unit(0, 4096), data) {
		t.Errorf("the data aren't durable after %d writes", tries)
	}
}

// TestFencesShareFlushes: 64 VMs fail over at once, and the first flush is slow.
func TestFencesShareFlushes(t *testing.T) {
	const vms = 64
	r, ctx := newRig(t, 1<<20, 512), t.Context()
	r.join("daemon")
	var victims, heirs []*iscsi.Session
	for i := range vms {
		victims, heirs = append(victims, r.join(fmt.Sprint("a", i))), append(heirs, r.join(fmt.Sprint("b", i)))
	}
	before := r.store.count("flush")
	entered, release := r.store.hold(flushes)
	var fences []chan error
	for i := range vms {
		fences = append(fences, later(func() error { return heirs[i].Fence(ctx, victims[i].Port()) }))
		if i == 0 {
			<-entered
			must(t, heirs[1].Settle(ctx)) // an ORDERED command doesn't wait for the flush
		}
	}
	r.until(func(t *Target) bool { return len(t.registry.latest.keys) == vms+1 })
	if list, _, err := heirs[0].Registrations(ctx); err != nil || len(list) != 2*vms+1 {
		t.Errorf("%d registrations are listed before a fence is durable: %v", len(list), err)
	}
	release()
	for _, done := range fences {
		must(t, <-done)
	}
	if n := r.store.count("flush") - before; n != 2 {
		t.Errorf("%d flushes, want 2", n)
	}
	r.powerCut(1)
	if list, _, err := heirs[0].Registrations(ctx); err != nil || len(list) != vms+1 {
		t.Errorf("%d registrations: %v", len(list), err)
	}
}

func TestMediumError(t *testing.T) {
	r, ctx := newRig(t, 1<<20, 512), t.Context()
	s, block := r.join("a"), make([]byte, 512)
	r.store.setHook(func(call string, _ int64) error {
		if call == "read" || call == "swap" {
			return fmt.Errorf("block 0: %w", ErrMedium)
		}
		return nil
	})
	_, err := s.CompareAndWrite(ctx, 0, block, block)
	for _, err := range []error{err, s.Read(ctx, 0, block)} {
		if !errors.Is(err, iscsi.ErrMedium) || s.Logins() != 1 {
			t.Errorf("%v, after %d logins", err, s.Logins())
		}
	}
}
