package vm

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
)

// display is what other goroutines know of the guest's display, keyboard and kernel, if it has
// them.
type display struct {
	picture atomic.Pointer[board.Picture]
	kernel  atomic.Pointer[board.Kernel]
}

// publish tells them what has changed. The loop calls it.
func (d *display) publish(b *board.Board) {
	if !b.HasScreen() {
		return
	}
	if was, is := d.picture.Load(), b.Picture(); was == nil || was.Picture != is.Picture || was.Text != is.Text {
		changed := is // only this one is allocated
		d.picture.Store(&changed)
	}
	if was, is := d.kernel.Load(), b.Kernel(); b.HasFirmware() && (was == nil || *was != is) {
		changed := is
		d.kernel.Store(&changed)
	}
}

// Picture is what the guest's display shows. Its pixels change while they are read, and they are output: see Barrier. Any goroutine may call it.
func (e *engine) Picture() board.Picture {
	if p := e.display.picture.Load(); p != nil {
		return *p
	}
	return board.Picture{}
}

// Kernel is what was done to the kernel that the guest has started; ok is false for a machine without firmware. Any goroutine may call it.
func (e *engine) Kernel() (k board.Kernel, ok bool) {
	if p := e.display.kernel.Load(); p != nil {
		return *p, true
	}
	return k, false
}

// Barrier sends an effect of the kind board.Barrier with that data after all that the guest has done so far. When the rim gets it, the secondary
// has acknowledged all of that. So what was read from the guest's memory before the call may leave then, as a packet may.
func (e *engine) Barrier(ctx context.Context, data []byte) error {
	return e.Inside(ctx, func() error { return e.barrier(data) })
}

func (e *engine) barrier(data []byte) error {
	err := e.effects([]board.Effect{{Kind: board.Barrier, Data: data}}, e.own.mark())
	if err == nil && e.paused != nil && !e.paused.cut {
		return e.release() // the last acknowledgement may have come already
	}
	return err
}

const (
	// keysAhead is how many bytes of keys may wait for the guest before the next press does.
	keysAhead = 32
	// keysWait is how often a key that waits looks for room, and keysPatience how long it does. A guest may read no keys at all.
	keysWait     = 10 * time.Millisecond
	keysPatience = 2 * time.Second
)

// Key presses a key of a live machine or lets it go; see event.KeyOf. A press waits while the guest is behind with reading, so that pasted text
// arrives whole. It fails when ctx ends first.
func (e *engine) Key(ctx context.Context, code uint8, down bool) error {
	for begun := time.Now(); ; {
		var taken atomic.Bool // a call that was given up may still happen
		err := e.Inside(ctx, func() error {
			if !down || e.board.KeysWaiting() < keysAhead || time.Since(begun) > keysPatience {
				taken.Store(e.inbox.put(event.KeyOf(code, down)))
			}
			return nil
		})
		if err != nil || taken.Load() {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(keysWait):
		}
	}
}

// patchKernel changes a kernel that the guest has just started.
func (e *replaying) patchKernel() error {
	defer e.display.publish(e.m.Board)
	if !e.m.Board.KernelIsNew() {
		return nil
	}
	patch, err := e.m.KernelPatch()
	if err != nil {
		return err
	}
	return e.input(patch)
}
