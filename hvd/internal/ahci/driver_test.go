package ahci

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// The tests use the specification's numbers, not the package's constants.
const (
	diskPort, cdPort = 0, 2

	memBytes = 16 << 20
	listAt   = 0x1000 // of each port, 0x400 apart
	fisAt    = 0x2000 // 0x100 apart
	tableAt  = 0x10000
	dataAt   = 1 << 20

	cdBlocks  = 2000
	taskError = 1 << 30
)

var plainDisk = blk.Config{Sectors: 1 << 33, Serial: "root", Shape: blk.Shape{Block: 4096, Discard: 4096}}

// rig is a driver with a controller that has a disk and a CD. Its methods use one port.
type rig struct {
	t     testing.TB
	cfg   blk.Config
	m     *mem.Memory
	c     *Controller
	ports [3]*Port
	port  uint32

	out      []blk.Request // since the last take
	pin      bool
	messages int
}

func newRig(t testing.TB, cfg blk.Config) *rig {
	m, err := mem.New(memBytes)
	r := &rig{t: t, cfg: cfg, m: m}
	r.check(err)
	t.Cleanup(func() { m.Close() })
	r.build()
	r.c.ConfigWrite(0x04, 2, 0x06)
	for _, r.port = range []uint32{cdPort, diskPort} {
		r.set(0x00, listAt+r.port*0x400)
		r.set(0x08, fisAt+r.port*0x100)
		r.set(0x14, ^uint32(0))
		r.set(0x18, 0x11)
	}
	r.c.WriteMem(0x04, 4, 0x8000_0002)
	return r
}

func (r *rig) check(errs ...error) {
	r.t.Helper()
	if err := errors.Join(errs...); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) build() {
	r.c = New(0xfe000000, 11, virtio.Bus{Mem: r.m, INTx: func(high bool) { r.pin = high }, MSI: func(uint64, uint32) { r.messages++ }})
	out := func(q blk.Request) { r.out = append(r.out, q) }
	var errDisk, errCD error
	r.ports[diskPort], errDisk = r.c.AttachDisk(diskPort, r.cfg, out)
	r.ports[cdPort], errCD = r.c.AttachCD(cdPort, blk.Config{Sectors: 4 * cdBlocks, Serial: "iso"}, out)
	r.check(errDisk, errCD)
}

// move goes on with another controller that has this one's state, as after a failover.
func (r *rig) move() {
	r.t.Helper()
	state, err := json.Marshal([]any{r.c, r.ports[diskPort], r.ports[cdPort]})
	r.build()
	r.check(err, json.Unmarshal(state, &[]any{r.c, r.ports[diskPort], r.ports[cdPort]}))
	r.check(r.c.Validate(), r.ports[diskPort].Validate(), r.ports[cdPort].Validate())
}

func (r *rig) get(reg uint32) uint32 { return uint32(r.c.ReadMem(0x100+r.port*0x80+reg, 4)) }
func (r *rig) set(reg, v uint32)     { r.c.WriteMem(0x100+r.port*0x80+reg, 4, uint64(v)) }

func (r *rig) bytes(addr uint64, n int) []byte { return r.m.Bytes()[addr:][:n] }

func (r *rig) header(slot int) []byte {
	return r.bytes(listAt+uint64(r.port)*0x400+uint64(slot)*32, 32)
}

func (r *rig) received(at uint64) []byte { return r.bytes(fisAt+uint64(r.port)*0x100+at, 20) }

func (r *rig) table(slot int) []byte { return r.bytes(tableAt+uint64(slot)*0x5000, 0x5000) }

// ata is a command for the drive.
type ata struct {
	op              uint8
	features, count uint16
	lba             uint64
	device          uint8 // beside the bit for LBA
	packet          []byte
	bytes           int // at dataAt
}

func fpdma(op uint8, slot int, lba uint64, count uint16) ata {
	return ata{op: op, features: count, count: uint16(slot) << 3, lba: lba, bytes: int(count) * 512}
}

// prepare fills in a slot. Its data has several entries, whose borders aren't those of sectors.
func (r *rig) prepare(slot int, a ata) {
	h, t := r.header(slot), r.table(slot)
	clear(h)
	clear(t)
	copy(t, []byte{
		0x27, 0x80, a.op, uint8(a.features), uint8(a.lba), uint8(a.lba >> 8), uint8(a.lba >> 16), 0x40 ^ a.device,
		uint8(a.lba >> 24), uint8(a.lba >> 32), uint8(a.lba >> 40), uint8(a.features >> 8), uint8(a.count), uint8(a.count >> 8),
	})
	copy(t[0x40:], a.packet)
	entries := 0
	for at, size := 0, 6; at < a.bytes; at, size, entries = at+size, 3<<20, entries+1 {
		le.PutUint64(t[0x80+16*entries:], uint64(dataAt+at))
		le.PutUint32(t[0x8c+16*entries:], uint32(min(size, a.bytes-at)-1))
	}
	le.PutUint32(h, 5|uint32(entries)<<16)
	le.PutUint64(h[8:], tableAt+uint64(slot)*0x5000)
}

func (r *rig) ring(slot int) {
	if op := r.table(slot)[2]; op == 0x60 || op == 0x61 {
		r.set(0x34, 1<<slot)
	}
	r.set(0x38, 1<<slot)
}

func (r *rig) issue(slot int, a ata) {
	r.prepare(slot, a)
	r.ring(slot)
}

// busy has the slots that the driver waits for.
func (r *rig) busy() uint32 { return r.get(0x34) | r.get(0x38) }

// content is what every disk has from a sector on.
func content(sector uint64, n int) []byte {
	b := make([]byte, 0, n)
	for ; len(b) < n; sector++ {
		b = append(b, bytes.Repeat(le.AppendUint64(nil, ^sector), 64)...)
	}
	return b
}

func (r *rig) complete(q blk.Request, status uint8) {
	r.t.Helper()
	var data []byte
	if q.Op == blk.OpRead && status == blk.StatusOK {
		data = content(q.Sector, q.Len)
	}
	r.check(r.ports[r.port].Complete(q.ID, status, data))
}

func (r *rig) take() (all []blk.Request) {
	all, r.out = r.out, nil
	return all
}

// serve completes requests, newest first and each on a restored controller, and returns all that
// were made.
func (r *rig) serve() []blk.Request {
	r.t.Helper()
	for {
		r.move()
		pending := r.ports[r.port].Pending()
		if len(pending) == 0 {
			return r.take()
		}
		r.complete(pending[len(pending)-1], blk.StatusOK)
	}
}

// do runs a command that must succeed, and returns its requests.
func (r *rig) do(a ata) []blk.Request {
	r.t.Helper()
	r.set(0x10, ^uint32(0))
	r.issue(0, a)
	made := r.serve()
	if r.busy() != 0 || r.get(0x20) != 0x50 || r.get(0x10) == 0 || r.get(0x10)&taskError != 0 {
		r.t.Fatalf("command %#x: slots %#x, task file %#x, interrupts %#x", a.op, r.busy(), r.get(0x20), r.get(0x10))
	}
	return made
}

// failed checks that a slot's command has ended in an error, restarts the port as drivers do, and
// returns the error register.
func (r *rig) failed(slot int) uint8 {
	r.t.Helper()
	r.move()
	tfd := r.get(0x20)
	if r.get(0x10)&taskError == 0 || tfd&0x89 != 1 || r.busy()>>slot&1 == 0 || !r.pin && r.messages == 0 {
		r.t.Fatalf("no error: slots %#x, task file %#x, interrupts %#x", r.busy(), tfd, r.get(0x10))
	}
	r.restart()
	return uint8(tfd >> 8)
}

func (r *rig) restart() {
	r.set(0x18, 0x10)
	r.set(0x10, ^uint32(0))
	r.set(0x18, 0x11)
}

func (r *rig) identify(op uint8) (id [256]uint16) {
	r.t.Helper()
	r.do(ata{op: op, bytes: 512})
	for i := range id {
		id[i] = le.Uint16(r.bytes(dataAt+2*uint64(i), 2))
	}
	return id
}

// step is a request without its ID and data.
type step struct {
	op     blk.Op
	sector uint64
	bytes  int
}

var flush = step{op: blk.OpFlush}

func (r *rig) expect(made []blk.Request, want ...step) {
	r.t.Helper()
	var got []step
	for _, q := range made {
		got = append(got, step{q.Op, q.Sector, q.Len})
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("requests %v, want %v", got, want)
	}
}
