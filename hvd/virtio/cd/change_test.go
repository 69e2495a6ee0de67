package cd

import (
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
)

const firstBlock = "28 00 00000000 00 0001"

func TestEmptyDriveGetsADisc(t *testing.T) {
	g := newDriver(t, 1, 4*mib)
	g.must(g.d.Insert(Disc{}))
	g.fails(ready, 0, senseEmpty)
	g.fails("25", 8, senseEmpty)
	g.gives(eject, 0, "")
	g.gives(load, 0, "")
	g.gives(pollEvents, 8, "0006 04 10 00 00 0000")

	g.must(g.d.Insert(Disc{ID: 7, Blocks: dvdBlocks}))
	g.manage(resetUnit, 0) // which doesn't hide the change
	g.gives(pollEvents, 8, "0006 04 10 02 02 0000")
	g.fails(firstBlock, BlockSize, senseNewDisc)
	g.gives("25", 8, "001e847f 00000800")
	g.gives("46 00 0000 000000 0008", 8, "00000040 0000 0010")
	g.reads(firstBlock, 7<<discShift/sectorsPerBlock, 1)

	g.gives("1e 000000 01", 0, "")
	g.fails(eject, 0, senseLocked)
	g.must(g.d.Insert(Disc{}))
	g.gives(pollEvents, 8, "0006 04 10 03 00 0000")
	g.fails(firstBlock, BlockSize, senseEmpty)
	for _, d := range []Disc{{ID: 1}, {Blocks: 1}, {MaxDiscID + 1, 1}} {
		if g.d.Insert(d) == nil {
			t.Errorf("it takes %+v", d)
		}
	}
}

// The read is half done when the disc changes, and the guest then moves to another host.
func TestReadNeverSpansTwoDiscs(t *testing.T) {
	g := newDriver(t, 1, 24*mib)
	g.must(g.d.Insert(Disc{ID: 1, Blocks: cdBlocks}))
	g.gives(ready, 0, "") // the first disc is no news
	const blocks = 10_000
	g.send(0, read10(0, blocks), virtio.Segment{Addr: dataAt, Len: blocks * BlockSize})
	g.must(g.d.Insert(Disc{ID: 2, Blocks: 5}))
	if used, r := g.rings[requestQueue].Used(), g.result(0); len(used) != 1 || r.sense != senseNewDisc {
		t.Fatalf("the read: %v, %+v", used, r)
	}
	g.d = g.restored()
	g.must(g.d.Validate())
	for _, r := range g.d.Pending() {
		if id, _ := Locate(r.Sector); id != 1 {
			t.Errorf("request %d is for disc %d", r.ID, id)
		}
	}
	made := g.d.NextID
	if g.serve(); g.d.NextID != made || g.m.Bytes()[dataAt+7] != 0 {
		t.Error("the read goes on, or its data arrives")
	}
	g.fails(firstBlock, BlockSize, senseNewDisc)
	g.reads(firstBlock, 2<<discShift/sectorsPerBlock, 1)
	g.fails("28 00 00000005 00 0001", BlockSize, senseBadBlock)
}
