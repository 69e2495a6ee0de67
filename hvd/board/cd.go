package board

import (
	"fmt"
	"slices"

	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
)

// changer is a CD drive.
type changer interface {
	Insert(cd.Disc) error
	Medium() cd.Medium
}

// changer returns the CD drive with that index, or nil. Discs change from version 7 on.
func (b *Board) changer(disk int) changer {
	if !b.cfg.PVPanic || disk < 0 || disk >= len(b.cfg.Disks) || !b.cfg.Disks[disk].CD {
		return nil
	}
	c, _ := b.d.drives[disk].requester.(changer)
	return c
}

// InsertCD replaces the disc of a drive: see cd.Device.Insert.
func (b *Board) InsertCD(disk int, disc cd.Disc) error {
	if c := b.changer(disk); c != nil {
		return c.Insert(disc)
	}
	return fmt.Errorf("there is no drive %d whose CD can be changed", disk)
}

// CD returns what InsertCD has last put into a drive, and whether requests for an earlier disc
// are still in flight.
func (b *Board) CD(disk int) (m cd.Medium, readsFormer bool) {
	c := b.changer(disk)
	if c == nil {
		return m, false
	}
	m = c.Medium()
	return m, slices.ContainsFunc(b.d.drives[disk].Pending(), func(r blk.Request) bool {
		id, _ := cd.Locate(r.Sector)
		return id != m.ID
	})
}
