package board

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

func TestOnlySATADisksBringTheController(t *testing.T) {
	for sata, want := range map[bool][2]uint32{false: {0x1042_1af4, 1<<32 - 1}, true: {1<<32 - 1, 0x2922_8086}} {
		b := sataBoard(t, Disk{Sectors: 64, SATA: sata})
		if got := [2]uint32{readConfig(b, DiskSlot(0), 0, 4), readConfig(b, SATASlot, 0, 4)}; got != want {
			t.Errorf("SATA %t: IDs %#x", sata, got)
		}
		if err := b.GrowDisk(0, 128); (err != nil) != sata {
			t.Errorf("SATA %t: growth: %v", sata, err)
		}
	}
}

func sataBoard(t *testing.T, disks ...Disk) *Board {
	m, err := mem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	b, err := New(Config{Disks: disks, CID: 3}, m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestSATAWriteOutlivesItsHost restores both forms of the state with a write to the last of 16 disks
// in flight, whose buffer the guest has changed since.
func TestSATAWriteOutlivesItsHost(t *testing.T) {
	const last, list, table, data = MaxDisks - 1, 0x1000, 0x2000, 0x3000
	disks := make([]Disk, MaxDisks)
	for i := range disks {
		disks[i] = Disk{Sectors: 64, SATA: i != 1, CD: i == 2}
	}
	for _, save := range []func(*Board) ([]byte, error){(*Board).State, func(b *Board) ([]byte, error) { return b.AppendBinaryState(nil) }} {
		b := sataBoard(t, disks...)
		ram, base := b.mem.Bytes(), uint64(readConfig(b, SATASlot, 0x24, 4))
		port := base + 0x100 + last*0x80
		copy(ram[list:], []byte{5, 0, 1, 0, 9: table >> 8})
		copy(ram[table:], []byte{0x27, 0x80, 0x35, 0, 9, 7: 0x40, 12: 1, 0x81: data >> 8})
		binary.LittleEndian.PutUint32(ram[table+0x8c:], 511)
		ram[data] = 'a'
		writeConfig(b, SATASlot, 4, 2, 6)
		for _, w := range [][2]uint64{{base + 4, 2}, {port, list}, {port + 0x14, 1}, {port + 0x18, 1}, {port + 0x38, 1}} {
			b.MMIOWrite(w[0], 4, w[1])
		}
		made := b.TakeEffects()
		ram[data] = 'b'
		state, err := save(b)
		other := sataBoard(t, disks...)
		if err := errors.Join(err, other.Restore(state)); err != nil {
			t.Fatal(err)
		}
		again := other.PendingDisk()
		if len(made) != 1 || len(again) != 1 || again[0].Disk != last || again[0].Request.Sector != 9 || again[0].Request.Data[0] != 'a' {
			t.Fatalf("requests %+v, and then %+v", made, again)
		}
		err = errors.Join(other.DiskDone(last, again[0].Request.ID, blk.StatusOK, nil), other.AnswerDisks(blk.All))
		if err != nil || other.MMIORead(port+0x38, 4) != 0 || other.d.pins != 1<<SATASlot || other.d.disks[last-1].Answering() != blk.All {
			t.Errorf("PxCI %#x, pins %#x, %v", other.MMIORead(port+0x38, 4), other.d.pins, err)
		}
	}
}
