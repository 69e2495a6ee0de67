package vmproc

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
	"github.com/duet-ft/duet/image/tier"
)

// processOn is the process of VM db on a host, without its loop.
func processOn(t *testing.T, host *hostcfg.Config) *Process {
	t.Helper()
	return processOf(t, "db", host)
}

func processOf(t *testing.T, vm string, host *hostcfg.Config) *Process {
	t.Helper()
	p := guarded(t, warden.Config{Name: vm, Host: host})
	t.Cleanup(p.close)
	return p
}

// withDriver gives a process its driver, and a link that doesn't run.
func withDriver(t *testing.T, p *Process) *driver.Driver {
	t.Helper()
	if p.arbiter == nil {
		p.arbiter = &arbiter.Executor{}
	}
	m, err := p.openPair()
	if err != nil {
		t.Fatal(err)
	}
	cfg := p.around(m)
	if p.session == nil {
		cfg.Volume = answers{&pair.Block{VM: p.arbiter.VM, Kind: pair.Free, Epoch: 1}}
	}
	d := driver.New(cfg)
	first, err := p.newPeerLink(p.host, d.NewLink())
	if err != nil {
		t.Fatal(err)
	}
	p.peer.Store(first)
	return d
}

// TestDisksChanged changes a VM's disks after its process has opened them, on a real target. The process wins the VM, and
// doesn't boot it.
func TestDisksChanged(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	_, host := onTarget(t, map[string][]byte{"db": make([]byte, 2<<20)})
	p := processOn(t, host)
	ctx := t.Context()
	if err := p.connect(ctx); err != nil {
		t.Fatal(err)
	}
	s, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: host.Volume.Portal, Target: host.Volume.Target, Initiator: nexus.Initiator("b"), ISID: nexus.ISID(nexus.Daemon),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Join(ctx); err != nil {
		t.Fatal(err)
	}
	v, err := volume.Open(ctx, s)
	if err != nil {
		t.Fatal(err)
	}
	def, err := v.Definition(ctx, "db")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.unchanged(ctx); err != nil {
		t.Errorf("unchanged disks: %v", err)
	}
	where := p.places(-1, nil)
	zero := func(ctx context.Context, d *volume.DiskIO) error { return volume.Zero(ctx, d, nil) }
	broken := errors.New("broken off")
	for _, c := range []struct {
		name, line string
		change     func() error
	}{
		{"a disk more", "disk data of VM db isn't ready", func() error { return v.AddDisk(ctx, def, volume.DiskDef{Name: "data", SizeBytes: 1 << 20}) }},
		{"zeroed", "its disks were changed a moment ago", func() error { return v.Fill(ctx, def, "data", volume.DiskNew, zero) }},
		{"half imported", "disk root of VM db isn't ready", func() error {
			err := v.Fill(ctx, def, "root", volume.DiskPartial, func(context.Context, *volume.DiskIO) error { return broken })
			if errors.Is(err, broken) {
				return nil
			}
			return err
		}},
		{"deleted", "it was deleted", func() error { return v.Delete(ctx, "db", def.UUID) }},
	} {
		if err := c.change(); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		_, err := p.load(ctx)
		if err == nil || !strings.HasPrefix(err.Error(), c.line) || strings.Contains(err.Error(), "\n") || !errors.Is(err, driver.ErrUnbootable) {
			t.Errorf("%s: %v, want %q", c.name, err, c.line)
		}
	}
	if got := p.places(-1, nil); got != where || where == "" {
		t.Errorf("the disks of this process lie at %q, and lay at %q", got, where)
	}
}
