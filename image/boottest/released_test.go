package boottest

import (
	"testing"

	"github.com/duet-ft/duet/appliance/release"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

// TestReleasedPartner runs today's sources beside the last release, under load.
func TestReleasedPartner(t *testing.T) {
	tier.In(t, "hosts")
	needPair(t)
	t.Run(released.Last(), func(t *testing.T) {
		old, err := updates.ReleasedImage(t.Context(), t.TempDir(), released.Last())
		if err != nil {
			t.Fatal(err)
		}
		t.Run("update", func(t *testing.T) { updateFrom(t, old) })
		t.Run("freeze", func(t *testing.T) { freezeBeside(t, old) })
	})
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
	p := startPair(t, pairlab.Config{UEFI: true, CPUs: *cpusFlag, HostImage: map[string]*disk.Image{pairlab.Names[0]: old, pairlab.Names[1]: old}})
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
		if vm, err := p.look(name); err != nil || vm.RouterUndecided {
			t.Errorf("host %s has forgotten that the guest is no router (%v)", name, err)
		}
	}
	p.losePrimary(t)
	p.alive(t)
	p.intact(t)
	p.lookAtDivergences(t)
}

// freezeBeside pairs a host of today's sources with one of a release. Each is frozen as the primary,
// and resumes after the failover: it has to find that it is fenced.
func freezeBeside(t *testing.T, old *disk.Image) {
	p := startPair(t, pairlab.Config{CPUs: *cpusFlag, HostImage: map[string]*disk.Image{pairlab.Names[1]: old}})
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
		if now := p.protected(t); now != survivor {
			t.Fatalf("host %s was frozen, and is the primary again", now)
		}
		p.alive(t)
		p.intact(t)
	}
	p.switchOff(t)
}
