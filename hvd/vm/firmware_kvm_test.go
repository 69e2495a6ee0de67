package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
)

// bootFirmware makes a machine that stands at its reset vector.
func bootFirmware(t testing.TB, sys *kvm.System) *machine.Machine {
	return firmwareMachine(t, sys, guestConfig(t))
}

func firmwareMachine(t testing.TB, sys *kvm.System, cfg machine.Config) *machine.Machine {
	t.Helper()
	chip, err := ovmf.Flash()
	if err != nil {
		t.Fatal(err)
	}
	cfg.FlashBytes, cfg.Board.Firmware = boot.FlashBytes, boot.FirmwareFiles(cfg.MemoryBytes, [16]byte{1}, cfg.Board.Disks)
	m, err := machine.New(sys, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(boot.LoadFirmware(m.Memory, chip, nil), m.BootFirmware()); err != nil {
		t.Fatal(err)
	}
	return m
}

// prints waits until the guest has printed a text on its console.
func prints(ctx context.Context, rim *testRim, text string) error {
	look := time.NewTicker(100 * time.Millisecond)
	defer look.Stop()
	for !strings.Contains(rim.tail(), text) {
		select {
		case <-ctx.Done():
			return fmt.Errorf("it never said %q: %w", text, ctx.Err())
		case <-look.C:
		}
	}
	return nil
}

// TestFirmware records UEFI firmware from the reset vector on, through real mode, until it has looked at the disk for something to boot, and replays
// that: both executions are equal to the last page. By then the firmware has drawn on its screen, and stored variables in its flash chip.
func TestFirmware(t *testing.T) {
	start := func(sys *kvm.System) *machine.Machine { return bootFirmware(t, sys) }
	recordReplayOf(t, tcgConfig(), start, func(ctx context.Context, rim *testRim, e *Engine) error {
		if err := prints(ctx, rim, "BdsDxe: failed to load Boot"); err != nil { // the guest's disk has no boot loader
			return err
		}
		return e.Do(ctx, func(m *machine.Machine) error {
			if p := e.Picture(); p.Width < 640 || bytes.Count(p.Pixels, []byte{0}) == len(p.Pixels) {
				return fmt.Errorf("the screen of %d by %d pixels is black", p.Width, p.Height)
			}
			if v := m.Board.Variables(); len(v) != board.VariableBytes || !bytes.Contains(v, []byte("B\x00o\x00o\x00t\x00O\x00r\x00d\x00e\x00r\x00")) {
				return errors.New("the flash chip has no variable BootOrder")
			}
			return nil
		})
	})
}

// TestOwnLoader records a Debian from its firmware's first instruction, through its own boot loader, to a Redis that serves, and replays that.
func TestOwnLoader(t *testing.T) {
	start := func(sys *kvm.System) *machine.Machine { return bootFirmware(t, sys) }
	cfg := tcgConfig()
	cfg.TickGap = 32 * time.Millisecond
	recordReplayOf(t, cfg, start, func(ctx context.Context, rim *testRim, e *Engine) error {
		if err := serve(ctx, rim.guest); err != nil {
			return err
		}
		if k, _ := e.Kernel(); k.State != boot.Steady {
			return fmt.Errorf("accessed bits: %v", boot.AccessedOf(k))
		}
		return nil
	})
}

// TestLiveCD has the firmware boot a CD, whose system prints a file on it. The guest's disk is image/uefiguest's LiveCD.
func TestLiveCD(t *testing.T) {
	start := func(sys *kvm.System) *machine.Machine {
		made := guestConfig(t)
		made.Board.Disks[0].CD = true
		return firmwareMachine(t, sys, made)
	}
	cfg := tcgConfig()
	cfg.TickGap = 32 * time.Millisecond
	recordReplayOf(t, cfg, start, func(ctx context.Context, rim *testRim, _ *Engine) error {
		return prints(ctx, rim, "this line was read from the CD")
	})
}
