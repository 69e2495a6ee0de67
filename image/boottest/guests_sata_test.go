package boottest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/duet-ft/duet/hvd/nocloud"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/nested"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

func sataImage(t *testing.T, cd bool) string {
	t.Helper()
	emulated.NeedTools(t, emulated.QEMU)
	path, err := guest.BuildSATA(t.Context(), cd, func(line string) { t.Log(line) })
	if errors.Is(err, guest.ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestGuestsBootFromSATA has the drivers of SeaBIOS, OVMF, GRUB and Linux each read a disk and a CD.
// Each firmware and each medium is once replayed, and once moved between hosts by checkpoints.
func TestGuestsBootFromSATA(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 10})
	for _, c := range []struct {
		name, test string
		cd, bios   bool
	}{
		{"bios-disk", "TestSATAMoved", false, true},
		{"bios-cd", "TestSATAReplayed", true, true},
		{"uefi-disk", "TestSATAReplayed", false, false},
		{"uefi-cd", "TestSATAMoved", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var log bytes.Buffer
			err := nested.Run(t.Context(), t.TempDir(), nested.Config{
				Kernel: "../kernel/vmlinuz", Package: "../../hvd/vm", Disks: []string{sataImage(t, c.cd)},
				Args:      []string{"-test.v", "-test.run=^" + c.test, fmt.Sprint("-sata.cd=", c.cd), fmt.Sprint("-sata.bios=", c.bios)},
				MemoryMiB: emulated.MemoryMiB, Core: nestedCore, Log: io.MultiWriter(&log, t.Output()),
			})
			if err := errors.Join(err, emulated.Passed(log.String())); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestGuestOnSATA runs a Linux whose initrd has no virtio driver, once by its own boot loader and once
// by direct boot. What it has acknowledged survives the loss of its primary, and then of both hosts.
func TestGuestOnSATA(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 8})
	for _, c := range []struct {
		name, boot string
		cpus       int
	}{{"lockstep", volume.BootBIOS, 0}, {"checkpoints", "", 2}} {
		t.Run(c.name, func(t *testing.T) {
			p := startPair(t, pairlab.Config{Images: imagesWith(t, sataImage(t, false)), CPUs: c.cpus, FreeMiB: 16, Define: func(d *volume.Definition) {
				d.Boot, d.DiskBus, d.MemoryMiB, d.Cmdline = c.boot, volume.BusSATA, 160, guest.MinimalCmdline
				d.CloudInit = &nocloud.Config{Hostname: "seeded-name"}
				d.Disks = append(d.Disks, volume.DiskDef{Name: "learn", SizeBytes: 1 << 20, Bus: volume.BusVirtio},
					volume.DiskDef{Name: "large", SizeBytes: 1 << 20, SectorBytes: volume.LargeSectors})
			}})
			p.logInAlone(t, func() {
				p.answers(t, "cat /sys/block/vda/serial", "learn")
				p.answers(t, "cat /sys/block/sd?/device/queue_depth; grep ahci /proc/interrupts", "32\r", "MSI")
				p.answers(t, "cat /sys/block/sd?/device/vpd_pg80 | tr -cd a-z-", "cloud-init")
				p.answers(t, "head -c 1048576 /dev/sd? | grep -o seeded-name", "seeded-name")
				p.answers(t, "d=/dev/$(grep -l 4096 /sys/block/sd?/queue/logical_block_size | cut -d/ -f4); "+
					"echo 4Kn$((6*7)) | dd of=$d bs=4096 seek=255 conv=fsync; echo 3 >/proc/sys/vm/drop_caches; tail -c 4096 $d | head -n 1", "4Kn42")
			})
			p.use(t)
			p.killPrimary(t)
			p.lookAtAll(t)
			p.loseBothHosts(t)
		})
	}
}

// loseBothHosts cuts the power while clients write. The guest boots again, with what it acknowledged.
func (p *trial) loseBothHosts(t *testing.T) {
	t.Helper()
	p.answered(t)
	a, b := pairlab.Names[0], pairlab.Names[1]
	err := errors.Join(p.pair.SetFrozen(p.pair.Peer(p.primary), true), p.pair.Kill(p.primary), p.pair.Kill(p.pair.Peer(p.primary)))
	if err := errors.Join(err, p.pair.Boot(a), p.pair.Boot(b)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.pair.WaitHost(p.ctx, a), p.pair.WaitHost(p.ctx, b), p.pair.Alone(p.ctx), p.pair.StartGuest(p.ctx, a)); err != nil {
		t.Fatal(err)
	}
	p.load.Cut()
	r, err := p.load.Check(p.ctx)
	if err != nil || !r.OK() || r.Acknowledged == 0 {
		t.Fatalf("of %d acknowledged writes: %v, %v", r.Acknowledged, r.Findings, err)
	}
	t.Logf("read back after the power cut: %d acknowledged writes", r.Acknowledged)
}
