package boottest

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// TestGuestChangesCD gives a protected Linux a CD in a drive that was empty at its start, and then
// another one. After a failover it has that, gets a third, and loses it.
func TestGuestChangesCD(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
	for _, c := range []struct {
		name, bus string
		cpus      int
	}{{"lockstep", volume.BusVirtio, 0}, {"checkpoints", volume.BusSATA, 2}} {
		t.Run(c.name, func(t *testing.T) {
			p := startPair(t, pairlab.Config{Images: imagesWith(t, sataImage(t, false)), CPUs: c.cpus, FreeMiB: 16, Define: func(d *volume.Definition) {
				d.Boot, d.DiskBus, d.MemoryMiB, d.Cmdline = volume.BootBIOS, c.bus, 160, guest.MinimalCmdline
				d.Disks[0].Bus = volume.BusSATA
			}})
			const read = "head -c 7 /dev/sr0 2>&1; echo; cat /sys/block/sr0/size"
			insert := func(host, label string, mib int) {
				t.Helper()
				iso := make([]byte, mib<<20)
				copy(iso, label)
				copy(iso[16*2048:], "\x01CD001\x01")
				if _, err := p.pair.API(host).InsertCD(p.ctx, p.pair.GuestName(), bytes.NewReader(iso), int64(len(iso))); err != nil {
					t.Fatal(err)
				}
				p.answers(t, fmt.Sprintf("until head -c 7 /dev/sr0 | grep -q %s; do sleep 0.2; done; %s", label, read), label, fmt.Sprint(mib<<11, "\r"))
			}
			p.logInAlone(t, func() {
				p.answers(t, "modprobe -a virtio_scsi sr_mod; until test -b /dev/sr0; do sleep 0.2; done; "+read, "No medium")
			})
			p.protected(t)
			insert(p.primary, "first", 1)
			insert(p.pair.Peer(p.primary), "second", 2)
			p.protected(t)
			p.lookAtDivergences(t)
			survivor := p.pair.Peer(p.primary)
			if err := p.pair.Kill(p.primary); err != nil {
				t.Fatal(err)
			}
			p.primary, p.dead = survivor, p.primary
			if _, err := p.pair.WaitLive(p.ctx); err != nil {
				t.Fatal(err)
			}
			p.answers(t, "echo 3 >/proc/sys/vm/drop_caches; "+read, "second", "4096\r")
			insert(survivor, "third", 2)
			if err := p.pair.API(survivor).EjectCD(p.ctx, p.pair.GuestName()); err != nil {
				t.Fatal(err)
			}
			p.answers(t, "while head -c 1 /dev/sr0; do sleep 0.2; done; "+read, "No medium")
		})
	}
}
