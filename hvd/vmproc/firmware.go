package vmproc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/boot/ovmf"
	"github.com/duet-ft/duet/hvd/internal/seabios"
	"github.com/duet-ft/duet/hvd/volume"
)

// loadFirmware puts the firmware with the VM's variables into a new machine, which then stands at its reset vector.
func (p *Process) loadFirmware(ctx context.Context, g *guest) error {
	chip, err := ovmf.Flash()
	if err != nil {
		return err
	}
	variables, err := p.extras.Variables(ctx)
	if errors.Is(err, volume.ErrDamaged) { // most disks boot without them
		p.note("", fmt.Sprintf("%v; the VM starts with new ones", err))
	} else if err != nil {
		return err
	}
	if err := boot.LoadFirmware(g.memory(), chip, variables); err != nil {
		return unbootable(err)
	}
	g.booted = "UEFI firmware, edk2 " + ovmf.Version
	return g.machine().BootFirmware()
}

// loadBIOS does the same with the BIOS, which has no variables.
func loadBIOS(g *guest) error {
	bios, err := seabios.BIOS()
	if err != nil {
		return err
	}
	if err := boot.LoadBIOS(g.memory(), bios, seabios.VGA); err != nil {
		return unbootable(err)
	}
	g.booted = "a BIOS, SeaBIOS " + seabios.Version
	return g.machine().BootFirmware()
}

// variables keeps the volume's copy of the firmware's variables up to date. They are a part of the guest's memory, so a secondary has them,
// and a copy that goes live saves them once. The guest doesn't wait for the volume: only if both hosts fail within a moment is a change lost.
type variables struct {
	mu      sync.Mutex
	content []byte // nil: the machine has no firmware, or isn't live
	changes int
	saved   int // how many of the changes the volume has
	bell    chan struct{}
	saver   sync.WaitGroup
}

const (
	// variablesRest is the pause between two saves, or tries: firmware changes its variables in many small steps.
	variablesRest = 200 * time.Millisecond
	// variablesTick is how often drain looks.
	variablesTick = 10 * time.Millisecond
)

// begin saves content, and from then on each change, until ctx ends. trouble is told when saving begins to fail.
func (v *variables) begin(ctx context.Context, content []byte, save func(context.Context, []byte) error, trouble func(error)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.content, v.changes, v.bell = content, 1, make(chan struct{}, 1)
	v.saver.Go(func() {
		for failing := false; ctx.Err() == nil; {
			err := v.saveOnce(ctx, save)
			if err != nil && !failing && ctx.Err() == nil {
				trouble(err)
			}
			failing = err != nil
			select {
			case <-ctx.Done():
			case <-time.After(variablesRest):
			}
			if v.idle() {
				select {
				case <-ctx.Done():
				case <-v.bell:
				}
			}
		}
	})
}

func (v *variables) saveOnce(ctx context.Context, save func(context.Context, []byte) error) error {
	v.mu.Lock()
	content, changes, saved := bytes.Clone(v.content), v.changes, v.saved
	v.mu.Unlock()
	if changes == saved {
		return nil
	}
	if err := save(ctx, content); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.saved = changes
	return nil
}

// change takes an effect of the kind board.Programmed.
func (v *variables) change(x board.Effect) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.content == nil {
		return
	}
	x.Program(v.content)
	v.changes++
	select {
	case v.bell <- struct{}{}:
	default:
	}
}

// now returns a copy of the variables; nil for a guest without firmware.
func (v *variables) now() []byte {
	v.mu.Lock()
	defer v.mu.Unlock()
	return bytes.Clone(v.content)
}

// idle says that the volume has all changes.
func (v *variables) idle() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.changes == v.saved
}

// drain waits for that, or until ctx ends.
func (v *variables) drain(ctx context.Context) {
	for !v.idle() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(variablesTick):
		}
	}
}
