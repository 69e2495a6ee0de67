package board

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
)

// DiskSlot is the PCI slot of the disk with that index.
func DiskSlot(disk int) int { return slotDisk + disk }

// drive is a disk or a CD: the host serves the requests of both alike.
type drive struct {
	requester
	transport *virtio.Transport // nil on SATA
}

type requester interface {
	Pending() []blk.Request
	Complete(id uint64, status uint8, data []byte) error
	Validate() error
}

// answerer is a disk that can answer writes before the volume has them.
type answerer interface {
	Answer(blk.Answers)
	Answering() blk.Answers
}

// attachDrives adds disks and CDs.
func (d *devices) attachDrives(cfg Config, m *mem.Memory) error {
	for i, c := range cfg.Disks {
		made, err := d.newDrive(i, c, cfg.PVPanic, m)
		if err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
		d.drives = append(d.drives, made)
		if !c.SATA {
			d.attach(DiskSlot(i), made.transport)
		}
	}
	return nil
}

func (d *devices) newDrive(i int, c Disk, removable bool, m *mem.Memory) (drive, error) {
	slot, is := DiskSlot(i), blk.Config{Sectors: c.Sectors, ReadOnly: c.ReadOnly, Serial: c.Serial, Shape: c.Shape, Native4K: c.Native4K}
	out := func(r blk.Request) { d.effects = append(d.effects, Effect{Kind: DiskRequest, Disk: i, Request: r}) }
	if c.CD && c.Sectors == 0 && removable { // InsertCD empties it before the guest starts
		is.Sectors = cd.BlockSize / blk.SectorSize
	}
	if c.SATA {
		return d.newSATADrive(i, c.CD, is, m, out)
	}
	if c.CD {
		disc, err := cd.New(is, d.spec(slot), d.bus(m, slot), out)
		if err != nil {
			return drive{}, err
		}
		return drive{disc, &disc.Transport}, nil
	}
	newDisk := blk.New
	if d.pc != nil {
		newDisk = blk.NewLong // firmware reads a whole file by one request
	}
	disk, err := newDisk(is, d.spec(slot), d.bus(m, slot), out)
	if err != nil {
		return drive{}, err
	}
	d.disks = append(d.disks, disk)
	return drive{disk, &disk.Transport}, nil
}

// Disks are those of the configuration, with the sizes that the guest sees now.
func (b *Board) Disks() []Disk {
	disks := slices.Clone(b.cfg.Disks)
	for i, d := range b.d.drives {
		if disk, ok := d.requester.(*blk.Device); ok {
			disks[i].Sectors = disk.Sectors()
		}
	}
	return disks
}

// GrowDisk enlarges a disk and notifies the guest. A disk never shrinks.
func (b *Board) GrowDisk(disk int, sectors uint64) error {
	if disk >= 0 && disk < len(b.d.drives) {
		if d, ok := b.d.drives[disk].requester.(*blk.Device); ok {
			return d.Grow(sectors)
		}
	}
	return fmt.Errorf("there is no disk %d that can grow", disk)
}

// DisksGrew reports whether GrowDisk has ever changed a size. Older releases can't restore the
// state of such a board.
func (b *Board) DisksGrew() bool {
	return slices.ContainsFunc(b.d.disks, func(a answerer) bool {
		d, ok := a.(*blk.Device)
		return ok && d.Grown != 0
	})
}

// SetBootSizes replaces the disks' sizes in the configuration, from the next Restore on. The state
// has only sizes that have changed since the guest booted, and the volume may be ahead of both.
func (b *Board) SetBootSizes(sectors []uint64) {
	for i := range min(len(sectors), len(b.cfg.Disks)) {
		b.cfg.Disks[i].Sectors = sectors[i]
	}
}
