package vmproc

import (
	"errors"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/volume"
)

func TestOlderSecondaryGetsNoResize(t *testing.T) {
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
	g.Engine = vm.NewCheckpointing(g.smp, g.rim, vm.Config{})

	if g.adoptSizes(wire.SeedBegin{Sectors: []uint64{32}}); g.fixed.Load() || g.bootSizes()[0] != 32 {
		t.Errorf("from a primary of this release: sizes %v, fixed: %t", g.bootSizes(), g.fixed.Load())
	}
	g.adoptSizes(wire.SeedBegin{})
	// This loop runs what Inside queues, and needs no processors. As in a secondary, it
	// starts when the sizes are adopted.
	go func() { _ = g.Engine.Replay(g.ctx, event.Base{}, func(uint64, uint64) {}) }()
	if g.tellSize(0, 128) {
		t.Error("an older primary, which follows after a switchover, would get a resize")
	}
	if err := errors.Join(g.settleSizes(t.Context(), true), g.settleSizes(t.Context(), false)); err != nil || g.tellSize(0, 128) {
		t.Errorf("an older secondary would get a resize: %v", err)
	}
	if err := g.Inside(t.Context(), func() error { return b.GrowDisk(0, 128) }); err != nil {
		t.Fatal(err)
	}
	if err := g.settleSizes(t.Context(), false); !errors.Is(err, errGrown) || g.p.news.first(errGrown.Error()) {
		t.Errorf("an older secondary would get a disk that has grown, or nobody is told: %v", err)
	}
	if err := g.settleSizes(t.Context(), true); err != nil || g.fixed.Load() {
		t.Errorf("after the partner's update: %v", err)
	}
}
