package pair

import (
	"testing"
	"time"
)

func TestCopyProtectsAndStartsNothing(t *testing.T) {
	w, a, b := protectedPair(t, 0)
	a.step(a.m, Command{Unprotect})
	w.script(t, "run 3s")
	b.copied = new(w.block)
	a.step(a.m, Command{Protect})
	if w.script(t, "run 5s"); a.m.Protected() {
		t.Errorf("a secondary on a copy counts as protection\n%s", &w.trace)
	}
	if w.script(t, "kill a", "run 60s"); b.m.Role() != Standby {
		t.Errorf("the heir starts the VM from a copy\n%s", &w.trace)
	}
}

// A peer that is live at a later epoch has either taken the VM over, or runs it on another volume.
// Only a replica that must swap the block to continue has to assume the first.
func TestLaterEpochOfThePeerBindsOnlyASwap(t *testing.T) {
	for name, c := range map[string]struct {
		heardAfter time.Duration // of standing still
		binds      bool
	}{
		"the lease holds": {0, false},
		"the lease ended": {time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, a, b := protectedPair(t, 0)
			a.step(a.m, Command{Unprotect})
			w.script(t, "run 3s")
			m, later := a.m, w.block.Epoch+1
			claim := m.peer.msg
			claim.Role, claim.Epoch, claim.Seq = Alone, later, claim.Seq+1
			b.m = nil
			m.Step(Received{Path: Direct, Msg: claim})
			m.Step(Tick{m.now + c.heardAfter})
			if got := m.DurableEpoch() == later; got != c.binds {
				t.Errorf("the durable epoch is %d, and the peer's %d\n%s", m.DurableEpoch(), later, &w.trace)
			}
		})
	}
}

func TestReplicaOnItsOwnVolumeSurvivesALostLease(t *testing.T) {
	w, a, b := protectedPair(t, 0)
	a.step(a.m, Command{Unprotect})
	w.script(t, "run 3s")
	m, own := a.m, w.block.Epoch
	claim := m.peer.msg
	claim.Role, claim.Epoch, claim.Seq = Alone, own+5, claim.Seq+1
	b.m = nil
	a.step(m, Received{Path: Direct, Msg: claim})
	w.script(t, "run 3s", "pause a 1m", "run 70s")
	if m.Role() != Alone || w.block.Epoch != own+1 || m.DurableEpoch() != own+1 {
		t.Errorf("%v at %v, with the durable epoch %d\n%s", m.Role(), w.block, m.DurableEpoch(), &w.trace)
	}
}
