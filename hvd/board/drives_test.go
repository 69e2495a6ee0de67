package board

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const capacityAt, generationAt = 0x2000, 0x15

func stateOf(t *testing.T, b *Board) []byte {
	t.Helper()
	state, err := b.State()
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func TestDiskGrows(t *testing.T) {
	b, m := newBoard(t)
	enableAPIC(b)
	writeConfig(b, slotDisk, 0x42, 2, 0x8000)
	f, ring := slotFunction(b, slotDisk), virtiotest.NewRing(t, m, 0x10000, 256)
	virtiotest.Start(t, f, virtio.FeatureVersion1, 0x50, ring)
	for i, v := range []uint64{0xfee00000, 0, 0x50, 0} { // MSI-X entry 0, for the configuration
		f.WriteMem(uint32(0x1800+4*i), 4, v)
	}
	f.WriteMem(0x10, 2, 0)
	reads := func(sector uint64) bool {
		if err := m.PutUint64(0x20008, sector); err != nil {
			t.Fatal(err)
		}
		ring.Add([]virtio.Segment{{Addr: 0x20000, Len: 16}}, []virtio.Segment{{Addr: 0x21000, Len: blk.SectorSize + 1}})
		f.WriteMem(0x3000, 2, 0)
		return len(b.TakeEffects()) == 1
	}
	const size = 1 << 33
	if reads(2048) || b.DisksGrew() {
		t.Error("the disk is larger than it was made")
	}
	for b.Pending() {
		b.Ack()
		b.MMIOWrite(0xfee000b0, 4, 0)
	}
	for _, sectors := range []uint64{2048, size, size, 100} {
		if err := b.GrowDisk(0, sectors); err != nil {
			t.Fatal(err)
		}
	}
	if !b.Pending() || b.Ack() != 0x50 || f.ReadMem(generationAt, 1) != 1 || f.ReadMem(capacityAt, 8) != size {
		t.Errorf("generation %d, capacity %d, or no interrupt", f.ReadMem(generationAt, 1), f.ReadMem(capacityAt, 8))
	}
	if !reads(size-1) || reads(size) || !b.DisksGrew() || b.Disks()[0].Sectors != size {
		t.Error("the disk doesn't end at its new size")
	}
	if b.GrowDisk(2, size) == nil || b.GrowDisk(-1, size) == nil || b.GrowDisk(0, 1<<56) == nil {
		t.Error("an impossible growth was taken")
	}
}

// A secondary makes its machine from what it has read of the volume, earlier or later.
func TestSecondaryTakesThePrimarysSizes(t *testing.T) {
	primary, m := newBoard(t)
	if err := primary.GrowDisk(0, 4096); err != nil {
		t.Fatal(err)
	}
	state := stateOf(t, primary)
	for _, made := range []uint64{1, 4096, 1 << 30} {
		cfg := testConfig
		cfg.Disks = []Disk{{Sectors: made}, {Sectors: made, ReadOnly: true}}
		b, err := New(cfg, m)
		if err != nil {
			t.Fatal(err)
		}
		b.SetBootSizes([]uint64{2048, 64})
		if err := b.Restore(state); err != nil {
			t.Fatal(err)
		}
		grown, other := slotFunction(b, slotDisk).ReadMem(capacityAt, 8), slotFunction(b, slotDisk+1).ReadMem(capacityAt, 8)
		if grown != 4096 || other != 64 || !bytes.Equal(stateOf(t, b), state) {
			t.Errorf("made with %d sectors, its disks have %d and %d", made, grown, other)
		}
	}
}
