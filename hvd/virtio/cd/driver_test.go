package cd

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
)

const (
	mib       = 1 << 20
	ringsAt   = 0x10000
	controlAt = 0x1f000
	slotsAt   = 0x20000 // 256 bytes for each command: its request, and at 128 its response
	dataAt    = mib
	configAt  = 0x2000

	responseSize = responseHeader + defaultSenseSize
	cdBlocks     = 300_000
	dvdBlocks    = 2_000_000
)

// theDrive is the lun field as Linux and edk2 write it.
var theDrive = [8]byte{1, 0, 0x40, 0}

// driver is a guest with the device, and the host that has the disc.
type driver struct {
	t     testing.TB
	m     *mem.Memory
	cfg   blk.Config
	d     *Device
	rings [queues]*virtiotest.Ring
	lun   [8]byte
	out   []blk.Request
	msgs  []uint32
}

func newDriver(t testing.TB, blocks, memory uint64) *driver {
	t.Helper()
	m, err := mem.New(memory)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	g := &driver{t: t, m: m, cfg: blk.Config{Sectors: blocks * sectorsPerBlock, Serial: "install"}, lun: theDrive}
	g.d = g.fresh()
	g.d.Transport.ConfigWrite(0x42, 2, 0x8000) // MSI-X on
	g.start()
	return g
}

func (g *driver) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *driver) fresh() *Device {
	bus := virtio.Bus{Mem: g.m, MSI: func(_ uint64, data uint32) { g.msgs = append(g.msgs, data) }, INTx: func(bool) {}}
	d, err := New(g.cfg, virtio.Spec{}, bus, func(r blk.Request) { g.out = append(g.out, r) })
	g.must(err)
	return d
}

// restored is a new device with the state of the present one, not yet checked.
func (g *driver) restored() *Device {
	doc, err := json.Marshal(g.d)
	g.must(err)
	d := g.fresh()
	g.must(json.Unmarshal(doc, d))
	return d
}

func (g *driver) newRings() {
	g.must(g.m.Write(ringsAt, make([]byte, queues*virtiotest.RingBytes)))
	for q := range g.rings {
		g.rings[q] = virtiotest.NewRing(g.t, g.m, ringsAt+uint64(q)*virtiotest.RingBytes, 256)
	}
}

// start brings the device up as Linux does.
func (g *driver) start() {
	g.newRings()
	virtiotest.Start(g.t, &g.d.Transport, virtio.FeatureVersion1|virtio.FeatureEventIdx, 0x30, g.rings[:]...)
}

func (g *driver) add(q int, readable, writable []virtio.Segment) uint16 {
	g.rings[q].Await(1)
	head, notify := g.rings[q].Add(readable, writable)
	if notify {
		g.d.Transport.WriteIO(uint16(2 * q))
	}
	return head
}

// request puts a command into a slot, whose number is its tag.
func (g *driver) request(slot int, command []byte) (request, response virtio.Segment) {
	at := slotsAt + 256*uint64(slot)
	b := bytes.Repeat([]byte{0xee}, 256)
	clear(b[:128])
	copy(b, g.lun[:])
	le.PutUint64(b[8:], uint64(slot))
	copy(b[requestHeader:], command)
	g.must(g.m.Write(at, b))
	return virtio.Segment{Addr: at, Len: requestHeader + defaultCDBSize}, virtio.Segment{Addr: at + 128, Len: responseSize}
}

func (g *driver) send(slot int, command []byte, into ...virtio.Segment) uint16 {
	request, response := g.request(slot, command)
	return g.add(requestQueue, []virtio.Segment{request}, append([]virtio.Segment{response}, into...))
}

// result is a response as a driver reads it.
type result struct {
	response response
	sense    sense
	left     int
}

func (g *driver) result(slot int) (r result) {
	g.t.Helper()
	b := g.m.Bytes()[slotsAt+256*slot+128:]
	r.response, r.left = response(b[11]), int(le.Uint32(b[4:]))
	switch n := le.Uint32(b); {
	case b[10] == statusCheckCondition && n == 18 && b[12] == 0x70:
		r.sense = sense{b[14], b[24], b[25]}
	case b[10] != 0 || n != 0:
		g.t.Fatalf("response % x", b[:30])
	}
	return r
}

// discBytes are the contents of the disc: each sector begins with its number.
func discBytes(sector uint64, n int) []byte {
	b := make([]byte, n)
	for at := 0; at < n; at += blk.SectorSize {
		le.PutUint64(b[at:], 1<<56|sector+uint64(at/blk.SectorSize))
	}
	return b
}

// serve completes requests until none is left.
func (g *driver) serve() {
	g.t.Helper()
	for len(g.out) > 0 {
		r := g.out[0]
		if g.out = g.out[1:]; r.Op != blk.OpRead || r.Len > blk.MaxPiece || len(g.out) >= MaxInFlight {
			g.t.Fatalf("request %+v, and %d more", r, len(g.out))
		}
		g.must(g.d.Complete(r.ID, blk.StatusOK, discBytes(r.Sector, r.Len)))
	}
}

func unhex(s string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		panic(err)
	}
	return b
}

// run carries out a command, given in hex, with a buffer of room bytes.
func (g *driver) run(command string, room int) (result, []byte) {
	g.t.Helper()
	var into []virtio.Segment
	if room > 0 {
		into = []virtio.Segment{{Addr: dataAt, Len: uint32(room)}}
	}
	head := g.send(0, unhex(command), into...)
	g.serve()
	used := g.rings[requestQueue].Used()
	r := g.result(0)
	if !slices.Equal(used, []virtio.Elem{{Head: head, Len: uint32(responseSize + room - r.left)}}) {
		g.t.Fatalf("%s: used %v, with %+v", command, used, r)
	}
	return r, g.m.Bytes()[dataAt:][:room-r.left]
}

// gives fails unless a command succeeds with just these bytes, in hex.
func (g *driver) gives(command string, room int, want string) {
	g.t.Helper()
	if r, data := g.run(command, room); r.response != responseOK || r.sense != (sense{}) || !bytes.Equal(data, unhex(want)) {
		g.t.Errorf("%s: %+v with\n% x, want\n% x", command, r, data, unhex(want))
	}
}

func (g *driver) fails(command string, room int, want sense) {
	g.t.Helper()
	if r, _ := g.run(command, room); r != (result{sense: want, left: room}) {
		g.t.Errorf("%s: %+v, want sense %v", command, r, want)
	}
}

func (g *driver) reads(command string, block uint64, blocks int) {
	g.t.Helper()
	r, data := g.run(command, blocks*BlockSize)
	if r != (result{}) || !bytes.Equal(data, discBytes(block*sectorsPerBlock, blocks*BlockSize)) {
		g.t.Errorf("%s: %+v with %d bytes, which aren't the disc's", command, r, len(data))
	}
}

// manage asks for a function of task management.
func (g *driver) manage(function uint32, tag uint64) response {
	g.t.Helper()
	b := le.AppendUint64(append(le.AppendUint32(make([]byte, 4), function), g.lun[:]...), tag)
	g.must(g.m.Write(controlAt, append(b, 0xee)))
	g.add(controlQueue, []virtio.Segment{{Addr: controlAt, Len: 24}}, []virtio.Segment{{Addr: controlAt + 24, Len: 1}})
	if used := g.rings[controlQueue].Used(); len(used) != 1 || used[0].Len != 1 {
		g.t.Fatalf("function %d: used %v", function, used)
	}
	return response(g.m.Bytes()[controlAt+24])
}

func read10(block uint32, blocks uint16) []byte {
	return be.AppendUint16(append(be.AppendUint32([]byte{opRead10, 0}, block), 0), blocks)
}
