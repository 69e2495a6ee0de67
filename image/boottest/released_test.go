package boottest

import (
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/updates"
)

// TestReleasedPartner runs today's sources beside each release, under load.
func TestReleasedPartner(t *testing.T) {
	if *updateFlag == 0 {
		t.Skip("make soak-update runs it")
	}
	needPair(t)
	for _, r := range slices.Backward(released.All) {
		t.Run(r.Commit, func(t *testing.T) {
			old, err := updates.ReleasedImage(t.Context(), t.TempDir(), r.Commit)
			if err != nil {
				t.Fatal(err)
			}
			t.Run("update", func(t *testing.T) { updateFrom(t, old) })
			t.Run("freeze", func(t *testing.T) { freezeBeside(t, old, r.Commit != updates.FirstRelease) })
		})
	}
}

// updateFrom updates a pair from a release to today's sources, kernel included, and then kills the
// primary. No connection may break, no write be lost, and the replicas must never differ.
func updateFrom(t *testing.T, old *disk.Image) {
	b, err := disk.NewLabBuilder(".")
	if err != nil {
		t.Fatal(err)
	}
	today, err := b.Build(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	content, err := updates.Bundle(today, updates.Options{Version: release.Version, Number: release.Number})
	if err != nil {
		t.Fatal(err)
	}
	update := buildUpdater(t, content)
	p := startPair(t, pairlab.Config{UEFI: true, HostImage: map[string]*disk.Image{pairlab.Names[0]: old, pairlab.Names[1]: old}})
	p.use(t)
	for _, name := range pairlab.Names {
		if u, err := p.pair.API(name).Update(p.ctx); err != nil || u.Number >= release.Number {
			t.Fatalf("host %s before the update: %+v, %v", name, u, err)
		}
	}
	// Today's code defined the guest. This has the old release write the definition.
	if _, err := p.pair.API(p.primary).Protect(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
	if _, err := update(t.Context(), p.pair); err != nil {
		t.Fatalf("the pair's update: %v", err)
	}
	p.protected(t)
	for _, name := range pairlab.Names {
		if u, err := p.pair.API(name).Update(p.ctx); err != nil || u.Version != release.Version || u.Number != release.Number || u.Failed {
			t.Errorf("host %s: %+v, %v", name, u, err)
		}
		if h, err := p.pair.API(name).Host(p.ctx); err != nil || h.Version != release.Version {
			t.Errorf("host %s shows version %q: %v", name, h.Version, err)
		}
		if vm, err := p.look(name); err != nil || !vm.RouterUndecided {
			t.Errorf("host %s would drop the old guest's bridged frames (%v)", name, err)
		}
	}
	p.losePrimary(t)
	p.alive(t)
	p.intact(t)
	p.lookAtDivergences(t)
}

// freezeBeside pairs a host of today's sources with one of a release. Each is frozen as the primary,
// and resumes after the failover: it has to find that it is fenced. If the release writes no disk
// heartbeat, the survivor is then frozen while it runs the guest alone, and must keep the guest.
func freezeBeside(t *testing.T, old *disk.Image, diskHeartbeat bool) {
	p := startPair(t, pairlab.Config{HostImage: map[string]*disk.Image{pairlab.Names[1]: old}})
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
		if !diskHeartbeat {
			p.freezeAlone(t, survivor)
		}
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
		// The process of a fenced copy exits, and the VM is "waiting" until the next one starts.
		if err == nil && vm.Role != standby && vm.Role != "waiting" {
			t.Fatalf("host %s may live, and host %s doesn't wait for it: %s", owner, other, pairlab.Describe(vm, err))
		}
		return err == nil && vm.Role == standby && time.Since(frozen) > beyondTakeOver, pairlab.Describe(vm, err)
	})
	if err := p.pair.Host(owner).Cont(p.ctx); err != nil {
		t.Fatal(err)
	}
	p.answered(t)
	if _, err := p.pair.API(owner).Protect(p.ctx, pairlab.Guest); err != nil {
		t.Fatal(err)
	}
}
