package iscsi_test

import (
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/registrant"
	"github.com/duet-ft/duet/image/target"
)

// TestTakeoverCommands counts the commands of a claim and a fence on istgt. They are in series, and
// clients wait for all of them.
func TestTakeoverCommands(t *testing.T) {
	t.Parallel()
	ctx, tg := t.Context(), iscsi.StartBy(t, target.Start, target.Config{})
	joined := func(host string, slot int) *iscsi.Session {
		s := dial(t, nexus.VMConfig(hostcfg.Volume{Portal: tg.Portal(), Target: tg.IQN()}, host, slot, false))
		must(t, "join", s.Join(ctx))
		return s
	}
	joined("b", 1) // another session holds the reservation, as a daemon does
	// The victim is the last in istgt's list. Else that mixes up its keys, which takes another round.
	b, a := joined("b", 0), joined("a", 0)
	paired := pair.Block{
		VM: pair.UUID{1}, Kind: pair.Pair, Epoch: 2, Owner: 1, Secondary: 2,
		Seed: pair.Seed{Incarnation: 1, N: 1}, Nonce: pair.Nonce{Incarnation: 1},
	}
	won := pair.Block{VM: paired.VM, Kind: pair.Solo, Epoch: 3, Owner: paired.Secondary, Nonce: pair.Nonce{Incarnation: 2}}
	must(t, "write", a.Write(ctx, 0, arbiter.Encode(paired, 512)))
	c := &registrant.Copy{
		Session: b, Arbiter: &arbiter.Executor{Blocks: b, Size: 512, VM: paired.VM, Settle: b.Settle},
		Self: won.Owner, Incarnation: 2, Atomic: true, Oust: b.Oust,
		State:    func() registrant.State { return registrant.State{Block: paired} },
		Complain: func(err error) { must(t, "a complaint", err) },
	}
	before, begun := b.Commands(), time.Now()
	if done := c.Arbitrate(ctx, pair.Arbiter{Kind: pair.Swap, Old: paired, New: won}); done.Answer != pair.Swapped {
		t.Fatalf("the claim: %+v", done)
	}
	must(t, "fence", c.Fence(ctx, nexus.Initiator("a")))
	again := uint32(time.Since(begun) / iscsi.FreshLook) // on a busy computer, the block is read again
	if n := b.Commands() - before; n > 10+again {
		t.Errorf("a takeover has %d commands, want 10", n)
	}
	if err := a.Write(ctx, 1, make([]byte, 512)); !errors.Is(err, iscsi.ErrReservationConflict) {
		t.Errorf("the fenced host writes: %v", err)
	}
}
