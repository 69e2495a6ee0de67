package vmproc

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/screen"
)

// viewed is a live guest for those who look at its screen; screen.Guest.
type viewed struct{ g *guest }

var _ screen.Guest = viewed{}

// Picture implements screen.Guest.
func (v viewed) Picture() screen.Picture {
	p := v.g.painter.Paint(v.g.Picture())
	return screen.Picture{Width: p.Width, Height: p.Height, Stride: p.Stride, Pixels: p.Pixels}
}

// Barrier implements screen.Guest. A picture waits for the secondary and for the volume, as a packet does.
func (v viewed) Barrier(ctx context.Context) error {
	name, passed := v.g.rim.barriers.add()
	defer v.g.rim.barriers.pass(name)
	if err := v.g.Barrier(ctx, name); err != nil {
		return err
	}
	select {
	case <-passed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Key implements screen.Guest.
func (v viewed) Key(ctx context.Context, code uint8, down bool) error {
	return v.g.Key(ctx, code, down)
}

// Point implements screen.Guest. A movement is lost if the guest takes no inputs, and the next one makes up for it.
func (v viewed) Point(_ context.Context, x, y uint16, buttons uint8) error {
	v.g.Input(event.PointerOf(x, y, buttons))
	return nil
}

// barriers are those that somebody waits for.
type barriers struct {
	mu      sync.Mutex
	last    uint64
	waiting map[string]chan struct{}
}

// add makes one: its name, and a channel that pass closes.
func (b *barriers) add() (name []byte, passed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == nil {
		b.waiting = map[string]chan struct{}{}
	}
	b.last++
	name, c := binary.AppendUvarint(nil, b.last), make(chan struct{})
	b.waiting[string(name)] = c
	return name, c
}

func (b *barriers) pass(name []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c, ok := b.waiting[string(name)]; ok {
		close(c)
		delete(b.waiting, string(name))
	}
}
