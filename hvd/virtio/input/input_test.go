package input

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const (
	memSize = 0x10000
	bufAt   = 0x8000
	all     = virtio.FeatureVersion1 | virtio.FeatureEventIdx
)

// guest drives a tablet as Linux's virtio_input does.
type guest struct {
	*Device
	t              *testing.T
	m              *mem.Memory
	events, status *virtiotest.Ring
	posted, seen   uint64 // buffers, which are used in their order
	interrupts     int
}

func newGuest(t *testing.T) *guest {
	m, err := mem.New(memSize)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	g := &guest{t: t, m: m}
	g.plug()
	return g
}

func (g *guest) plug() {
	g.Device = New(virtio.Spec{}, virtio.Bus{Mem: g.m, MSI: func(uint64, uint32) { g.interrupts++ }, INTx: func(bool) {}})
}

func (g *guest) start(features uint64, buffers int) *guest {
	if err := g.m.Write(0, make([]byte, bufAt)); err != nil {
		g.t.Fatal(err)
	}
	g.events, g.status = virtiotest.NewRing(g.t, g.m, 0, 64), virtiotest.NewRing(g.t, g.m, 0x4000, 8)
	g.posted, g.seen = 0, 0
	g.Transport.ConfigWrite(0x42, 2, 0x8000) // MSI-X
	virtiotest.Start(g.t, &g.Transport, features, 0x30, g.events, g.status)
	g.post(buffers)
	return g
}

// post adds buffers, and says whether the device wanted to hear of it.
func (g *guest) post(n int) (notified bool) {
	for range n {
		_, notify := g.events.Add(nil, []virtio.Segment{{Addr: bufAt + 8*(g.posted%64), Len: 8}})
		g.posted++
		notified = notified || notify
	}
	if notified {
		g.Transport.WriteIO(0)
	}
	return notified
}

// read returns the new events, each as type:code=value.
func (g *guest) read() string {
	var out []string
	for _, e := range g.events.Used() {
		v, err := g.m.Uint64(bufAt + 8*(g.seen%64))
		if g.seen++; err != nil || e.Len != 8 {
			g.t.Fatalf("event of %d bytes, %v", e.Len, err)
		}
		out = append(out, fmt.Sprintf("%d:%x=%d", uint16(v), uint16(v>>16), int32(v>>32)))
	}
	g.events.Await(1)
	return strings.Join(out, " ")
}

func (g *guest) expect(want string) {
	g.t.Helper()
	if got := g.read(); got != want {
		g.t.Errorf("events %q, want %q", got, want)
	}
}

func TestProbe(t *testing.T) {
	tr := &newGuest(t).Transport
	if id, class := tr.ConfigRead(0, 4), tr.ConfigRead(8, 4)>>8; id != 0x10521af4 || class != 0x098000 {
		t.Errorf("function %#x of class %#x", id, class)
	}
	axis := append([]byte{4: 0xff, 0x7f}, make([]byte, 14)...)
	for _, c := range []struct {
		name      string
		what, sub uint64
		want      []byte
	}{
		{"name", 1, 0, []byte("Duet Virtio Tablet")},
		{"serial", 2, 0, nil},
		{"IDs", 3, 0, []byte{6, 0, 0xf4, 0x1a, 0x52, 0x10, 1, 0}},
		{"properties", 0x10, 0, nil},
		{"repeat", 0x11, 0x14, nil},
		{"buttons", 0x11, 1, []byte{0x110 / 8: 7}},
		{"wheel", 0x11, 2, []byte{0, 1}},
		{"axes", 0x11, 3, []byte{3}},
		{"lights", 0x11, 0x11, nil},
		{"X", 0x12, 0, axis},
		{"Y", 0x12, 1, axis},
		{"Z", 0x12, 2, nil},
		{"nothing", 0, 0, nil},
	} {
		tr.WriteMem(0x2000, 1, c.what)
		tr.WriteMem(0x2001, 1, c.sub)
		var got []byte
		for i := range uint32(tr.ReadMem(0x2002, 1)) {
			got = append(got, uint8(tr.ReadMem(0x2008+i, 1)))
		}
		if !bytes.Equal(got, c.want) {
			t.Errorf("%s: %x, want %x", c.name, got, c.want)
		}
	}
	tr.WriteMem(0x2000, 4, 0xffff0112) // both at once, and the size, which stays
	if head, top := tr.ReadMem(0x2000, 4), tr.ReadMem(0x200c, 4); head != 0x140112 || top != Max {
		t.Errorf("head %#x, maximum %d", head, top)
	}
}

func TestReports(t *testing.T) {
	g := newGuest(t).start(all, 64)
	for i, c := range []struct {
		buttons uint8
		want    string
	}{
		{0, ""},
		{1, "1:110=1 "},
		{1, ""},
		{2, "1:110=0 1:112=1 "},
		{4, "1:112=0 1:111=1 "},
		{8, "1:111=0 2:8=1 "},
		{8, ""},
		{0, ""},
		{16, "2:8=-1 "},
		{0xe0, ""},
	} {
		if !g.Point(5, 40000, c.buttons) || g.interrupts != i+1 {
			t.Errorf("report %d: not taken, or %d interrupts", i, g.interrupts)
		}
		g.expect("3:0=5 3:1=32767 " + c.want + "0:0=0")
		if g.post(g.events.Free()) {
			t.Error("an exit for new buffers")
		}
	}
}

func TestNeedsADriver(t *testing.T) {
	g := newGuest(t)
	if g.Point(1, 1, 1) {
		t.Error("taken before the driver is ready")
	}
	g.start(all, 8).Point(1, 1, 1)
	if g.Transport.WriteMem(0x14, 1, 0); g.Point(1, 1, 1) {
		t.Error("taken after a reset")
	}
	g.start(all, 8).Point(2, 2, 1)
	g.expect("3:0=2 3:1=2 1:110=1 0:0=0")
}

func TestReleaseIsMadeUpFor(t *testing.T) {
	for _, features := range []uint64{all, virtio.FeatureVersion1} {
		g := newGuest(t).start(features, 6)
		g.Point(1, 1, 1)
		g.expect("3:0=1 3:1=1 1:110=1 0:0=0")
		if !g.Point(2, 2, 0) || !g.Point(3, 3, 0) {
			t.Error("a full queue sends the pointer elsewhere")
		}
		g.post(1)
		g.expect("")
		g.post(1)
		g.expect("3:0=3 3:1=3 1:110=0 0:0=0")
		g.post(8)
		g.expect("")
	}
}

func TestStatusIsGivenBack(t *testing.T) {
	g := newGuest(t).start(all, 0)
	for i := range 20 {
		if _, notify := g.status.Add([]virtio.Segment{{Addr: bufAt, Len: 8}}, nil); notify {
			g.Transport.WriteIO(2)
		}
		if len(g.status.Used()) != 1 {
			t.Fatalf("status %d stays in the queue", i)
		}
	}
}

func TestSmallBufferBreaksTheDevice(t *testing.T) {
	g := newGuest(t).start(all, 2)
	g.events.Add(nil, []virtio.Segment{{Addr: bufAt, Len: 7}})
	if g.Point(1, 1, 0) || g.Transport.Fault == "" {
		t.Error("the device goes on")
	}
	g.expect("")
}

// step is one act of the host or of a guest that is hostile now and then.
func (g *guest) step(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 0))
	switch n := r.IntN(100); {
	case seed%50 == 0:
		g.start(all, r.IntN(64))
	case n < 50:
		return fmt.Sprint(g.Point(uint16(r.Uint32()), uint16(r.Uint32()), uint8(r.Uint32())))
	case n < 70:
		g.post(min(r.IntN(8), g.events.Free()))
	case n < 90:
		g.Transport.WriteMem(0x2000+r.Uint32N(3)*r.Uint32N(80), 1<<r.IntN(4), r.Uint64()&0x0313)
		return fmt.Sprint(g.Transport.ReadMem(0x2000+r.Uint32N(150), 1<<r.IntN(4)))
	case n < 93:
		g.Transport.WriteMem(r.Uint32N(0x38), 1<<r.IntN(4), r.Uint64N(300))
	default: // spoils a descriptor or a ring
		if err := g.m.PutUint16(r.Uint64N(7)<<12+2*r.Uint64N(8), uint16(r.Uint32N(12))); err != nil {
			g.t.Fatal(err)
		}
		g.Transport.WriteIO(uint16(r.IntN(4)))
	}
	return ""
}

func (g *guest) state() []byte {
	p, err := json.Marshal(g.Device)
	if err != nil {
		g.t.Fatal(err)
	}
	return p
}

func TestRestoredUnderAHostileGuest(t *testing.T) {
	a, b := newGuest(t), newGuest(t)
	for i := range uint64(5000) {
		if a.step(i) != b.step(i) || a.interrupts != b.interrupts {
			t.Fatalf("step %d: the restored one differs", i)
		}
		if i%7 != 0 {
			continue
		}
		state := b.state()
		ma, _ := a.m.View(0, memSize)
		mb, _ := b.m.View(0, memSize)
		if !bytes.Equal(state, a.state()) || !bytes.Equal(ma, mb) {
			t.Fatalf("step %d: state or memory differs", i)
		}
		b.plug()
		if err := json.Unmarshal(state, b.Device); err != nil || b.Validate() != nil {
			t.Fatalf("step %d: %v, %v", i, err, b.Validate())
		}
	}
	if b.Told = 8; b.Validate() == nil {
		t.Error("a fourth button is accepted")
	}
}
