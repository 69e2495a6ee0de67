package volume

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
)

var (
	// ErrMoved says that a volume was left behind by a move, and must not be used.
	ErrMoved = errors.New("the volume was moved")
	// ErrBlockSize says that a volume can't move to a unit with another block size.
	ErrBlockSize = errors.New("a move needs equal block sizes")
	// ErrIncoming says that a volume is the destination of a move that isn't finished.
	ErrIncoming = errors.New("a move to this volume is unfinished: repeat duet volume move")
)

// A mark takes the place of the version in a slot's header, so every release refuses the
// definitions and repairs nothing. See the package comment for the order.
const (
	markGone    = "GONE" // the source, from the commit on
	markComing  = "COME" // the destination, until it is activated
	markStopped = "STOP" // a destination that never will be

	markVersionAt, markVolumeAt, markNameAt = 64, 68, 96
)

// header is the first block of a slot.
type header []byte

func readHeader(ctx context.Context, b Blocks, lba uint64) (header, error) {
	_, bs := b.Capacity()
	h := make(header, bs)
	return h, b.Read(ctx, lba, h)
}

// incomingLBA is where a destination has its mark.
func incomingLBA(b Blocks) uint64 {
	_, bs := b.Capacity()
	return (alignment + slotAt[0]) / uint64(bs)
}

// mark returns one of the marks, or "".
func (h header) mark() string {
	if m := string(h[8:12]); sealed(h, slotMagic) && (m == markGone || m == markComing || m == markStopped) {
		return m
	}
	return ""
}

func (h header) volume() GUID { return GUID(h[markVolumeAt:]) }

func (h header) destination() string {
	return string(bytes.TrimRight(h[markNameAt:recordLen-4], "\x00"))
}

// refusal is the error for a header with a mark.
func (h header) refusal() error {
	switch h.mark() {
	case "":
		return nil
	case markGone:
		return fmt.Errorf("%w to %q; if the hosts don't follow by themselves, repeat duet volume move", ErrMoved, h.destination())
	}
	return ErrIncoming
}

func (h header) marked(mark string, volume GUID, destination string) header {
	h = h.unmarked()
	copy(h[markVersionAt:], h[8:12])
	copy(h[8:], mark)
	copy(h[markVolumeAt:], volume[:])
	copy(h[markNameAt:recordLen-4], destination)
	seal(h)
	return h
}

func (h header) unmarked() header {
	if h = bytes.Clone(h); h.mark() != "" {
		copy(h[8:12], h[markVersionAt:])
		clear(h[markVersionAt:recordLen])
		seal(h)
	}
	return h
}

// replace swaps a header durably. With next = h it makes sure of one that was merely read.
func (h header) replace(ctx context.Context, b Blocks, lba uint64, next header) error {
	swapped, err := SwapDurably(ctx, b, lba, h, next)
	if err == nil && !swapped {
		return ErrBusy
	}
	return err
}

// markMoved commits a move, unless the definitions have changed since that generation.
func (v *Volume) markMoved(ctx context.Context, generation uint64, destination string) error {
	held, err := v.takeLock(ctx, false)
	if err != nil {
		return err
	}
	defer v.giveLock(ctx, held, held.record.generation)
	return v.whileHeld(ctx, held, func(ctx context.Context, b Blocks) error {
		d, _, err := v.load(ctx)
		if err != nil || d.generation != generation {
			return cmp.Or(err, fmt.Errorf("the volume %w", ErrChanged))
		}
		h, err := readHeader(ctx, b, v.lba(slotAt[0]))
		if err != nil {
			return err
		}
		return writeDurably(ctx, b, v.lba(slotAt[0]), h.marked(markGone, v.id, destination))
	})
}

// FinishMove activates the copy of a volume for which Open fails with ErrMoved. It may be repeated,
// also by another host. If a VM was started or its disks were changed during the copy, it makes the
// source usable again instead, and fails with ErrChanged.
func FinishMove(ctx context.Context, from, to Blocks, destination string) error {
	v, err := Open(ctx, from)
	if v == nil || !errors.Is(err, ErrMoved) {
		return cmp.Or(err, errors.New("the volume wasn't moved"))
	}
	source, at := v.lba(slotAt[0]), incomingLBA(to)
	gone, e := readHeader(ctx, from, source)
	if e != nil || gone.mark() != markGone || gone.destination() != destination {
		return cmp.Or(e, err)
	}
	h, err := readHeader(ctx, to, at)
	if err = cmp.Or(err, gone.replace(ctx, from, source, gone)); err != nil {
		return err
	}
	next := h
	if h.mark() == markComing && h.volume() == v.id && bytes.Equal(h[16:24], gone[16:24]) { // the generation
		was, err := readBytes(ctx, to, alignment+arbiterAt, MaxVMs*arbiterStride)
		now := make([]byte, len(was))
		if err = cmp.Or(err, from.Read(ctx, v.lba(arbiterAt), now)); err != nil {
			return err
		}
		if next = h.unmarked(); !bytes.Equal(was, now) {
			next = h.marked(markStopped, v.id, destination)
		}
	}
	// This swap decides between two hosts that finish at once.
	if err := h.replace(ctx, to, at, next); err != nil {
		return err
	}
	if next.mark() == markStopped && next.volume() == v.id && bytes.Equal(next[16:24], gone[16:24]) {
		return cmp.Or(gone.replace(ctx, from, source, gone.unmarked()), fmt.Errorf("a VM %w", ErrChanged))
	}
	if w, err := Open(ctx, to); err != nil || w.id != v.id {
		return fmt.Errorf("%s doesn't have the volume that was moved there: %w", destination, cmp.Or(err, ErrNotFound))
	}
	// Else damage to the first slot would make the source usable again.
	if h, err = readHeader(ctx, from, v.lba(slotAt[1])); err != nil {
		return err
	}
	return writeDurably(ctx, from, v.lba(slotAt[1]), h.marked(markGone, v.id, destination))
}
