package blk

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const (
	mib      = 1 << 20
	headerAt = 0x20000 // 32 bytes for each request: its header, then its status
)

// longFixture is a disk of NewLong, with a driver that accepts what edk2's does.
type longFixture struct {
	fixture
	cfg      Config
	features uint64
}

func startLong(t *testing.T, memory, disk uint64) *longFixture {
	t.Helper()
	m, err := mem.New(memory)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	f := &longFixture{fixture: fixture{t: t, m: m}, cfg: Config{Sectors: disk / SectorSize}, features: featureBlkSize | featureFlush}
	f.d = f.fresh()
	f.reset()
	return f
}

func (f *longFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *longFixture) fresh() *Device {
	bus := virtio.Bus{Mem: f.m, MSI: func(uint64, uint32) {}, INTx: func(bool) {}}
	d, err := NewLong(f.cfg, virtio.Spec{}, bus, func(r Request) { f.out = append(f.out, r) })
	f.must(err)
	return d
}

func (f *longFixture) reset() {
	f.ring = virtiotest.NewRing(f.t, f.m, ringAt, 256)
	f.must(f.m.Write(ringAt, make([]byte, virtiotest.RingBytes)))
	virtiotest.Start(f.t, &f.d.Transport, virtio.FeatureVersion1|f.features, 0x30, f.ring)
}

// restored is a new disk with the state of the present one, not yet checked.
func (f *longFixture) restored() *Device {
	doc, err := json.Marshal(f.d)
	f.must(err)
	d := f.fresh()
	f.must(json.Unmarshal(doc, d))
	return d
}

func (f *longFixture) send(slot int, op Op, sector uint64, data ...virtio.Segment) uint16 {
	at := headerAt + 32*uint64(slot)
	f.must(f.m.Write(at+headerSize, []byte{0xee}))
	r, w := []virtio.Segment{f.header(at, op, sector)}, []virtio.Segment{{Addr: at + headerSize, Len: 1}}
	if op == OpRead {
		w = append(slices.Clone(data), w...)
	} else {
		r = append(r, data...)
	}
	head, _ := f.ring.Add(r, w)
	f.notify()
	return head
}

func (f *longFixture) statusOf(slot int) byte { return f.m.Bytes()[headerAt+32*slot+headerSize] }

// answered fails unless the guest got just this answer.
func (f *longFixture) answered(head uint16, n uint32, status byte) {
	f.t.Helper()
	if got := f.ring.Used(); !slices.Equal(got, []virtio.Elem{{Head: head, Len: n}}) || f.statusOf(0) != status {
		f.t.Fatalf("used %v with status %d, want head %d, %d bytes, status %d", got, f.statusOf(0), head, n, status)
	}
}

func TestLongDiskSuitsFreeBSD(t *testing.T) {
	f := startLong(t, 4*mib, mib)
	size, segs := f.d.Transport.ReadMem(0x2008, 4), f.d.Transport.ReadMem(0x200c, 4)
	if size < mib || size*segs > MaxLong {
		t.Fatalf("%d segments of %d bytes", segs, size)
	}
}

// edk2 sends three descriptors, whatever the length. Nobody touches this guest's gigabyte.
func TestLongestRead(t *testing.T) {
	f := startLong(t, MaxLong+4*mib, 2*MaxLong)
	head := f.send(0, OpRead, 3, virtio.Segment{Addr: mib, Len: MaxLong})
	if len(f.out) != maxPieces || f.out[0].Len != mib-3*SectorSize || f.out[1].Sector != mib/SectorSize || f.out[1].Len != mib {
		t.Fatalf("pieces %+v", f.out)
	}
	for id := range uint64(maxPieces) {
		if got := f.ring.Used(); got != nil {
			t.Fatalf("used %v while pieces are in flight", got)
		}
		f.must(f.d.Complete(id, StatusIOError, nil))
	}
	f.answered(head, 1, StatusIOError)
	if len(f.out) != maxPieces {
		t.Fatalf("%d pieces: some came after one had failed", len(f.out))
	}
	f.send(0, OpRead, 0, virtio.Segment{Addr: mib, Len: MaxLong + SectorSize})
	if f.d.Transport.Live() {
		t.Fatal("the disk took more than MaxLong")
	}
}

func TestLongWriteStopsAtMaxBytes(t *testing.T) {
	f := startLong(t, 48*mib, 64*mib)
	f.d.Answer(All)
	head := f.send(0, OpWrite, 0, virtio.Segment{Addr: mib, Len: MaxBytes + 2*mib})
	flush := f.send(1, OpFlush, 0)
	if len(f.out) != MaxBytes/mib || f.d.Answers != Nothing || f.ring.Used() != nil || len(f.d.Pending()) != 0 {
		t.Fatalf("%d requests, and the disk answers in way %d", len(f.out), f.d.Answers)
	}
	f.out, f.d = nil, f.restored()
	f.must(f.d.Validate())
	f.d.Answer(Done)
	if len(f.out) != 3 || f.out[0].Told || f.out[0].Sector != MaxBytes/SectorSize || f.out[2].Op != OpFlush {
		t.Fatalf("%d requests, want two pieces and then the flush", len(f.out))
	}
	f.must(f.d.Complete(f.out[1].ID, StatusOK, nil))
	f.must(f.d.Complete(f.out[0].ID, StatusOK, nil))
	f.answered(head, 1, StatusOK)
	f.must(f.d.Complete(f.out[2].ID, StatusOK, nil))
	f.answered(flush, 1, StatusOK)
}

func TestLongWriteOfADriverWithoutFlushes(t *testing.T) {
	f := startLong(t, 4*mib, 4*mib)
	f.features = 0
	f.reset()
	f.d.Answer(Changes)
	f.answered(f.send(0, OpWrite, 0, virtio.Segment{Addr: mib, Len: 2 * mib}), 1, StatusOK)
	if last := f.out[len(f.out)-1]; last.Op != OpFlush || !last.Told {
		t.Fatalf("the last request is a %v", last.Op)
	}
}

func TestLongRefused(t *testing.T) {
	f := startLong(t, 8*mib, 4*mib)
	two := virtio.Segment{Addr: mib, Len: 2 * mib}
	f.answered(f.send(0, OpRead, 3*mib/SectorSize, two), 1, StatusIOError)
	f.answered(f.send(0, OpWrite, 1<<64-1, two), 1, StatusIOError)
	f.answered(f.send(0, OpWrite, 0, two, virtio.Segment{Addr: mib, Len: 1}), 1, StatusIOError)
	f.answered(f.send(0, OpDiscard, 0, two), 1, StatusUnsupported)
	f.take()
}

func TestLongStateRefused(t *testing.T) {
	f := startLong(t, 16*mib, 16*mib)
	f.send(0, OpRead, 0, virtio.Segment{Addr: mib, Len: 12 * mib})
	f.must(f.restored().Validate())
	for name, spoil := range map[string]func(*Device){
		"a piece of nothing": func(d *Device) { d.Long = nil },
		"beyond the disk":    func(d *Device) { d.Long[0].Sector = 15 * mib / SectorSize },
		"beyond memory":      func(d *Device) { d.Long[0].Rest[0].Addr = 15 * mib },
		"never answered":     func(d *Device) { d.Long[0].Rest, d.InFlight = nil, nil },
		"twice":              func(d *Device) { d.Long = append(d.Long, d.Long[0]) },
		"a flush":            func(d *Device) { d.Long[0].Op = OpFlush },
		"of a plain disk":    func(d *Device) { d.takesLong = false },
	} {
		d := f.restored()
		if spoil(d); d.Validate() == nil {
			t.Errorf("%s: the state was taken", name)
		}
	}
}

// longRun plays a guest and a host. Each of the guest's requests has a slot of memory and of the disk for itself.
type longRun struct {
	*longFixture
	rnd     *rand.Rand
	disk    []byte
	asked   [runSlots]*asked
	order   []*asked // those with bytes that haven't come out, oldest first
	pending []Request
	of      map[uint64]*asked
	nextID  uint64
	answers int
}

type asked struct {
	op         Op
	head       uint16
	at, n, out int // bytes: where on the disk, how many, how many have come out
	segs       []virtio.Segment
	failed     bool
}

const (
	runSlots = 3
	slotSize = 11 * mib
)

func (r *longRun) ask(slot int) {
	a := &asked{op: Op(r.rnd.IntN(2)), at: slot*slotSize + r.rnd.IntN(2048)*SectorSize}
	a.n = (1 + r.rnd.IntN([]int{2048, 6000, 20480}[r.rnd.IntN(3)])) * SectorSize
	base, cut := uint64(mib+slot*slotSize), 1+r.rnd.IntN(a.n-1)
	a.segs = []virtio.Segment{{Addr: base + uint64(a.n-cut), Len: uint32(cut)}, {Addr: base, Len: uint32(a.n - cut)}}
	for i := 0; i < a.n; i += 499 {
		r.m.Bytes()[int(base)+i] = byte(r.rnd.Uint32())
	}
	r.asked[slot], r.order = a, append(r.order, a)
	a.head = r.send(slot, a.op, uint64(a.at/SectorSize), a.segs...)
}

// cameOut holds requests against what the guest asked for: all its bytes, in its order.
func (r *longRun) cameOut() {
	for _, q := range r.out {
		for r.order[0].failed {
			r.order = r.order[1:]
		}
		a := r.order[0]
		if q.ID != r.nextID || q.Op != a.op || int(q.Sector)*SectorSize != a.at+a.out || q.Len > min(MaxPiece, a.n-a.out) {
			r.t.Fatalf("request %d: %v of %d bytes at sector %d, for %+v", q.ID, q.Op, q.Len, q.Sector, a)
		}
		r.nextID++
		if a.out += q.Len; a.out == a.n {
			r.order = r.order[1:]
		}
		if q.Told {
			copy(r.disk[q.Sector*SectorSize:], q.Data)
		} else {
			r.pending, r.of[q.ID] = append(r.pending, q), a
		}
	}
	r.out = nil
	if !slices.EqualFunc(r.pending, r.d.Pending(), func(a, b Request) bool { return a.ID == b.ID && a.Len == b.Len }) {
		r.t.Fatalf("%d requests are pending, want %d", len(r.d.Pending()), len(r.pending))
	}
}

func (r *longRun) complete() {
	i := r.rnd.IntN(len(r.pending))
	q := r.pending[i]
	r.pending = slices.Delete(r.pending, i, i+1)
	a, blocks := r.of[q.ID], r.disk[q.Sector*SectorSize:][:q.Len]
	switch {
	case r.rnd.IntN(40) == 0 || a.failed && q.Op == OpWrite: // so a cancelled write doesn't land on a later one
		a.failed = true
		r.must(r.d.Complete(q.ID, StatusIOError, nil))
	case q.Op == OpRead:
		r.must(r.d.Complete(q.ID, StatusOK, blocks))
	default:
		copy(blocks, q.Data)
		r.must(r.d.Complete(q.ID, StatusOK, nil))
	}
}

func (r *longRun) used() {
	for _, e := range r.ring.Used() {
		slot := slices.IndexFunc(r.asked[:], func(a *asked) bool { return a != nil && a.head == e.Head })
		a := r.asked[slot]
		r.asked[slot] = nil
		r.answers++
		if slices.ContainsFunc(r.pending, func(q Request) bool { return r.of[q.ID] == a }) || a.failed != (r.statusOf(slot) != StatusOK) {
			r.t.Fatalf("%+v is answered too early, or with the wrong status %d", a, r.statusOf(slot))
		}
		data, err := virtio.Gather(r.m, a.segs)
		r.must(err)
		if !a.failed && (!bytes.Equal(data, r.disk[a.at:][:a.n]) || a.op == OpRead && int(e.Len) != a.n+1) {
			r.t.Fatalf("%+v: memory and disk differ, or %d bytes are the wrong length", a, e.Len)
		}
	}
}

func (r *longRun) step() {
	switch n, slot := r.rnd.IntN(200), r.rnd.IntN(runSlots); {
	case n < 2:
		r.reset()
		for _, a := range r.of {
			a.failed = true
		}
		r.asked, r.order = [runSlots]*asked{}, nil
	case n < 5:
		r.d = r.restored()
		r.pending = r.d.Pending()
	case n < 25:
		r.d.Answer(Answers(r.rnd.IntN(4)))
	case n < 90 && r.asked[slot] == nil:
		r.ask(slot)
	case len(r.pending) > 0:
		r.complete()
	}
	r.cameOut()
	r.used()
	r.must(r.d.Validate())
}

func TestLongAgainstAModel(t *testing.T) {
	r := &longRun{
		longFixture: startLong(t, mib+runSlots*slotSize, runSlots*slotSize), rnd: rand.New(rand.NewPCG(1, 2)),
		disk: make([]byte, runSlots*slotSize), of: map[uint64]*asked{},
	}
	for range 1000 {
		r.step()
	}
	r.d.Answer(Done)
	for r.cameOut(); len(r.pending) > 0; r.cameOut() {
		r.complete()
	}
	if r.used(); r.asked != [runSlots]*asked{} || r.answers < 50 || len(r.d.Long) > 0 {
		t.Fatalf("%d answers, and the guest waits for %v", r.answers, r.asked)
	}
}

// Whatever descriptors say, what comes out is short and on the disk, and the state is valid.
func TestLongHostileGuest(t *testing.T) {
	f := startLong(t, 16*mib, 12*mib)
	rnd := rand.New(rand.NewPCG(3, 4))
	for range 1500 {
		if !f.d.Transport.Live() && rnd.IntN(3) == 0 || rnd.IntN(50) == 0 {
			f.reset()
		}
		n := []uint32{0, 17, 2 * mib, 10 * mib, mib + SectorSize, rnd.Uint32N(20 * mib)}[rnd.IntN(6)]
		f.header(headerAt, Op(rnd.IntN(3)), rnd.Uint64N(8000))
		f.ring.PutDesc(0, headerAt, []uint32{16, 16, 16, 9, n}[rnd.IntN(5)], 1, 1)
		f.ring.PutDesc(1, uint64(rnd.IntN(2))*mib, n, 1|uint16(rnd.IntN(2))<<1, 2) // at 0 it covers the rings
		f.ring.PutDesc(2, headerAt+headerSize, 1, 2, 0)
		f.ring.Publish(0)
		f.notify()
		f.d.Answer(Answers(rnd.IntN(4)))
		for _, q := range f.d.Pending() {
			if rnd.IntN(2) == 0 {
				f.must(f.d.Complete(q.ID, uint8(rnd.IntN(20)/19), f.m.Bytes()[15*mib:][:q.Len]))
			}
		}
		for _, q := range f.out {
			if q.Len > MaxPiece || !f.d.inRange(q) {
				t.Fatalf("%v of %d bytes at sector %d", q.Op, q.Len, q.Sector)
			}
		}
		f.out = nil
		f.must(f.d.Validate())
	}
}
