package ahci

import (
	"errors"
	"fmt"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Validate checks a restored state.
func (p *Port) Validate() error {
	if err := p.validate(); err != nil {
		return fmt.Errorf("SATA port %d: %w", p.number, err)
	}
	return nil
}

func (p *Port) validate() error {
	for off := uint32(0); off < portSize; off += 4 {
		if register, bits := p.stored(off); register != nil && *register&^bits != 0 {
			return fmt.Errorf("register %#x has bits that can't be written", off)
		}
	}
	switch {
	case p.Current >= slots, p.Answers > blk.Nothing, p.isCD && p.Answers != blk.Done:
		return errors.New("its slot, or its way to answer, is out of range")
	case len(p.InFlight) > blk.MaxInFlight:
		return errors.New("more requests in flight than possible")
	}
	for i := range p.Commands {
		if err := p.validateCommand(i); err != nil {
			return fmt.Errorf("command in slot %d: %w", p.Commands[i].Slot, err)
		}
	}
	for i := range p.InFlight {
		f := &p.InFlight[i]
		if err := p.validatePiece(f); err != nil {
			return fmt.Errorf("request %d in flight: %w", f.ID, err)
		}
		if i > 0 && f.ID <= p.InFlight[i-1].ID {
			return errors.New("requests in flight aren't in order")
		}
	}
	return p.CD.Validate()
}

// permits reports whether the disk takes an operation on so many sectors of 512 bytes.
func (p *Port) permits(op blk.Op, first, count uint64) bool {
	if p.isCD {
		return op == blk.OpRead && count > 0 && p.CD.Reads(first, count, false)
	}
	allowed := op == blk.OpRead || op == blk.OpWrite && !p.cfg.ReadOnly || op == blk.OpDiscard && p.trims()
	return allowed && count > 0 && first < p.cfg.Sectors && count <= p.cfg.Sectors-first
}

func (p *Port) validateCommand(i int) error {
	c := &p.Commands[i]
	left := virtio.Bytes(c.Rest)
	switch {
	case c.Slot >= slots || p.find(c.Slot) != i || len(p.Commands) > 1 && !c.Task.queued():
		return errors.New("it can't have begun")
	case len(c.Rest) > maxRegions, len(c.Trims) > maxTrimBlocks*logSize/8, left > blk.MaxLong:
		return errors.New("too long")
	case p.isCD && c.Flush,
		len(c.Rest) > 0 && (c.Op == blk.OpDiscard || left%blk.SectorSize != 0 || !p.permits(c.Op, c.Sector, uint64(left/blk.SectorSize))):
		return errors.New("what is left of it can't be done")
	}
	for _, s := range c.Trims {
		if !p.permits(blk.OpDiscard, s.First, s.Count) {
			return errors.New("what is left of it can't be trimmed")
		}
	}
	return virtio.CheckSegments(p.c.bus.Mem, c.Rest)
}

func (p *Port) validatePiece(f *piece) error {
	data, into := 0, 0
	if f.Op == blk.OpWrite {
		data = f.Len
	} else if f.Op == blk.OpRead && !f.Cancelled {
		into = f.Len
	}
	switch {
	case f.ID >= p.NextID, f.Told, !f.Cancelled && p.find(f.Slot) < 0:
		return errors.New("no command has made it")
	case len(f.Data) != data, virtio.Bytes(f.Into) != into, f.Len < 0, f.Len%blk.SectorSize != 0, f.Op == blk.OpFlush && f.Len != 0:
		return errors.New("lengths differ")
	case load(f.Request) > blk.MaxPiece, f.Len > blk.MaxDiscard, len(f.Into) > maxRegions:
		return errors.New("too long")
	case p.isCD && f.Op == blk.OpRead && f.Len > 0 && p.CD.Reads(f.Sector, uint64(f.Len/blk.SectorSize), f.Cancelled):
	case f.Op == blk.OpFlush && p.isCD, f.Op != blk.OpFlush && !p.permits(f.Op, f.Sector, uint64(f.Len/blk.SectorSize)):
		return errors.New("the disk doesn't take it")
	}
	return virtio.CheckSegments(p.c.bus.Mem, f.Into)
}
