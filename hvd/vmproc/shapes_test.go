package vmproc

import (
	"context"
	"reflect"
	"testing"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
)

// TestShapes: a guest gets the newest machine that both hosts run.
func TestShapes(t *testing.T) {
	disk, err := volume.NewDiskIO(volume.NewMemory(1000, 4096).Session("a"), volume.Extent{FirstLBA: 100, Blocks: 10})
	if err != nil {
		t.Fatal(err)
	}
	peer := hostcfg.Peer{Name: "b", Key: "its key"}
	shaped := []blk.Shape{{Block: 4096}}
	for _, c := range []struct {
		name string
		peer *hostcfg.Peer
		can  *hostcfg.Abilities // what the partner told; nil: nothing
		want []blk.Shape
	}{
		{"no partner", nil, nil, shaped},
		{"a partner that is silent", &peer, nil, nil},
		{"one of the first release", &peer, &hostcfg.Abilities{}, nil},
		{"one that runs the first machine", &peer, &hostcfg.Abilities{Names: true, Machine: machine.Oldest}, nil},
		{"one of this release", &peer, &hostcfg.Abilities{Machine: machine.Version}, shaped},
	} {
		p := guarded(t, warden.Config{Host: &hostcfg.Config{Name: "a", Peer: c.peer}})
		p.disks = []*volume.DiskIO{disk}
		if c.can != nil {
			if err := hostcfg.StorePartner(wardenOf(p).HostConfig, peer, *c.can); err != nil {
				t.Fatal(err)
			}
		}
		got := p.shapes(t.Context())
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
		// What a copy of the guest is made of, there.
		g := &guest{}
		g.made.Board.Disks = make([]board.Disk, 1)
		version := machine.Oldest
		if len(got) > 0 {
			g.made.Board.Disks[0].Shape, version = got[0], machine.ShapedDisks
		}
		if !reflect.DeepEqual(g.shapes(), c.want) || g.made.Version() != version {
			t.Errorf("%s: a guest of version %d tells shapes %+v", c.name, g.made.Version(), g.shapes())
		}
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
