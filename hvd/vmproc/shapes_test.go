package vmproc

import (
	"context"
	"reflect"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// TestShapes: a new guest gets them, and one of the first machine version stays without.
func TestShapes(t *testing.T) {
	disk, err := volume.NewDiskIO(volume.NewMemory(1000, 4096).Session("a"), volume.Extent{FirstLBA: 100, Blocks: 10})
	if err != nil {
		t.Fatal(err)
	}
	p, want := &Process{}, []blk.Shape{{Block: 4096}}
	p.disks = []*volume.DiskIO{disk}
	if got := p.shapes(t.Context()); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	g := &guest{}
	if g.made.Board.Disks = make([]board.Disk, 1); g.shapes() != nil || g.made.Version() != machine.Oldest {
		t.Errorf("a guest of version %d tells shapes %+v", g.made.Version(), g.shapes())
	}
	if g.made.Board.Disks[0].Shape = want[0]; !reflect.DeepEqual(g.shapes(), want) || g.made.Version() != machine.ShapedDisks {
		t.Errorf("a guest of version %d tells shapes %+v", g.made.Version(), g.shapes())
	}
}

// givesBack is a volume whose target says that it takes blocks back, and that these are zeros.
type givesBack struct{ volume.Blocks }

func (givesBack) Geometry() iscsi.Geometry                    { return iscsi.Geometry{Physical: 1, Granule: 16} }
func (givesBack) ThinZeroes() bool                            { return true }
func (givesBack) Unmap(context.Context, uint64, uint64) error { return nil }

// TestShapesOfTrial: a guest is offered discards where a trial has shown that the target keeps its word.
func TestShapesOfTrial(t *testing.T) {
	disk, err := volume.NewDiskIO(givesBack{volume.NewMemory(1000, 512).Session("a")}, volume.Extent{FirstLBA: 100, Blocks: 10})
	if err != nil {
		t.Fatal(err)
	}
	p := guarded(t, warden.Config{})
	p.disks = []*volume.DiskIO{disk}
	for _, passed := range []bool{true, false} {
		p.takesBack = func(context.Context) bool { return passed }
		if s := p.shapes(t.Context()); len(s) != 1 || s[0].Discard > 0 != passed {
			t.Errorf("passed %v: %+v", passed, s)
		}
	}
}
