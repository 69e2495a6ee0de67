package ahci

import (
	"testing"

	"github.com/duet-ft/duet/hvd/virtio/cd"
)

func TestCDChangesDuringARead(t *testing.T) {
	r := newRig(t, plainDisk)
	r.port = cdPort
	fails := func(key, code uint8) {
		t.Helper()
		bits := r.failed(0)
		r.serve()
		r.do(ata{op: 0xa0, packet: []byte{0x03, 4: 18}, bytes: 18})
		if sense := r.bytes(dataAt, 18); bits != key<<4 || sense[2] != key || sense[12] != code {
			t.Errorf("error %#x and sense %x, want %d and %#x", bits, sense, key, code)
		}
	}
	read := ata{op: 0xa0, packet: []byte{0x28, 4: 0x10, 8: 1}, bytes: 2048} // beyond the drive's own disc
	r.check(r.ports[cdPort].Insert(cd.Disc{ID: 1, Blocks: 5000}))
	r.issue(0, read)
	r.move()
	r.check(r.ports[cdPort].Insert(cd.Disc{ID: 2, Blocks: 6000}))
	r.move()
	fails(6, 0x28)
	r.issue(0, read)
	fails(6, 0x28)
	if id, on := cd.Locate(r.do(read)[0].Sector); id != 2 || on != 4*0x1000 {
		t.Errorf("it reads sector %d of disc %d", on, id)
	}
	r.issue(0, read)
	r.check(r.ports[cdPort].Insert(cd.Disc{}))
	fails(2, 0x3a)
	r.issue(0, read)
	fails(2, 0x3a)
}
