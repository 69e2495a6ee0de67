package volume

import (
	"context"

	"github.com/duet-ft/duet/hvd/iscsi"
)

const (
	// trimsAtOnce is how many commands of one disk may have the target take blocks back at the same time, so that a guest that trims all of its
	// disk doesn't hold up the session's other commands.
	trimsAtOnce = 2
	// trimPart is how many bytes one such command gives back at most. Other hosts' commands wait for it, also those that fence this host.
	trimPart = 64 << 20
	// largestShape is the largest Block and Discard of a Shape, in bytes.
	largestShape = 16 << 20
	// largestOptimal is the largest Optimal of a Shape, in bytes. Guests read ahead twice as much, and the log to the other host has no room for more.
	largestOptimal = 1 << 20
)

// shaped is a volume that says which requests suit it.
type shaped interface {
	Geometry() iscsi.Geometry
	// ThinZeroes says that the volume takes blocks back by Unmap. From then on, each block holds zeros or its old content, the same for all who read it.
	ThinZeroes() bool
	Unmap(ctx context.Context, lba, n uint64) error
}

var _ shaped = (*iscsi.Session)(nil)

// Shape says which requests suit a disk, in bytes.
type Shape struct {
	Block   uint32 // the size of the storage's own blocks
	Offset  uint32 // where the first such block begins on the disk
	Optimal uint32 // size of the fastest requests; 0: not known
	Discard uint32 // the least that Discard gives back; 0: guests aren't offered it
}

// Shape returns what the volume says of itself, for this disk. Volume.TakesBack finds out whether that is true of Discard.
func (d *DiskIO) Shape() Shape {
	bs := uint32(d.blockSize)
	s := Shape{Block: bs}
	v, ok := d.b.(shaped)
	if !ok {
		return s
	}
	g := v.Geometry()
	if g.Physical <= largestShape/bs {
		s.Block = g.Physical * bs
		n := uint64(g.Physical)
		s.Offset = uint32((n+uint64(g.Aligned)%n-d.Extent().FirstLBA%n)%n) * bs
	}
	if g.Optimal <= largestOptimal/bs && g.Optimal%g.Physical == 0 {
		s.Optimal = g.Optimal * bs
	}
	if v.ThinZeroes() {
		s.Discard = min(g.Granule, largestShape/bs) * bs
	}
	return s
}

// Discard gives the space of n bytes from a sector on back to a thin volume. From then on, each sector holds zeros or its old content, the same for
// all who read it; for a volume that can't promise that, Discard does nothing. Blocks of which only a part is in the range stay.
func (d *DiskIO) Discard(ctx context.Context, sector uint64, n int) error {
	s, err := d.span(ctx, sector, n)
	if err != nil {
		return err
	}
	v, ok := d.b.(shaped)
	if !ok || !v.ThinZeroes() {
		return nil
	}
	first, end := s.first, s.first+s.blocks
	if s.skip > 0 {
		first++
	}
	if (s.skip+n)%d.blockSize > 0 {
		end--
	}
	if first >= end {
		return nil
	}
	select {
	case d.trims <- struct{}{}:
		defer func() { <-d.trims }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for first < end {
		part := min(end-first, trimPart/uint64(d.blockSize))
		err := d.each(first, part, func(lba, n uint64) error { return v.Unmap(ctx, lba, n) })
		if err != nil && !declined(err) {
			return err
		}
		first += part
	}
	return nil
}
