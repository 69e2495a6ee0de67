package vmproc

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/machine"
)

// A guest of any machine version can be told that a disk has grown, but only while both hosts know
// that input. From then on a host of an older release can't protect it until it is restarted.

// resizeLimit bounds the wait for the guest's loop.
const resizeLimit = 5 * time.Second

var errGrown = errors.New("the other host can't protect the VM: a disk has grown while the guest ran, " +
	"which its release doesn't support; update both hosts to one release, or stop and start the VM")

// tellSize tells a live guest a disk's new size, and reports whether the guest now sees at least
// that much. It may be called again at any time.
func (g *guest) tellSize(disk int, sectors uint64) (ok bool) {
	if !g.rim.live.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(g.ctx, resizeLimit)
	defer cancel()
	// The partner's abilities count while it is away, too: it has to protect the guest later.
	partnerCan := g.p.outside().Partner.Machine >= machine.WireSpeed
	ok, _ = g.Resize(ctx, disk, sectors, func() bool { return partnerCan && !g.fixed.Load() })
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
	g.fixed.Store(len(b.Sectors) == 0)
	g.board().SetBootSizes(b.Sectors)
	for i := range min(len(b.Sectors), len(g.made.Board.Disks)) {
		g.made.Board.Disks[i].Sectors = b.Sectors[i]
	}
}

// settleSizes runs before a state transfer. It keeps the disks' sizes fixed for a secondary that
// can't follow their growth, or fails if it is too late for that.
func (g *guest) settleSizes(ctx context.Context, resizes bool) error {
	err := g.Inside(ctx, func() error {
		if g.fixed.Store(!resizes); !resizes && g.board().DisksGrew() {
			return errGrown
		}
		return nil
	})
	if errors.Is(err, errGrown) && g.p.news.first(err.Error()) {
		g.p.trouble(err)
	}
	return err
}
