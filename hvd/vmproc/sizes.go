package vmproc

import (
	"context"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

// resizeLimit bounds the wait for the guest's loop.
const resizeLimit = 5 * time.Second

// tellSize tells a live guest a disk's new size, and reports whether the guest now sees at least
// that much. It may be called again at any time.
func (g *guest) tellSize(disk int, sectors uint64) (ok bool) {
	if !g.rim.live.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(g.ctx, resizeLimit)
	defer cancel()
	ok, _ = g.Resize(ctx, disk, sectors)
	return ok
}

// bootSizes are the disks' sizes in the machine's configuration, for wire.SeedBegin.
func (g *guest) bootSizes() (sectors []uint64) {
	for _, d := range g.made.Board.Disks {
		sectors = append(sectors, d.Sectors)
	}
	return sectors
}

// adoptSizes gives a machine whose state is about to arrive the sizes of the primary's, whatever
// the volume says by now.
func (g *guest) adoptSizes(b wire.SeedBegin) {
	g.board().SetBootSizes(b.Sectors)
	for i := range min(len(b.Sectors), len(g.made.Board.Disks)) {
		g.made.Board.Disks[i].Sectors = b.Sectors[i]
	}
}
