package volume

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// Share is one VM's part of the volume. The VM's process works with it alone, and never reads the definitions of other VMs.
type Share struct {
	Definition Definition
	Volume     GUID
	BlockSize  int    // in bytes
	Superblock uint64 // its block
	// Arbiter and Counter are as Volume.ArbiterLBA and Volume.CounterLBA.
	Arbiter, Counter uint64
	// Stamps and Era are as Volume.StampsLBA and Volume.EraLBA.
	Stamps, Era uint64
	// Disks are those of the definition; nil while one of them isn't ready. More has the
	// further extents of each: see Extents.
	Disks []Extent
	More  [][]Extent
	// Extras is the partition for the firmware's variables and cloud-init, and Trial the place for TakesBack. Either may be the zero value.
	Extras, Trial Extent
	// CD is the whole area of the disk in the drive, and FormerCD that of a replaced one which
	// isn't freed yet. Either may be nil.
	CD, FormerCD []Extent
}

// ShareOf finds the share of the VM with that name, or fails with ErrNotFound.
func (v *Volume) ShareOf(ctx context.Context, name string) (s Share, err error) {
	d, _, err := v.state(ctx)
	if err != nil {
		return s, err
	}
	i, err := d.index(name, "")
	if err != nil {
		return s, err
	}
	return v.shareOf(d, d.vms[i])
}

func (v *Volume) shareOf(d definitions, def Definition) (s Share, err error) {
	s.Definition = def
	_, s.BlockSize = v.b.Capacity()
	s.Volume, s.Superblock, s.Trial = v.id, v.lba(superblockAt), v.trial(def.Slot)
	s.Arbiter, s.Counter = v.ArbiterLBA(def.Slot), v.CounterLBA(def.Slot)
	s.Stamps, s.Era = v.StampsLBA(def.Slot), v.EraLBA()
	if def.Ready() != nil {
		return s, nil
	}
	s.FormerCD = d.formerCD(def)
	err = s.place(d.areasOf(def))
	return s, err
}

// place fills in where the definition's disks and extras lie.
func (s *Share) place(a areas) error {
	disks, err := a.placeAll(s.Definition, s.BlockSize)
	if err != nil {
		return err
	}
	for _, list := range disks {
		s.Disks, s.More = append(s.Disks, list[0]), append(s.More, list[1:])
	}
	s.CD = a[s.Definition.CD]
	s.Extras, err = a.extras(s.Definition, s.BlockSize)
	return err
}

// Extents returns all extents of each disk.
func (s Share) Extents() (disks [][]Extent) {
	for i, first := range s.Disks {
		disks = append(disks, []Extent{first})
		if i < len(s.More) {
			disks[i] = append(disks[i], s.More[i]...)
		}
	}
	return disks
}

// Extends reports whether the share has the same VM and disks as an earlier one. They may have
// grown, and the CD may be another.
func (s Share) Extends(was Share) bool {
	return s.Definition.UUID == was.Definition.UUID &&
		slices.EqualFunc(WithoutCD(s.Definition, s.Extents()), WithoutCD(was.Definition, was.Extents()), Extends)
}

// Blocks returns those that the VM's process reads and writes, and those that it only reads.
func (s Share) Blocks() (own, public []iscsi.Blocks) {
	page := arbiterStride / uint64(s.BlockSize)
	fixed := []Extent{{s.Arbiter, 1}, {s.Counter, page}, {s.Stamps, 2 * page}, s.Extras, s.Trial}
	for _, e := range slices.Concat(append(s.Extents(), fixed, s.FormerCD)...) {
		if e.Blocks > 0 {
			own = append(own, iscsi.Blocks{First: e.FirstLBA, Count: e.Blocks})
		}
	}
	return own, []iscsi.Blocks{{First: gptHeaderLBA, Count: 1}, {First: s.Superblock, Count: 1}, {First: s.Era, Count: page}}
}

// gptHeaderLBA is the block of the primary GPT's header.
const gptHeaderLBA = 1

// On fails with ErrNotDuet unless b is the volume that has the share. A target may show another unit to each initiator name. Either the GPT's
// header or the superblock may be damaged.
func (s Share) On(ctx context.Context, b Blocks) error {
	blocks, size := b.Capacity()
	if size != s.BlockSize || s.Superblock >= blocks {
		return ErrNotDuet
	}
	for _, lba := range []uint64{s.Superblock, gptHeaderLBA} {
		p := make([]byte, size)
		if err := b.Read(ctx, lba, p); err != nil {
			return err
		}
		if turned := s.Volume.onDisk(); bytes.Contains(p, s.Volume[:]) || bytes.Contains(p, turned[:]) {
			return nil
		}
	}
	return ErrNotDuet
}

// Open returns the VM's disks, and its extras if it has any. ErrNotReady: a disk holds no disk's content.
func (s Share) Open(b Blocks) (disks []*DiskIO, x *Extras, err error) {
	if err := s.Definition.Ready(); err != nil {
		return nil, nil, err
	}
	for i, list := range s.Extents() {
		d, err := OpenExtents(b, list)
		if err != nil {
			return nil, nil, fmt.Errorf("disk %s: %w", s.Definition.Disks[i].Name, err)
		}
		disks = append(disks, d)
	}
	x, err = openExtras(b, s.Extras)
	return disks, x, err
}

// TakesBack is Volume.TakesBack.
func (s Share) TakesBack(ctx context.Context, b Blocks) (bool, error) {
	return takesBack(ctx, b, s.Trial)
}
