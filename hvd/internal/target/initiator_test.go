package target

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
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
