package boottest

import (
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// newServer is a pair in the making: host a, and a server with an empty disk on its direct cable, which is off.
func newServer(t *testing.T) (l *lab.Lab, cable *lab.Cable, a, b *lab.Host, onA screen) {
	t.Helper()
	l = start(t)
	var err error
	cable, err = l.NewCable("direct")
	if err != nil {
		t.Fatal(err)
	}
	a = boot(t, l, lab.HostConfig{Name: "a", Number: 11, Core: 0, Direct: cable.A})
	b, err = l.NewHost(t.Context(), lab.HostConfig{
		Name: "b", Number: 12, Core: 1, Direct: cable.B, UEFI: true, Empty: 4 << 30, MemoryMiB: 1024,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("host b says at last:\n%s", b.Machine().Console().Tail())
		}
	})
	return l, cable, a, b, readScreen(t, a)
}

// TestNetboot makes a pair of a host and a server with nothing on it: the server's firmware loads the system from the host over
// the direct cable, by PXE, is paired, and gets a disk of its own.
func TestNetboot(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 5})
	l, cable, a, b, onA := newServer(t)
	ca := onA.client(t, l, a)
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()

	// It asks before anybody has allowed it, and gets no answer.
	b.Netboot(lab.PXE)
	begin := time.Now()
	if err := b.Boot(); err != nil {
		t.Fatal(err)
	}
	eventually(t, l, "the new server asks", func() bool { return cable.B.Counters(ether.FromMachine).Frames > 0 })
	t.Logf("the new server asks after %v", time.Since(begin).Round(time.Second))
	if n, err := ca.Netboot(ctx); err != nil || n.Until != nil || len(n.Machines) != 0 {
		t.Errorf("before it is allowed: %+v, %v", n, err)
	}
	if n, err := ca.Invite(ctx, false); err != nil || n.Until == nil || len(n.NICs) != 1 || n.NICs[0] != "eth1" {
		t.Fatalf("inviting: %+v, %v", n, err)
	}
	eventually(t, l, "the new server has loaded the system", func() bool {
		n, err := ca.Netboot(ctx)
		return err == nil && len(n.Machines) == 1 && n.Machines[0].By == "PXE" && n.Machines[0].Percent == 100
	})
	t.Logf("loaded after %v", time.Since(begin).Round(time.Second))
	waitConsole(t, b, `duet: this server runs from memory`)
	onB := readScreen(t, b)
	t.Logf("a host after %v", time.Since(begin).Round(time.Second))

	eventually(t, l, "a hears the new server", func() bool {
		h, err := ca.Host(ctx)
		return err == nil && len(h.Heard) == 1 && h.Heard[0].Name == onB.name
	})
	if h, err := ca.Pair(ctx, onB.code); err != nil || h.Peer != onB.name {
		t.Fatalf("pairing: %+v, %v", h, err)
	}
	inSession := func() bool {
		h, err := ca.Host(ctx)
		return err == nil && h.Peer == onB.name && h.Session == "ok"
	}
	eventually(t, l, "a is in session with the new server", inSession)
	eventually(t, l, "a serves no system any more", func() bool {
		n, err := ca.Netboot(ctx)
		return err == nil && n.Until == nil
	})

	installOn(t, ctx, l, onB.client(t, l, b), "vda")
	t.Logf("installed after %v", time.Since(begin).Round(time.Second))
	if err := b.Kill(); err != nil {
		t.Fatal(err)
	}
	b.Netboot("")
	if err := b.Boot(); err != nil {
		t.Fatal(err)
	}
	waitConsole(t, b, `duet: host `+onB.name+`, Duet `)
	eventually(t, l, "a is in session with the installed host", inSession)
	t.Logf("in session from its disk after %v", time.Since(begin).Round(time.Second))
}

// TestNetbootWays boots a new server by HTTP, and by PXE over the management network, whose own server gives the addresses.
func TestNetbootWays(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
	l, _, a, b, onA := newServer(t)
	ca := onA.client(t, l, a)
	ctx, cancel := progress.Context(t.Context(), l.Watch)
	defer cancel()
	for _, by := range []string{lab.HTTP, lab.PXELAN} {
		if _, err := ca.Invite(ctx, by == lab.PXELAN); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		b.Netboot(by)
		if err := b.Boot(); err != nil {
			t.Fatal(err)
		}
		waitConsole(t, b, `duet: this server runs from memory`)
		n, err := ca.Netboot(ctx)
		if err != nil || len(n.Machines) != 1 || n.Machines[0].Percent != 100 || !strings.HasPrefix(by, n.Machines[0].By) {
			t.Errorf("%s: %+v, %v", by, n, err)
		}
		t.Logf("%s: in memory after %v", by, time.Since(begin).Round(time.Second))
		if err := b.Kill(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDisks boots a flashed disk by firmware from each kind of bus that servers have; TestFlashedDisk has virtio.
func TestDisks(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 8})
	l := startBeside(t)
	for i, c := range []struct{ bus, perm string }{{"usb", "sda4"}, {"sata", "sda4"}, {"nvme", "nvme0n1p4"}} {
		begin := time.Now()
		h := boot(t, l, lab.HostConfig{Name: c.bus, Number: 20 + i, UEFI: true, Bus: c.bus, Flashed: disk.DefaultSize})
		waitConsole(t, h, `duet: made the file system of /perm on /dev/`+c.perm)
		waitConsole(t, h, `duet: host duet-`)
		t.Logf("from %s after %v", c.bus, time.Since(begin).Round(time.Second))
		if err := h.Kill(); err != nil {
			t.Fatal(err)
		}
	}
}
