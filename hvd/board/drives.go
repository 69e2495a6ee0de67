package board

import (
	"fmt"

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
	transport *virtio.Transport
}

type requester interface {
	Pending() []blk.Request
	Complete(id uint64, status uint8, data []byte) error
	Validate() error
}

// attachDrives adds disks and CDs.
func (d *devices) attachDrives(cfg Config, m *mem.Memory) error {
	for i, c := range cfg.Disks {
		made, err := d.newDrive(i, c, m)
		if err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
		d.drives = append(d.drives, made)
		d.attach(DiskSlot(i), made.transport)
	}
	return nil
}

func (d *devices) newDrive(i int, c Disk, m *mem.Memory) (drive, error) {
	slot, is := DiskSlot(i), blk.Config{Sectors: c.Sectors, ReadOnly: c.ReadOnly, Serial: c.Serial, Shape: c.Shape}
	out := func(r blk.Request) { d.effects = append(d.effects, Effect{Kind: DiskRequest, Disk: i, Request: r}) }
	if c.CD {
		disc, err := cd.New(is, spec(slot), d.bus(m, slot), out)
		if err != nil {
			return drive{}, err
		}
		return drive{disc, &disc.Transport}, nil
	}
	newDisk := blk.New
	if d.pc != nil {
		newDisk = blk.NewLong // firmware reads a whole file by one request
	}
	disk, err := newDisk(is, spec(slot), d.bus(m, slot), out)
	if err != nil {
		return drive{}, err
	}
	d.disks = append(d.disks, disk)
	return drive{disk, &disk.Transport}, nil
}
