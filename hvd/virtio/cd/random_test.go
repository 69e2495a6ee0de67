package cd

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

const (
	slots      = 4
	slotBlocks = 3000 // of memory, and of the disc: a request's sector says whose it is
)

// model is what a guest expects of its reads.
type model struct {
	*driver
	rnd     *rand.Rand
	asked   [slots]*asked
	pending []blk.Request
	of      map[uint64]*asked
	good    int
}

type asked struct {
	head   uint16
	sector uint64
	into   []virtio.Segment
	want   result
}

func (m *model) ask(slot int) {
	blocks := 1 + m.rnd.IntN([]int{8, slotBlocks - 100}[m.rnd.IntN(2)])
	block, n := slot*slotBlocks+m.rnd.IntN(100), uint32(blocks*BlockSize)
	base, cut := uint64(dataAt+slot*slotBlocks*BlockSize), 1+m.rnd.Uint32N(n-1)
	clear(m.m.Bytes()[base:][:n])
	a := &asked{sector: uint64(block) * sectorsPerBlock, into: []virtio.Segment{{Addr: base + uint64(n-cut), Len: cut}, {Addr: base, Len: n - cut}}}
	m.asked[slot] = a
	a.head = m.send(slot, read10(uint32(block), uint16(blocks)), a.into...)
}

func (m *model) complete() {
	i := m.rnd.IntN(len(m.pending))
	r := m.pending[i]
	m.pending = slices.Delete(m.pending, i, i+1)
	if a := m.of[r.ID]; m.rnd.IntN(30) == 0 {
		a.want = result{sense: senseFailed, left: virtio.Bytes(a.into)}
		m.must(m.d.Complete(r.ID, blk.StatusIOError, nil))
		return
	}
	m.must(m.d.Complete(r.ID, blk.StatusOK, discBytes(r.Sector, r.Len)))
}

func (m *model) check() {
	for _, r := range m.out {
		m.of[r.ID] = m.asked[r.Sector/sectorsPerBlock/slotBlocks]
	}
	m.pending, m.out = append(m.pending, m.out...), nil
	if got := m.d.Pending(); len(got) > MaxInFlight || len(got)+len(m.pending) > 0 && !reflect.DeepEqual(got, m.pending) {
		m.t.Fatalf("pending %v, want %v", got, m.pending)
	}
	for _, e := range m.rings[requestQueue].Used() {
		slot := slices.IndexFunc(m.asked[:], func(a *asked) bool { return a != nil && a.head == e.Head })
		a := m.asked[slot]
		m.asked[slot] = nil
		if got := m.result(slot); got != a.want {
			m.t.Fatalf("%+v, want %+v", got, a.want)
		}
		if a.want != (result{}) {
			continue
		}
		data, err := virtio.Gather(m.m, a.into)
		if m.good++; err != nil || !bytes.Equal(data, discBytes(a.sector, len(data))) {
			m.t.Fatalf("the read at sector %d has other bytes than the disc: %v", a.sector, err)
		}
	}
	m.must(m.d.Validate())
}

func TestAgainstAModel(t *testing.T) {
	m := &model{driver: newDriver(t, slots*slotBlocks, 32*mib), rnd: rand.New(rand.NewPCG(1, 2)), of: map[uint64]*asked{}}
	for range 800 {
		switch n, slot := m.rnd.IntN(100), m.rnd.IntN(slots); {
		case n < 1:
			m.start()
			m.asked = [slots]*asked{}
		case n < 6:
			m.d = m.restored()
		case n < 10 && m.asked[slot] != nil:
			m.asked[slot].want = result{response: responseAborted, left: virtio.Bytes(m.asked[slot].into)}
			m.manage(abortTask, uint64(slot))
		case n < 70 && m.asked[slot] == nil:
			m.ask(slot)
		case len(m.pending) > 0:
			m.complete()
		}
		m.check()
	}
	for ; len(m.pending) > 0; m.check() {
		m.complete()
	}
	if m.asked != [slots]*asked{} || m.good < 50 {
		t.Fatalf("%d good reads, and the guest waits for %v", m.good, m.asked)
	}
}

// hostile makes a chain of nearly sensible descriptors and commands in a queue, and notifies it.
func hostile(g *driver, rnd *rand.Rand) {
	q := []int{requestQueue, requestQueue, requestQueue, controlQueue, 1}[rnd.IntN(5)]
	often := func(usual, limit uint32) uint32 {
		if rnd.IntN(12) == 0 {
			return rnd.Uint32N(limit)
		}
		return usual
	}
	command := make([]byte, 16)
	for i := range command {
		command[i] = uint8(often(rnd.Uint32N(8)/6, 256))
	}
	command[0] = []uint8{command[0], uint8(rnd.Uint32()), opRead6, opRead10, opRead10, opStartStop, opReadTOC, opInquiry}[rnd.IntN(8)]
	request, response := g.request(0, command)
	if q == controlQueue {
		g.must(g.m.Write(request.Addr, []byte{uint8(often(0, 4)), 0, 0, 0, uint8(rnd.IntN(9)), 0, 0, 0, 1, 0, 0, 0}))
	}
	ring := g.rings[q]
	ring.PutDesc(0, request.Addr, often(request.Len, 100), 1, uint16(often(1, 4)))
	ring.PutDesc(1, uint64(often(uint32(response.Addr), slotsAt)), often(response.Len, 200), uint16(often(3, 4)), 2)
	ring.PutDesc(2, uint64(often(dataAt, dataAt)), often(2*mib, 5*mib), uint16(often(2, 4)), 0)
	ring.Publish(0)
	g.d.Transport.WriteIO(uint16(2 * q))
}

// Whatever a guest does, what comes out are short reads of the disc, and the state is valid.
func TestHostileGuest(t *testing.T) {
	const blocks = 3000
	g := newDriver(t, blocks, 4*mib)
	rnd, zeros := rand.New(rand.NewPCG(3, 4)), make([]byte, blk.MaxPiece)
	for range 20000 {
		if !g.d.Transport.Live() && rnd.IntN(2) == 0 {
			g.start()
		}
		if rnd.IntN(100) == 0 {
			g.d.Transport.WriteMem(configAt+rnd.Uint32N(cfgSize), 1<<rnd.IntN(4), rnd.Uint64()>>rnd.IntN(64))
		}
		hostile(g, rnd)
		if pending := g.d.Pending(); len(pending) > 0 && rnd.IntN(8) == 0 {
			r := pending[rnd.IntN(len(pending))]
			g.must(g.d.Complete(r.ID, uint8(rnd.IntN(9)/8), zeros[:r.Len]))
		}
		for _, r := range g.out {
			if r.Op != blk.OpRead || r.Len <= 0 || r.Len > blk.MaxPiece || r.Sector*blk.SectorSize+uint64(r.Len) > blocks*BlockSize {
				t.Fatalf("request %+v", r)
			}
		}
		g.out = nil
		g.must(g.d.Validate())
	}
	if g.d.NextID < 100 {
		t.Fatalf("only %d requests: the guest is too hostile to get anywhere", g.d.NextID)
	}
}

func TestOneChainAgainAndAgain(t *testing.T) {
	g := newDriver(t, cdBlocks, 4*mib)
	head := g.send(0, read10(0, 1), virtio.Segment{Addr: dataAt, Len: BlockSize})
	for range virtio.MaxQueueSize {
		g.rings[requestQueue].Publish(head)
		g.d.Transport.WriteIO(2 * requestQueue)
	}
	if g.must(g.d.Validate()); g.d.Transport.Live() {
		t.Fatal("the device keeps more commands than its queue has descriptors")
	}
}

func FuzzCommand(f *testing.F) {
	for op := range 256 {
		f.Add([]byte{uint8(op), 1, 0, 0, 0xff, 1, 0, 1, 1, 1}, op%2 == 0)
	}
	f.Fuzz(func(t *testing.T, command []byte, dvd bool) {
		v := drive{blocks: cdBlocks}
		if dvd {
			v.blocks = dvdBlocks
		}
		var c cdb
		copy(c[:], command)
		o := v.execute(c)
		if !v.has(uint64(o.first), uint64(o.count)) || o.sense != (sense{}) && (len(o.data) > 0 || o.count > 0) || v.validate() != nil {
			t.Fatalf("% x: %+v", c, o)
		}
	})
}
