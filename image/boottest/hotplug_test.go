package boottest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestMirrorNVMeIsReplaced pulls the leader's NVMe disk without warning while clients write, and
// has a new one take its place. Then the other disk is pulled and the power fails, so that the
// guest has only the new disk to read from what it has acknowledged.
//
// The guest has no secondary, which would take most of the emulated hosts' time and no part in
// this. The matrix replaces disks under a protected guest.
func TestMirrorNVMeIsReplaced(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	ctx, pair := startHosts(t, pairlab.Config{Target: pairlab.Mirror, StorageNetwork: true, Bays: lab.NVMe})
	p := &trial{ctx: ctx, pair: pair}
	renewed, err := pair.WaitMirrored(ctx)
	p.must(t, err)
	p.must(t, pair.Alone(ctx))
	p.must(t, pair.StartGuest(ctx, renewed))
	p.info, err = pair.Info(ctx)
	p.must(t, err)
	p.load, err = load.Start(ctx, load.Config{Dial: p.dial, Clients: loadClients, Slots: loadSlots, Shared: loadShared})
	p.must(t, err)
	t.Cleanup(p.load.Close)
	p.answered(t)

	p.pullDisk(t, renewed)
	p.must(t, pair.Disks(renewed)[0].Renew())
	p.must(t, pair.Host(renewed).InsertDrive(ctx, 0))
	p.must(t, pair.UseDisk(ctx, renewed, false))
	t.Log("the new disk is in use")
	p.answered(t)
	p.must(t, pair.CompareDisks(ctx))
	t.Logf("the disks are the same; the new one: %+v", pair.Disks(renewed)[0].Counts())

	p.pullDisk(t, pair.Peer(renewed))
	p.alive(t)
	p.intact(t)

	p.must(t, errors.Join(pair.Kill("a"), pair.Kill("b")))
	p.load.Cut()
	p.must(t, pair.Restart(ctx, renewed))
	p.must(t, pair.StartGuest(ctx, renewed))
	r, err := p.load.Check(ctx)
	p.must(t, err)
	if !r.OK() || r.Acknowledged == 0 {
		t.Fatalf("of %d acknowledged writes: %v", r.Acknowledged, r.Findings)
	}
	t.Logf("read back from the new disk: %d acknowledged writes", r.Acknowledged)
}

// pullDisk pulls a host's disk, and waits until the clients are served from the other one.
func (p *trial) pullDisk(t *testing.T, host string) {
	t.Helper()
	p.must(t, p.pair.Host(host).PullDrive(p.ctx, 0))
	for _, name := range pairlab.Names {
		_, err := p.pair.WaitMirror(p.ctx, name, "one copy", func(m api.Mirror) bool { return m.State == api.MirrorDegraded })
		p.must(t, err)
	}
	p.answered(t)
	t.Logf("the disk of host %s is pulled, and the clients are served", host)
}

// TestNVMeHotPlug pulls a disk and puts it back, and puts it into a bay that was empty at boot,
// with both kinds of slots that servers have.
func TestNVMeHotPlug(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 4})
	for name, bays := range map[string]lab.Bays{"native": lab.NVMe, "ACPI": lab.NVMeByACPI} {
		t.Run(name, func(t *testing.T) {
			ctx, pair := startHosts(t, pairlab.Config{BlankDisksMiB: []int{64}, Bays: bays})
			a := pair.Host("a")
			lists := func(want bool) error {
				return pair.Wait(ctx, time.Second, fmt.Sprint("the disk to be listed: ", want), func(ctx context.Context) (bool, string) {
					list, err := pair.API("a").LocalDisks(ctx)
					has := slices.ContainsFunc(list, func(d api.LocalDisk) bool { return d.Host == "a" && strings.Contains(d.Device, "nvme") })
					return err == nil && has == want, fmt.Sprintf("%+v, %v", list, err)
				})
			}
			insert := func() error { return a.InsertDrive(ctx, 0) }
			pull := func() error { return a.PullDrive(ctx, 0) }
			there := func() error { return lists(true) }
			gone := func() error { return lists(false) }
			for n, step := range []func() error{there, pull, gone, insert, there, a.Kill, pull, a.Boot, gone, insert, there} {
				if err := step(); err != nil {
					t.Fatalf("step %d: %v", n+1, err)
				}
			}
		})
	}
}
