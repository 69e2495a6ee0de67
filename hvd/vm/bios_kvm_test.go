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
	"github.com/duet-ft/duet/hvd/internal/seabios"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/internal/textmode"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

var biosCD = flag.Bool("bios.cd", false, "TestBIOS: the guest's disk is a CD with isolinux, not a disk with GRUB")

// biosConfig is a machine for the disks of image/boottest's TestGuestsByBIOS, and its loader's
// prompt.
func biosConfig(t *testing.T, cpus int) (made machine.Config, prompt string) {
	made, prompt = guestConfig(t), "grub rescue>"
	if made.Board.Disks[0].CD = *biosCD; *biosCD {
		prompt = "boot:"
	}
	made.MemoryBytes, made.FlashBytes, made.Board.Offloads, made.Board.BIOS = 64<<20, boot.BIOSFlashBytes, true, true
	made.Board.Firmware = boot.BIOSFiles(cpus, made.MemoryBytes, [16]byte{1}, made.Board.Disks)
	return made, prompt
}

func loadBIOS(m *mem.Memory) error {
	bios, err := seabios.BIOS()
	return errors.Join(err, boot.LoadBIOS(m, bios, seabios.VGA))
}

func screenText(e *Engine) string { return textmode.Read(new(textmode.Painter).Paint(e.Picture())) }

// shows waits until a text is on the screen so many times.
func shows(ctx context.Context, e *Engine, text string, times int) error {
	for late := time.After(awaitLimit); strings.Count(screenText(e), text) < times; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-late:
			return fmt.Errorf("the screen lacks %q:\n%s", text, screenText(e))
		case <-time.After(500 * time.Millisecond):
		}
	}
	return nil
}

// typeUnknown types "qwe" and Enter. A boot loader echoes that, and names it in its complaint.
func typeUnknown(ctx context.Context, e *Engine) error {
	for _, code := range []uint8{0x10, 0x11, 0x12, 0x1c} {
		if err := errors.Join(e.Key(ctx, code, true), e.Key(ctx, code, false)); err != nil {
			return err
		}
	}
	return shows(ctx, e, "qwe", 2)
}

// TestBIOSReplayed records from the reset vector to a boot loader that answers keys, and replays
// that.
func TestBIOSReplayed(t *testing.T) {
	made, prompt := biosConfig(t, 1)
	start := func(sys *kvm.System) *machine.Machine {
		m, err := machine.New(sys, made)
		if err == nil {
			err = errors.Join(loadBIOS(m.Memory), m.BootFirmware())
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	recordReplayOf(t, tcgConfig(), start, func(ctx context.Context, _ *testRim, e *Engine) error {
		if err := shows(ctx, e, prompt, 1); err != nil {
			return err
		}
		return typeUnknown(ctx, e)
	})
}

// TestBIOSMoved switches and fails over all the way to that prompt, with checkpoints.
func TestBIOSMoved(t *testing.T) {
	made, prompt := biosConfig(t, 2)
	p := newSMPPair(t, made, 2, true, func(m *smp.Machine) error { return loadBIOS(m.Memory) })
	begun := time.Now()
	p.moveUntil(2, time.Second, func() bool {
		return strings.Contains(screenText(p.primary.Load().e), prompt) || time.Since(begun) > awaitLimit
	})
	p.check(typeUnknown(t.Context(), p.primary.Load().e))
}

// TestDirectScreen has a Debian that the host loads read its keyboard, and write on the screen.
// It starts a shell in place of systemd, which takes an emulated host many minutes.
func TestDirectScreen(t *testing.T) {
	made := guestConfig(t)
	made.Board.Offloads, made.Board.Screen = true, true
	image, err := soakImage(*soakKernel)
	if err != nil {
		t.Fatal(err)
	}
	start := func(sys *kvm.System) *machine.Machine {
		m, err := machine.New(sys, made)
		if err != nil {
			t.Fatal(err)
		}
		entry, err := boot.Load(m.Memory, image, boot.Options{Screen: true, Quiet: true, Cmdline: "init=/bin/sh"})
		if err == nil {
			err = m.Boot(entry)
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	recordReplayOf(t, tcgConfig(), start, func(ctx context.Context, rim *testRim, e *Engine) error {
		sh, err := login(ctx, e, rim)
		if err == nil {
			err = sh("exec 3<>/dev/tty1; cat <&3 >&3 &")
		}
		if err != nil {
			return err
		}
		return typeUnknown(ctx, e)
	})
}
