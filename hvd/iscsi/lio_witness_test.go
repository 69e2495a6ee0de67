package iscsi_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/witness"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/image/lio"
)

// TestLIOWitness is TestLIOOneWinner for a mirror's witness, with a power cut at the end.
func TestLIOWitness(t *testing.T) {
	ctx, tg := t.Context(), iscsi.StartLIO(t, lio.Config{Block: true, WriteRate: 256})
	lun, volume := hostVolume(tg), core.ID{1}
	w := hostcfg.Witness{LUN: &lun}
	must(t, "prepare", witness.Prepare(ctx, w, "a", volume, false))
	var hosts [2]*witness.Client
	var state core.Witness
	poll := func(host int) {
		var err error
		for range 20 {
			if state, err = hosts[host].Poll(ctx); err == nil {
				return
			}
		}
		t.Fatal(err)
	}
	for i, name := range []string{"a", "b"} {
		hosts[i] = witness.Open(w, name, volume)
		defer hosts[i].Close()
		poll(i)
	}
	if err := dial(t, nexus.VMConfig(lun, "c", 0, false)).SwapUnasked(ctx); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Fatalf("the swap of a host that isn't registered: %v", err)
	}
	for term := uint64(1); term <= 4; term++ {
		var won [2]bool
		var both sync.WaitGroup
		for i, host := range hosts {
			poll(i)
			claim := core.Claim{Disk: core.ID{byte(1 + i)}, Voter: state.ID, Term: term}
			both.Go(func() {
				var err error
				for range 20 {
					if won[i], err = host.Claim(ctx, claim); err == nil {
						return
					}
					t.Log(err)
				}
				t.Error(err)
			})
		}
		if both.Wait(); won[0] == won[1] {
			t.Errorf("the winners of term %d: %v", term, won)
		}
	}
	poll(0)
	before := state
	must(t, "restart", tg.Restart(ctx))
	if poll(1); state != before {
		t.Errorf("%x, and before the power cut %x", state, before)
	}
}

// TestLIOWitnessRefusesHost has the reservation held under a's name, by an ISID that isn't Duet's.
// LIO then refuses a's writes although a is registered, which a must notice before it needs a vote.
func TestLIOWitnessRefusesHost(t *testing.T) {
	ctx, lun, volume := t.Context(), hostVolume(iscsi.StartLIO(t, lio.Config{})), core.ID{1}
	must(t, "join", dial(t, nexus.Config(lun, nexus.Initiator("a"), [6]byte{0x80, 1, 2, 3})).Join(ctx))
	w := hostcfg.Witness{LUN: &lun}
	must(t, "prepare", witness.Prepare(ctx, w, "b", volume, false))
	for name, want := range map[string]error{"a": iscsi.ErrReservationConflict, "b": nil} {
		host := witness.Open(w, name, volume)
		defer host.Close()
		if _, err := host.Poll(ctx); !errors.Is(err, want) {
			t.Errorf("host %s: %v, want %v", name, err, want)
		}
	}
}
