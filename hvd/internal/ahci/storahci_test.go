package ahci

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// These tests list what Microsoft's storahci uses, by its source among the Windows driver samples
// (storage/miniports/storahci). Windows itself has never run on this controller.

// TestStorahciRegisters has each register that it reads or writes: the value in a started port, and
// after a write of all ones to a stopped one.
func TestStorahciRegisters(t *testing.T) {
	for _, c := range []struct {
		name            string
		off             uint32
		started, filled uint64
	}{
		{"CAP", 0x00, 0xc134_9f02, 0xc134_9f02}, // no SALP, PSC, SSC, SMPS or SXS, so it manages no power
		{"GHC", 0x04, 0x8000_0002, 0x8000_0000}, // HR clears itself and IE, and MRSM is 0
		{"IS", 0x08, 0, 0},
		{"PI", 0x0c, 0b101, 0b101},
		{"VS", 0x10, 0x10300, 0x10300},
		{"CAP2", 0x24, 0, 0},
		{"PxCLB", 0x100, listAt, 0xffff_fc00},
		{"PxCLBU", 0x104, 0, 0xffff_ffff},
		{"PxFB", 0x108, fisAt, 0xffff_ff00},
		{"PxFBU", 0x10c, 0, 0xffff_ffff},
		{"PxIS", 0x110, 0, 0},
		{"PxIE", 0x114, 0x7dc0_007f, 0x7dc0_007f},
		{"PxCMD", 0x118, 0xc017, 0x0300_c017}, // CLO and ICC clear themselves; no ALPE, ASP, APSTE, CPD or MPSP
		{"PxTFD", 0x120, 0x150, 0x150},
		{"PxSIG", 0x124, 0x101, 0x101},
		{"PxSIG of the CD", 0x224, 0xeb14_0101, 0xeb14_0101},
		{"PxSSTS", 0x128, 0x133, 0x133},
		{"PxSCTL", 0x12c, 0, 0xfff},
		{"PxSERR", 0x130, 0, 0},
		{"PxSACT", 0x134, 0, 0},
		{"PxCI", 0x138, 0, 0},
		{"PxSNTF", 0x13c, 0, 0},
		{"a port that isn't there", 0x1a8, 0, 0},
	} {
		r := newRig(t, plainDisk)
		started := r.c.ReadMem(c.off, 4)
		r.set(0x18, 0)
		r.c.WriteMem(c.off, 4, 0xffff_ffff)
		if filled := r.c.ReadMem(c.off, 4); started != c.started || filled != c.filled {
			t.Errorf("%s is %#x and %#x, want %#x and %#x", c.name, started, filled, c.started, c.filled)
		}
	}
}

// TestStorahciResets follows P_NotRunning, AhciCOMRESET and AhciAdapterReset, with a read in flight.
func TestStorahciResets(t *testing.T) {
	r := newRig(t, plainDisk)
	r.issue(3, fpdma(0x60, 3, 8, 8))
	r.set(0x18, r.get(0x18)&^1)
	if r.get(0x18) != 0x4016 || r.busy() != 0 {
		t.Errorf("stopped: PxCMD %#x, slots %#x", r.get(0x18), r.busy())
	}
	if r.set(0x2c, 0x301); r.get(0x28) != 0 || r.get(0x20)&0x80 == 0 {
		t.Errorf("during COMRESET: PxSSTS %#x, PxTFD %#x", r.get(0x28), r.get(0x20))
	}
	if r.set(0x18, 0x18); r.get(0x20)&0x80 != 0 || r.get(0x18)&8 != 0 {
		t.Errorf("after CLO: PxTFD %#x, PxCMD %#x", r.get(0x20), r.get(0x18))
	}
	r.set(0x2c, 0x300)
	if fis := r.received(0x40); r.get(0x28) != 0x133 || r.get(0x20) != 0x150 || fis[0] != 0x34 || fis[4] != 1 || fis[12] != 1 {
		t.Errorf("after COMRESET: PxSSTS %#x, PxTFD %#x, FIS %x", r.get(0x28), r.get(0x20), fis)
	}
	r.set(0x18, 0x11)
	if r.serve(); r.get(0x10) != 0 || r.bytes(dataAt, 1)[0] != 0 {
		t.Error("a read has ended after the reset")
	}
	r.identify(0xec)
	if r.c.WriteMem(0x04, 4, 1); r.get(0x18) != 6 || r.get(0x10)|r.get(0x14) != 0 || r.get(0) != listAt || r.pin {
		t.Errorf("after GHC.HR: PxCMD %#x, PxIS %#x, PxCLB %#x, pin %t", r.get(0x18), r.get(0x10), r.get(0), r.pin)
	}
}

// TestStorahciInterrupts follows AhciHwInterrupt, which serves one port each time.
func TestStorahciInterrupts(t *testing.T) {
	for _, msi := range []bool{false, true} {
		r := newRig(t, plainDisk)
		r.c.ConfigWrite(int(r.c.ConfigRead(0x34, 1))+2, 2, flag[uint32](msi, 1))
		for _, r.port = range []uint32{diskPort, cdPort} {
			r.issue(0, ata{op: 0xe5})
		}
		for _, r.port = range []uint32{diskPort, cdPort} {
			if r.c.ReadMem(0x08, 4)>>r.port&1 == 0 || r.pin == msi || (r.messages > 0) != msi {
				t.Fatalf("MSI %t, port %d: IS %#x, pin %t, %d messages", msi, r.port, r.c.ReadMem(0x08, 4), r.pin, r.messages)
			}
			r.messages = 0
			r.set(0x10, r.get(0x10))
			r.c.WriteMem(0x08, 4, 1<<r.port)
		}
		if r.pin || r.messages > 0 {
			t.Errorf("MSI %t: an interrupt is left", msi)
		}
	}
}

// TestStorahciTransfers has its reads and writes. It takes PRDBC for the length of the data.
func TestStorahciTransfers(t *testing.T) {
	const near, far = 0x123456, 1<<32 + 0x123456
	read, write := func(at uint64) step { return step{blk.OpRead, at, 1024} }, func(at uint64) step { return step{blk.OpWrite, at, 1024} }
	for name, c := range map[string]struct {
		ata
		want []step
	}{
		"READ SECTORS":           {ata{op: 0x20, lba: near, device: 1}, []step{read(1<<24 + near)}},
		"READ SECTORS EXT":       {ata{op: 0x24, lba: far}, []step{read(far)}},
		"READ MULTIPLE":          {ata{op: 0xc4, lba: far}, []step{read(near)}},
		"READ MULTIPLE EXT":      {ata{op: 0x29, lba: far}, []step{read(far)}},
		"READ DMA":               {ata{op: 0xc8, lba: near}, []step{read(near)}},
		"READ DMA EXT":           {ata{op: 0x25, lba: far}, []step{read(far)}},
		"READ FPDMA QUEUED":      {fpdma(0x60, 0, far, 2), []step{read(far)}},
		"WRITE SECTORS":          {ata{op: 0x30, lba: near}, []step{write(near)}},
		"WRITE SECTORS EXT":      {ata{op: 0x34, lba: far}, []step{write(far)}},
		"WRITE MULTIPLE":         {ata{op: 0xc5, lba: near}, []step{write(near)}},
		"WRITE MULTIPLE EXT":     {ata{op: 0x39, lba: far}, []step{write(far)}},
		"WRITE MULTIPLE FUA EXT": {ata{op: 0xce, lba: far}, []step{write(far), flush}},
		"WRITE DMA":              {ata{op: 0xca, lba: near}, []step{write(near)}},
		"WRITE DMA EXT":          {ata{op: 0x35, lba: far}, []step{write(far)}},
		"WRITE DMA FUA EXT":      {ata{op: 0x3d, lba: far}, []step{write(far), flush}},
		"WRITE FPDMA QUEUED":     {fpdma(0x61, 0, far, 2), []step{write(far)}},
		"the same with FUA":      {ata{op: 0x61, features: 2, lba: far, device: 0x80}, []step{write(far), flush}},
	} {
		t.Run(name, func(t *testing.T) {
			r, isQueued := newRig(t, plainDisk), c.op&^1 == 0x60
			if c.bytes = 1024; !isQueued {
				c.count = 2
			}
			copy(r.bytes(dataAt, 1024), content(7, 1024))
			made := r.do(c.ata)
			r.expect(made, c.want...)
			want := made[0].Data
			if made[0].Op == blk.OpRead {
				want = content(made[0].Sector, 1024)
			}
			if count := le.Uint32(r.header(0)[4:]); !bytes.Equal(r.bytes(dataAt, 1024), want) || !isQueued && count != 1024 {
				t.Errorf("other data, or a count of %d", count)
			}
		})
	}
}

// TestStorahciOtherCommands has the rest. It sends those that are refused only to a drive whose
// identity offers them, or for a program that passes them through.
func TestStorahciOtherCommands(t *testing.T) {
	feature := func(f, count uint16) ata { return ata{op: 0xef, features: f, count: count} }
	r := newRig(t, plainDisk)
	for _, a := range []ata{
		{op: 0x40, count: 1}, {op: 0x42, count: 1}, // READ VERIFY
		{op: 0xf5},                       // SECURITY FREEZE LOCK
		{op: 0x2f, count: 1, bytes: 512}, // READ LOG EXT
		feature(0x03, 0x44), feature(0x66, 0), feature(0x02, 0),
	} {
		r.expect(r.do(a))
	}
	if directory := r.bytes(dataAt, 512); !bytes.Equal(directory, []byte{0: 1, 0x20: 1, 511: 0}) {
		t.Errorf("it would ask for further logs: %x", directory)
	}
	for _, a := range []ata{{op: 0xe7}, {op: 0xea}, {op: 0xe0}, feature(0x82, 0)} { // FLUSH CACHE, STANDBY IMMEDIATE, cache off
		r.expect(r.do(a), flush)
	}
	r.expect(r.do(ata{op: 0x35, count: 1, bytes: 512}), step{blk.OpWrite, 0, 512}, flush)

	id := r.identify(0xec)
	for _, c := range []struct {
		name      string
		word, bit int // that would offer it
		commands  []ata
	}{
		{"SMART", 82, 0, []ata{{op: 0xb0, features: 0xd0}}},
		{"removable media", 82, 2, []ata{{op: 0xde}, {op: 0xdf}, {op: 0xda}, {op: 0xed}}},
		{"DOWNLOAD MICROCODE", 83, 0, []ata{{op: 0x92}, {op: 0x93}}},
		{"legacy queueing", 83, 1, []ata{{op: 0x26}, {op: 0xcc}, {op: 0x36}, {op: 0x3e}}},
		{"power-up in standby", 83, 5, []ata{feature(0x06, 0), feature(0x07, 0), feature(0x86, 0)}},
		{"trusted computing", 48, 0, []ata{{op: 0x5b}, {op: 0x5d}, {op: 0x5f}}},
		{"NCQ NON-DATA", 77, 5, []ata{{op: 0x63}}},
		{"SEND and RECEIVE FPDMA QUEUED", 77, 6, []ata{{op: 0x64}, {op: 0x65}}},
		{"SATA's power features", 78, 3, []ata{feature(0x10, 3), feature(0x90, 3)}},
		{"what the log of capabilities offers", 119, 3, []ata{{op: 0x2f, lba: 0x30, count: 1, bytes: 512}, {op: 0x77}, {op: 0x12}, {op: 0x7c}}},
		{"the CD's commands", 0, 15, []ata{{op: 0xa1, bytes: 512}, {op: 0xa0}}},
	} {
		if id[c.word]>>c.bit&1 != 0 {
			t.Errorf("the identity offers %s", c.name)
		}
		for _, a := range c.commands {
			if r.issue(0, a); r.failed(0) != 0x04 || len(r.take()) > 0 {
				t.Errorf("%s: %#x isn't just aborted", c.name, a.op)
			}
		}
	}
}

func text(words []uint16) (s string) {
	for _, w := range words {
		s += fmt.Sprintf("%c%c", w>>8, w&0xff)
	}
	return s
}

// TestStorahciIdentity has the words of IDENTIFY DEVICE by which it decides what to send.
func TestStorahciIdentity(t *testing.T) {
	for _, c := range []struct {
		cfg  blk.Config
		want map[int]uint16
	}{
		{plainDisk, map[int]uint16{
			0: 0x40, 49: 0xb00, 60: 0xffff, 61: 0xfff, 75: 31, 76: 0x10e, 82: 0x28, 83: 0x7400, 84: 0x4060, 85: 0x28, 86: 0x3400, 87: 0x4060,
			100: 0, 102: 2, 105: 8, 106: 0x6003, 169: 1, 209: 0x4000, 217: 1,
		}},
		{blk.Config{Sectors: 4096, Serial: "root", Shape: blk.Shape{Block: 4096, Offset: 512}}, map[int]uint16{60: 4096, 169: 0, 209: 0x4007}},
		{blk.Config{Sectors: 4096, Serial: "root", Native4K: true}, map[int]uint16{100: 512, 106: 0x5000, 117: 2048}},
	} {
		r := newRig(t, c.cfg)
		id := r.identify(0xec)
		for word, want := range c.want {
			if id[word] != want {
				t.Errorf("%+v: word %d is %#x, want %#x", c.cfg, word, id[word], want)
			}
		}
		var sum uint8
		for _, b := range r.bytes(dataAt, 512) {
			sum += b
		}
		if fis := r.received(0x20); sum != 0 || text(id[10:20]) != fmt.Sprintf("%-20s", "root") || fis[0] != 0x5f || fis[15] != 0x50 || r.get(0x10)&2 == 0 {
			t.Errorf("sum %d, serial %q, PIO setup FIS %x", sum, text(id[10:20]), fis)
		}
	}
}

// TestStorahciErrorRecovery follows AhciNonQueuedErrorRecovery, which finds the failed command by
// PxCMD.CCS, and issues those again that are left in PxCI.
func TestStorahciErrorRecovery(t *testing.T) {
	r := newRig(t, plainDisk)
	for slot := 4; slot < 7; slot++ {
		r.issue(slot, ata{op: 0x35, lba: uint64(slot), count: 1, bytes: 512})
	}
	r.complete(r.take()[0], blk.StatusOK)
	r.complete(r.take()[0], blk.StatusIOError)
	if current := r.get(0x18) >> 8 & 31; current != 5 || r.busy() != 0b11<<5 || len(r.out) > 0 || r.received(0x40)[2]&1 == 0 {
		t.Errorf("slot %d has failed, slots %#b are left, requests %v", current, r.busy(), r.out)
	}
	r.failed(5)
	r.ring(6)
	r.expect(r.serve(), step{blk.OpWrite, 6, 512})
}

// TestStorahciCD has IDENTIFY PACKET DEVICE and PACKET, and the REQUEST SENSE after an error.
func TestStorahciCD(t *testing.T) {
	r := newRig(t, plainDisk)
	r.port = cdPort
	if id := r.identify(0xa1); id[0] != 0x85c0 || id[78] != 0 {
		t.Errorf("identity: %#x", id)
	}
	r.do(ata{op: 0xef, features: 3, count: 0x42})
	r.do(ata{op: 0xa0, packet: []byte{0x12, 4: 96}, bytes: 96})
	if n := le.Uint32(r.header(0)[4:]); n != 36 || string(r.bytes(dataAt+8, 4)) != "DUET" {
		t.Errorf("INQUIRY gives %q", r.bytes(dataAt, int(n)))
	}
	read := ata{op: 0xa0, packet: []byte{0x28, 5: 16, 7: 2, 8: 0}, bytes: 1 << 20}
	r.expect(r.do(read), step{blk.OpRead, 64, 1<<20 - 64*512}, step{blk.OpRead, 2048, 64 * 512})
	if !bytes.Equal(r.bytes(dataAt, 1<<20), content(64, 1<<20)) {
		t.Error("other data")
	}
	fails := func(key, code uint8) {
		t.Helper()
		bits := r.failed(0)
		r.serve()
		r.do(ata{op: 0xa0, packet: []byte{0x03, 4: 18}, bytes: 18})
		if sense := r.bytes(dataAt, 18); bits != key<<4 || sense[2] != key || sense[12] != code {
			t.Errorf("error %#x and sense %x, want %d and %#x", bits, sense, key, code)
		}
	}
	r.issue(0, ata{op: 0xa0, packet: []byte{0x28, 3: 1, 8: 1}, bytes: 2048})
	fails(5, 0x21)
	r.issue(0, read)
	r.complete(r.take()[0], blk.StatusIOError)
	fails(4, 0x44)
	r.do(ata{op: 0xa0, packet: []byte{0x1b, 4: 2}}) // eject
	r.issue(0, read)
	fails(2, 0x3a)
}
