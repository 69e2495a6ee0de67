package vmproc

import (
	"reflect"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestAdoptSizes(t *testing.T) {
	memory, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	g := liveRim(t, volume.NewMemory(64, volume.SectorSize).Session("a"), func([]byte) {}).g
	g.made.Board = board.Config{CID: 3, CPUs: 1, Disks: []board.Disk{{Sectors: 64}}}
	b, err := board.New(g.made.Board, memory)
	if err != nil {
		t.Fatal(err)
	}
	g.smp = &smp.Machine{Memory: memory, Board: b}
	if g.adoptSizes(wire.SeedBegin{Sectors: []uint64{32}}); g.bootSizes()[0] != 32 {
		t.Errorf("sizes %v", g.bootSizes())
	}
}

// TestNoTransferWithFirstRelease: 0.1.0 gets no guest and gives none, but a guest that has run
// since then arrives from 0.2.0.
func TestNoTransferWithFirstRelease(t *testing.T) {
	p := withAES(t)
	if _, err := (&guest{p: p}).send(t.Context(), &driver.Transfer{}); err == nil || p.news.trouble != tooOld {
		t.Errorf("to 0.1.0: %v; users see %q", err, p.news.trouble)
	}
	disk, err := volume.NewDiskIO(volume.NewMemory(1000, 512).Session("a"), volume.Extent{FirstLBA: 100, Blocks: 10})
	if err != nil {
		t.Fatal(err)
	}
	p.disks = []*volume.DiskIO{disk}
	b := wire.SeedBegin{Memory: 64 << 20, Host: good, Disks: p.places(-1, nil)}
	b.Host.Machine = machine.Oldest
	if line := p.unfit(b); line != tooOld {
		t.Errorf("from 0.1.0: %q", line)
	}
	if b.Sectors = []uint64{10}; p.unfit(b) != "" || !reflect.DeepEqual(hardwareOf(b), hardware{}) {
		t.Errorf("its guest from 0.2.0: %q, %+v", p.unfit(b), hardwareOf(b))
	}
}
