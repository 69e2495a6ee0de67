package vm

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

var (
	sataCD   = flag.Bool("sata.cd", false, "TestSATA: the guest's disk is a CD")
	sataBIOS = flag.Bool("sata.bios", false, "TestSATA: it boots by the BIOS, not by UEFI")
)

// sataBoot is a machine for the media of image/guest's BuildSATA.
type sataBoot struct {
	made machine.Config
	load func(*mem.Memory) error
	// What GRUB and Linux print. GRUB's name for the medium shows whose driver it reads by.
	grub, linux string
}

func newSATABoot(t *testing.T, cpus int) sataBoot {
	s := sataBoot{made: guestConfig(t), grub: "GRUB reads hd0,msdos2", linux: "Linux reads /dev/sda2: hello"}
	b := &s.made.Board
	b.Offloads, b.Indirect, b.BIOS = true, true, *sataBIOS
	b.Disks[0].SATA, b.Disks[0].CD, b.Disks[0].Shape = true, *sataCD, blk.Shape{Block: 4096, Discard: 4096}
	if *sataCD {
		s.grub, s.linux = "GRUB reads cd0", "Linux reads /dev/sr0: hello"
	}
	if *sataBIOS {
		s.made.MemoryBytes = 192 << 20 // with UEFI, GRUB's heap is too small then
		s.made.FlashBytes, b.Firmware = boot.BIOSFlashBytes, boot.BIOSFiles(cpus, s.made.MemoryBytes, [16]byte{1}, b.Disks)
		s.load, s.grub = loadBIOS, "GRUB reads ahci0"
		return s
	}
	s.made.FlashBytes, b.Firmware = boot.FlashBytes, boot.FirmwareFilesFor(cpus, s.made.MemoryBytes, [16]byte{1}, b.Disks)
	s.load = func(m *mem.Memory) error {
		chip, err := ovmf.Flash()
		return errors.Join(err, boot.LoadFirmware(m, chip, nil))
	}
	return s
}

// ended reports whether the boot is over, and what went wrong with it. A GRUB that fails ends at its
// prompt.
func (s sataBoot) ended(console string) (bool, error) {
	for _, bad := range []string{"grub> ", "Kernel panic", "exception Emask", "failed to "} {
		if strings.Contains(console, bad) {
			return true, fmt.Errorf("the console has %q", bad)
		}
	}
	trims := strings.Contains(console, s.linux+", trims: yes")
	if !trims && !strings.Contains(console, s.linux+", trims: no") {
		return false, nil
	}
	if !strings.Contains(console, s.grub) {
		return true, fmt.Errorf("the console lacks %q", s.grub)
	}
	if !*sataCD && !trims {
		return true, errors.New("fstrim has failed")
	}
	return true, nil
}

// TestSATAReplayed records from the reset vector until Linux has read a file, and replays that.
func TestSATAReplayed(t *testing.T) {
	s := newSATABoot(t, 1)
	start := func(sys *kvm.System) *machine.Machine {
		m, err := machine.New(sys, s.made)
		if err == nil {
			err = errors.Join(s.load(m.Memory), m.BootFirmware())
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	cfg := tcgConfig()
	cfg.TickGap = 32 * time.Millisecond
	recordReplayOf(t, cfg, start, func(ctx context.Context, rim *testRim, _ *Engine) error {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			if over, err := s.ended(rim.from(0)); over {
				t.Log(rim.from(0))
				return err
			}
		}
		return ctx.Err()
	})
}

// TestSATAMoved switches and fails over on that way, with two processors.
func TestSATAMoved(t *testing.T) {
	s := newSATABoot(t, 2)
	p := newSMPPair(t, s.made, 2, true, func(m *smp.Machine) error { return s.load(m.Memory) })
	begun := time.Now()
	p.moveUntil(2, 10*time.Second, func() bool {
		over, err := s.ended(p.world.from(0))
		if time.Since(begun) > awaitLimit {
			err = errors.New("the guest hasn't read its file")
		}
		p.check(err)
		return over
	})
	t.Log(p.world.from(0))
}
