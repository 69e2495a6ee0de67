package boottest

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/updates"
)

// TestReleasedPartner pairs a host of today's sources with one of the first release. Each of them is frozen while it is the primary,
// and goes on when the other one has taken the guest over: it has to find out that the volume isn't its any more.
// The other one then runs the guest alone, and is frozen in turn: a host takes nothing over from a partner that keeps no counter.
func TestReleasedPartner(t *testing.T) {
	if *updateFlag == 0 {
		t.Skip("make soak-update runs it")
	}
	needPair(t)
	first, err := updates.ReleasedImage(t.Context(), t.TempDir(), updates.FirstRelease)
	if err != nil {
		t.Fatal(err)
	}
	p := startPair(t, pairlab.Config{HostImage: map[string]*disk.Image{pairlab.Names[1]: first}})
	p.use(t)
	for _, victim := range pairlab.Names {
		if now := p.protected(t); now != victim {
			t.Fatalf("the primary is host %s, want %s", now, victim)
		}
		p.mark()
		survivor := p.pair.Peer(victim)
		if err := p.pair.Host(victim).Stop(p.ctx); err != nil {
			t.Fatal(err)
		}
		p.until(t, "host "+survivor+" to take over", func() (bool, string) {
			vm, err := p.look(survivor)
			return err == nil && vm.Live && vm.Role == solo, pairlab.Describe(vm, err)
		})
		p.answered(t)
		if err := p.pair.Host(victim).Cont(p.ctx); err != nil {
			t.Fatal(err)
		}
		p.primary = survivor
		p.freezeAlone(t, survivor)
		if now := p.protected(t); now != survivor {
			t.Fatalf("host %s was frozen, and is the primary again", now)
		}
		p.alive(t)
		p.intact(t)
	}
	p.switchOff(t)
}

// beyondTakeOver is more than twice as long as a host watches a counter before it starts its partner's VM.
const beyondTakeOver = 25 * time.Second

// freezeAlone takes the guest's secondary away, and freezes its host for a while. The other host has to leave the guest alone.
func (p *trial) freezeAlone(t *testing.T, owner string) {
	t.Helper()
	other := p.pair.Peer(owner)
	if _, err := p.pair.API(owner).Unprotect(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
	p.until(t, "host "+owner+" to run the guest alone", func() (bool, string) {
		a, errA := p.look(owner)
		b, errB := p.look(other)
		return errA == nil && errB == nil && a.Role == solo && b.Role == standby && a.Epoch == b.Epoch,
			pairlab.Describe(a, errA) + "; " + pairlab.Describe(b, errB)
	})
	if err := p.pair.Host(owner).Stop(p.ctx); err != nil {
		t.Fatal(err)
	}
	frozen := time.Now()
	p.until(t, "host "+other+" to have had time for a start", func() (bool, string) {
		vm, err := p.look(other)
		if err == nil && vm.Role != standby {
			t.Fatalf("host %s may live, and host %s doesn't wait for it: %s", owner, other, pairlab.Describe(vm, err))
		}
		return err == nil && time.Since(frozen) > beyondTakeOver, pairlab.Describe(vm, err)
	})
	if err := p.pair.Host(owner).Cont(p.ctx); err != nil {
		t.Fatal(err)
	}
	p.answered(t)
	if _, err := p.pair.API(owner).Protect(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
}
