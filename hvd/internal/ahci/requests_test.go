package ahci

import (
	"bytes"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

func TestQueuedCommandsRunTogether(t *testing.T) {
	r := newRig(t, plainDisk)
	for slot := range 31 {
		r.issue(slot, fpdma(0x60, slot, uint64(slot), 1))
	}
	r.issue(31, ata{op: 0xea})
	made := r.take()
	if len(made) != 31 || r.get(0x38) != 1<<31 {
		t.Fatalf("%d requests, PxCI %#x", len(made), r.get(0x38))
	}
	r.complete(made[9], blk.StatusOK)
	if fis := r.received(0x58); r.get(0x34) != 1<<31-1-1<<9 || r.get(0x10) != 8 || fis[0] != 0xa1 || le.Uint32(fis[4:]) != 1<<9 || len(r.out) > 0 {
		t.Errorf("PxSACT %#x, PxIS %#x, FIS %x, requests %v", r.get(0x34), r.get(0x10), fis, r.out)
	}
	r.expect(r.serve(), flush)
}

func TestLogNamesTheQueuedCommandThatFailed(t *testing.T) {
	for op, want := range map[uint8]uint8{0x60: 0x40, 0x61: 0x04} {
		r := newRig(t, plainDisk)
		r.issue(1, fpdma(0x60, 1, 100, 1))
		r.issue(7, fpdma(op, 7, 0x010203, 1))
		r.complete(r.take()[1], blk.StatusIOError)
		r.serve()
		if r.get(0x34) != 1<<1|1<<7 || r.failed(7) != want {
			t.Errorf("PxSACT %#x", r.get(0x34))
		}
		r.do(ata{op: 0x2f, lba: 0x10, count: 1, bytes: 512})
		if log := r.bytes(dataAt, 7); !bytes.Equal(log, []byte{7, 0, 0x51, want, 3, 2, 1}) {
			t.Errorf("log %x", log)
		}
	}
}

// TestFUA checks that the guest hears of a forced write no sooner than of a flush behind it.
func TestFUA(t *testing.T) {
	write := step{blk.OpWrite, 0, 512}
	for answers, waits := range map[blk.Answers][]step{blk.Done: {write, flush}, blk.Changes: {flush}, blk.All: nil} {
		r := newRig(t, plainDisk)
		r.ports[diskPort].Answer(answers)
		r.issue(0, ata{op: 0x3d, count: 1, bytes: 512})
		for _, want := range waits {
			pending := r.ports[diskPort].Pending()
			r.expect(pending, want)
			if r.busy() == 0 {
				t.Fatalf("answers %d: it is done before its %v", answers, want.op)
			}
			r.complete(pending[0], blk.StatusOK)
		}
		made := r.take()
		if r.expect(made, write, flush); r.busy() != 0 || made[0].Told != (answers != blk.Done) || made[1].Told != (answers == blk.All) {
			t.Errorf("answers %d: slots %#x, requests %+v", answers, r.busy(), made)
		}
	}
}

func TestDiskWaitsForTheHost(t *testing.T) {
	r := newRig(t, plainDisk)
	r.ports[diskPort].Answer(blk.Nothing)
	r.identify(0xec)
	for slot := range 5 {
		r.issue(slot, fpdma(0x61, slot, 0, 8<<11))
	}
	r.expect(r.serve())
	r.ports[diskPort].Answer(blk.All)
	if made := r.serve(); len(made) != blk.MaxBytes/blk.MaxPiece || r.ports[diskPort].Answering() != blk.Nothing || r.busy() != 1<<4 {
		t.Errorf("%d requests in one call, slots %#x", len(made), r.busy())
	}
	r.set(0x10, ^uint32(0))
	if r.ports[diskPort].Answer(blk.All); r.busy() != 0 || !r.pin {
		t.Errorf("slots %#x, pin %t", r.busy(), r.pin)
	}
}

func TestLongTransfers(t *testing.T) {
	cfg := plainDisk
	cfg.Native4K = true
	r := newRig(t, cfg)
	const n = 12 << 20
	r.issue(0, ata{op: 0x25, lba: 1, count: n / 4096, bytes: n})
	if len(r.out) != maxPieces {
		t.Errorf("%d pieces at once", len(r.out))
	}
	r.serve()
	if r.busy() != 0 || !bytes.Equal(r.bytes(dataAt, n), content(8, n)) {
		t.Error("other data was read")
	}
	r.ports[diskPort].Answer(blk.All)
	for _, q := range r.do(ata{op: 0x35, lba: 1, count: n / 4096, bytes: n}) {
		if q.Len > blk.MaxPiece || !bytes.Equal(q.Data, content(q.Sector, q.Len)) {
			t.Errorf("other data was written at %d", q.Sector)
		}
	}
	r.expect(r.do(ata{op: 0xc8, bytes: 1 << 20}), step{blk.OpRead, 0, 1 << 20}) // a count of 0 is 256
}

func TestTrim(t *testing.T) {
	r := newRig(t, plainDisk)
	for i := range uint64(40) {
		le.PutUint64(r.bytes(dataAt+8*i, 8), 0xffff<<48|(8+i*0xffff))
	}
	le.PutUint64(r.bytes(dataAt+504, 8), 16<<48|1<<32)
	const gib = 1 << 21
	r.expect(r.do(ata{op: 0x06, features: 1, count: 1, bytes: 512}),
		step{blk.OpDiscard, 8, (gib - 8) * 512}, step{blk.OpDiscard, gib, (40*0xffff + 8 - gib) * 512}, step{blk.OpDiscard, 1 << 32, 16 * 512})
}

// TestWriteWaitsForAnAbandonedOne has a driver time out and write again, while the volume may still
// carry out the first write.
func TestWriteWaitsForAnAbandonedOne(t *testing.T) {
	r := newRig(t, plainDisk)
	write := ata{op: 0x35, count: 1, bytes: 512}
	r.issue(0, write)
	first := r.take()[0]
	r.restart()
	r.issue(0, write)
	r.expect(r.take())
	r.complete(first, blk.StatusOK)
	if r.expect(r.take(), step{blk.OpWrite, 0, 512}); r.busy() == 0 {
		t.Error("the old write has ended the new one")
	}
}

func TestNoAccessWithoutBusMaster(t *testing.T) {
	r := newRig(t, plainDisk)
	r.issue(0, ata{op: 0x25, count: 1, bytes: 512})
	r.c.ConfigWrite(0x04, 2, 0x02)
	r.issue(1, ata{op: 0xec, bytes: 512})
	before := bytes.Clone(r.m.Bytes())
	r.serve()
	if !bytes.Equal(before, r.m.Bytes()) {
		t.Error("memory has changed")
	}
}

func TestSoftwareReset(t *testing.T) {
	r := newRig(t, plainDisk)
	r.port = cdPort
	for _, c := range []struct{ control, status uint8 }{{4, 0x80}, {0, 0x50}} {
		r.prepare(0, ata{})
		r.table(0)[1], r.table(0)[15] = 0, c.control
		if r.ring(0); r.busy() != 0 || uint8(r.get(0x20)) != c.status {
			t.Errorf("control %d: slots %#x, PxTFD %#x", c.control, r.busy(), r.get(0x20))
		}
	}
	if fis := r.received(0x40); fis[5] != 0x14 || fis[6] != 0xeb {
		t.Errorf("signature %x", fis)
	}
}

func TestImpossibleStatesAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(p *Port){
		"slot":            func(p *Port) { p.Current = 32 },
		"register":        func(p *Port) { p.CLB++ },
		"no command":      func(p *Port) { p.Commands = nil },
		"sector":          func(p *Port) { p.Commands[0].Sector = plainDisk.Sectors - 1 },
		"memory":          func(p *Port) { p.Commands[0].Rest[0].Addr = memBytes },
		"trim":            func(p *Port) { p.Commands[0].Trims = []span{{1, 1 << 63}} },
		"order":           func(p *Port) { p.InFlight[1].ID = 0 },
		"length":          func(p *Port) { p.InFlight[0].Len -= 512 },
		"request's place": func(p *Port) { p.InFlight[0].Sector = 1<<64 - 1 },
	} {
		r := newRig(t, plainDisk)
		r.issue(0, ata{op: 0x25, count: 10 << 11, bytes: 10 << 20})
		if spoil(r.ports[diskPort]); r.ports[diskPort].Validate() == nil {
			t.Errorf("%s is taken", name)
		}
	}
}
