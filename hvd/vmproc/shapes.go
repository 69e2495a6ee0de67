package vmproc

import (
	"context"

	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// A guest is told how its disks want to be used when it starts. It goes by that as long as it runs, on whichever host, so a state transfer
// and a recording have it.

// shapes are what a guest is told that starts now.
func (p *Process) shapes(ctx context.Context) (out []blk.Shape) {
	takesBack := p.takesBack != nil && p.takesBack(ctx)
	for _, d := range p.disks {
		s := blk.Shape(d.Shape())
		if !takesBack {
			s.Discard = 0
		}
		out = append(out, s)
	}
	return out
}

// shapes are what this guest was told.
func (g *guest) shapes() (out []blk.Shape) {
	if g.made.Version() < machine.ShapedDisks {
		return nil
	}
	for _, d := range g.made.Board.Disks {
		out = append(out, d.Shape)
	}
	return out
}
