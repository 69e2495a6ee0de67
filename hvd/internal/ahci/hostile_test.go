package ahci

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// TestBadCommandsGetAnErrorAndNothingMore checks that there is no request, that only the receive area
// changes, and that the port works after a restart.
func TestBadCommandsGetAnErrorAndNothingMore(t *testing.T) {
	write, asIs := ata{op: 0x35, count: 8, bytes: 4096}, func(*rig) {}
	trim := ata{op: 0x06, features: 1, count: 1, bytes: 512}
	for name, c := range map[string]struct {
		ata
		spoil func(r *rig)
	}{
		"list outside memory":  {write, func(r *rig) { r.set(0x04, 1) }},
		"table outside memory": {write, func(r *rig) { le.PutUint64(r.header(0)[8:], 1<<64-128) }},
		"entries outside": {write, func(r *rig) {
			copy(r.bytes(memBytes-128, 128), r.table(0))
			le.PutUint64(r.header(0)[8:], memBytes-128)
		}},
		"data outside memory": {write, func(r *rig) { le.PutUint64(r.table(0)[0x90:], memBytes-8) }},
		"data that wraps":     {ata{op: 0xec, bytes: 512}, func(r *rig) { le.PutUint64(r.table(0)[0x90:], 1<<64-8) }},
		"short FIS":           {write, func(r *rig) { r.header(0)[0] = 4 }},
		"another kind of FIS": {write, func(r *rig) { r.table(0)[0] = 0x46 }},
		"too little data":     {ata{op: 0x35, count: 8, bytes: 4094}, asIs},
		"no data":             {ata{op: 0x25, count: 1}, asIs},
		"65,535 entries":      {write, func(r *rig) { clear(r.table(0)[0x80:]); le.PutUint16(r.header(0)[2:], 0xffff) }},
		"beyond the end":      {ata{op: 0x35, lba: plainDisk.Sectors - 7, count: 8, bytes: 4096}, asIs},
		"cylinders and heads": {ata{op: 0xca, count: 1, device: 0x40, bytes: 512}, asIs},
		"another slot's tag":  {fpdma(0x61, 1, 0, 1), asIs},
		"too many ranges":     {ata{op: 0x06, features: 1, count: 9, bytes: 9 * 512}, asIs},
		"a range beyond":      {trim, func(r *rig) { le.PutUint64(r.bytes(dataAt, 8), 1<<48); le.PutUint64(r.bytes(dataAt+8, 8), 1<<64-1) }},
		"read-only write":     {write, func(r *rig) { r.cfg.ReadOnly = true; r.move() }},
		"read-only trim":      {trim, func(r *rig) { r.cfg.ReadOnly = true; r.move() }},
		"a write to the CD":   {write, func(r *rig) { r.port = cdPort; r.prepare(0, write) }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, plainDisk)
			r.prepare(0, c.ata)
			c.spoil(r)
			before := bytes.Clone(r.m.Bytes())
			r.ring(0)
			r.failed(0)
			copy(before[fisAt:], r.bytes(fisAt, 0x300))
			r.expect(r.take())
			if !bytes.Equal(before, r.m.Bytes()) {
				t.Error("memory has changed")
			}
			r.set(0x04, 0)
			r.do(ata{op: 0xe5})
		})
	}
}

// script gives out a fuzzer's bytes, and then zeros.
type script []byte

func (s *script) next(size int) uint64 {
	var b [8]byte
	*s = (*s)[copy(b[:size], *s):]
	return le.Uint64(b[:])
}

// command is nearly always one that a drive knows, and often one that it can carry out.
func (s *script) command(slot int) ata {
	known := []uint8{0x60, 0x61, 0x60, 0x61, 0x25, 0x35, 0x3d, 0xc8, 0x30, 0x06, 0xea, 0xec, 0x2f, 0xef, 0xa0, 0xa0, 0xa0, uint8(s.next(1))}
	op, lba, count := known[s.next(1)%uint64(len(known))], s.next(2)>>(s.next(1)%16), uint16(s.next(2)>>(4+s.next(1)%12))
	a := ata{op: op, lba: lba, count: count, features: uint16(s.next(1) & 0x83), bytes: 4 << 20}
	if op&^1 == 0x60 {
		a.features, a.count = count, uint16(slot)<<3
	}
	a.packet = []byte{0x28, 4: uint8(lba >> 8), 5: uint8(lba), 8: uint8(count)}
	if s.next(1)&1 == 0 {
		a.packet = le.AppendUint64(nil, s.next(8))
	}
	return a
}

// play lets a script drive the controller, and returns how many requests came out. Each must be one
// that its disk takes, and each state must be one that can be restored.
func play(t testing.TB, s script) (requests int) {
	cfg := blk.Config{Sectors: 1 << 16, Shape: plainDisk.Shape, Native4K: s.next(1)%4 == 0, ReadOnly: s.next(1)%8 == 0}
	r := newRig(t, cfg)
	for range 200 {
		r.port = uint32(s.next(1) & 2)
		p, slot := r.ports[r.port], int(s.next(1)%32)
		switch action := s.next(1) % 16; action {
		case 0:
			r.c.WriteMem(uint32(s.next(2)%0x300), 1<<(s.next(1)%4), s.next(8))
			r.c.ReadMem(uint32(s.next(2)%MemSize), 8)
		case 1:
			r.c.ConfigWrite(int(s.next(1)), 1, uint32(s.next(1)))
		case 2:
			r.ports[diskPort].Answer(blk.Answers(s.next(1) % 4))
		case 3, 4, 5:
			r.restart()
		case 6, 7, 8:
			if pending := p.Pending(); len(pending) > 0 {
				r.complete(pending[slot%len(pending)], flag[uint8](s.next(1) < 16, blk.StatusIOError))
			}
		default:
			r.prepare(slot, s.command(slot))
			le.PutUint64(r.bytes(dataAt, 8), s.next(8)&0xffff_0000_0000_ffff)
			if parts := [][]byte{r.header(slot), r.table(slot)[:16], r.table(slot)[0x80:0xb0]}; action < 12 {
				part := parts[action-9]
				part[int(s.next(1))%len(part)] = uint8(s.next(1))
			}
			r.ring(slot)
		}
		for _, q := range r.take() {
			changes := q.Op == blk.OpWrite || q.Op == blk.OpDiscard
			if q.Sector+uint64(q.Len/512) > cfg.Sectors || q.Len%512 != 0 || load(q) > blk.MaxPiece || changes && cfg.ReadOnly {
				t.Fatalf("%v of %d bytes at sector %d", q.Op, q.Len, q.Sector)
			}
			requests++
		}
		r.check(r.c.Validate(), r.ports[diskPort].Validate(), r.ports[cdPort].Validate())
		if r.pin != r.c.pending().pin {
			t.Fatal("the pin doesn't follow the registers")
		}
	}
	return requests
}

func randomScript(seed uint8) script {
	s := make(script, 4000)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(s) // it never fails
	return s
}

func TestRandomGuests(t *testing.T) {
	requests := 0
	for seed := range uint8(40) {
		requests += play(t, randomScript(seed))
	}
	if requests < 200 {
		t.Errorf("only %d requests: the scripts don't get past the checks", requests)
	}
}

func FuzzHostileGuest(f *testing.F) {
	for seed := range uint8(4) {
		f.Add([]byte(randomScript(seed)))
	}
	f.Fuzz(func(t *testing.T, s []byte) { play(t, s) })
}
