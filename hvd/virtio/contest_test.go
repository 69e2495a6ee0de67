package virtio_test

import (
	"encoding/binary"
	"testing"

	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/virtio/cd"
	"github.com/duet-ft/duet/hvd/virtio/input"
	"github.com/duet-ft/duet/hvd/virtio/net"
	"github.com/duet-ft/duet/hvd/virtio/rng"
	"github.com/duet-ft/duet/hvd/virtio/virtiotest"
	"github.com/duet-ft/duet/hvd/virtio/vsock"
)

var le = binary.LittleEndian

// rig is a real device whose guest runs meanwhile, and the driver of one of its queues. Like a
// guest, the driver goes straight to the memory, so it can run on another thread.
type rig struct {
	t        *testing.T
	bus      virtio.Bus
	fence    func()
	mutation mutation
	eventIdx bool
	memories []*mem.Memory

	dev        *virtio.Transport
	queue      int
	size       uint16
	interrupts int

	avail, used []byte // the rings as the driver sees them
	added, seen uint16
}

func newRig(t *testing.T, eventIdx bool) *rig {
	r := &rig{t: t, eventIdx: eventIdx, size: 8, fence: func() {}, mutation: intact}
	t.Cleanup(r.close)
	r.bus = virtio.Bus{Mem: r.newMemory(memSize), INTx: func(bool) {}, MSI: func(uint64, uint32) { r.interrupts++ }, Fence: func() {
		if r.mutation != noFence {
			r.fence()
		}
	}}
	return r
}

func (r *rig) newMemory(size uint64) *mem.Memory {
	m, err := mem.New(size)
	r.must(err)
	r.memories = append(r.memories, m)
	return m
}

func (r *rig) close() {
	for _, m := range r.memories {
		m.Close()
	}
	r.memories = nil
}

// drive starts a device. Each chain of the queue will have the request, if any, and room bytes.
func (r *rig) drive(dev *virtio.Transport, queue int, request []byte, room uint32) {
	const descNext, descWrite, mergeBuffers = 1, 2, 1 << 15
	features := virtio.FeatureVersion1 | dev.ReadMem(0x04, 4)&mergeBuffers
	if r.eventIdx {
		features |= virtio.FeatureEventIdx
	}
	rings := make([]*virtiotest.Ring, len(dev.Queues))
	for q := range rings {
		rings[q] = virtiotest.NewRing(r.t, r.bus.Mem, ringAt+uint64(q)*virtiotest.RingBytes, r.size)
	}
	ring, memory := rings[queue], r.bus.Mem.Bytes()
	copy(memory[bufAt:], request)
	ring.PutDesc(0, bufAt, uint32(len(request)), descNext, 1)
	ring.PutDesc(1, bufAt+mem.PageSize, room, descWrite, 0)
	r.dev, r.queue = dev, queue
	r.avail, r.used = memory[ring.Avail:][:6+2*r.size], memory[ring.Use:][:6+8*r.size]
	dev.ConfigWrite(0x42, 2, 0x8000) // MSI-X on
	virtiotest.Start(r.t, dev, features, 0x30, rings...)
}

// add makes a chain available, and reports whether the device wants a notification. All entries of
// the ring name descriptor 0.
func (r *rig) add() (notify bool) {
	r.added++
	le.PutUint16(r.avail[2:], r.added)
	mem.Fence()
	if r.eventIdx {
		return le.Uint16(r.used[4+8*r.size:]) == r.added-1
	}
	return le.Uint16(r.used)&1 == 0
}

// mute takes what was used, and turns interrupts off.
func (r *rig) mute() {
	r.seen, r.interrupts = le.Uint16(r.used[2:]), 0
	le.PutUint16(r.avail, 1)
	le.PutUint16(r.avail[4+2*r.size:], r.seen-1)
}

// listen turns them on, and reports whether something was used meanwhile.
func (r *rig) listen() (found bool) {
	if r.eventIdx {
		le.PutUint16(r.avail[4+2*r.size:], r.seen)
	} else {
		le.PutUint16(r.avail, 0)
	}
	mem.Fence()
	return le.Uint16(r.used[2:]) != r.seen
}

// waiting is how many chains the device hasn't used.
func (r *rig) waiting() uint16 { return r.added - le.Uint16(r.used[2:]) }

func (r *rig) poll() {
	for r.mutation != noSecondLook && r.dev.Poll() {
	}
}

func (r *rig) notifyIf(wanted bool) {
	if wanted {
		r.dev.WriteIO(uint16(2 * r.queue))
		r.poll()
	}
}

func (r *rig) newNet(out func([]byte)) *net.Device {
	return net.NewAnnouncing([6]byte{2}, 0, virtio.Spec{}, r.bus, out)
}

func (r *rig) newVsock() *vsock.Device {
	d, err := vsock.New(3, virtio.Spec{}, r.bus, func([]byte) {})
	r.must(err)
	return d
}

func (r *rig) newDisk() *blk.Device {
	d, err := blk.NewLong(blk.Config{Sectors: 8}, virtio.Spec{}, r.bus, func(blk.Request) {})
	r.must(err)
	return d
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// A contest is one round of a device against its driver. device and driver run at the same time.
// lost delivers the notification that the driver sent, if any, and says what would wait for ever.
type contest struct {
	prepare, device, driver func()
	lost                    func() string
}

func lostIf(lost bool, what string) string {
	if lost {
		return what + " is lost"
	}
	return ""
}

// A contest with mutations has only one fence in its way, so that no other makes up for it.
var contests = []struct {
	name      string
	mutations []mutation
	make      func(*rig) contest
}{
	{tight + "used index", []mutation{noFence}, tightInterrupt},
	{tight + "available index", []mutation{noFence, noSecondLook}, tightNotification},
	{"receive", []mutation{noFence}, frameArrives},
	{"vsock receive", []mutation{noFence, noSecondLook}, packetNeedsBuffer},
	{"AwaitMore", []mutation{noFence, noSecondLook}, frameNeedsBuffers},
	{"tablet events", nil, reportNeedsBuffers},
	{"vsock events", nil, resetNeedsBuffer},
	{"disk", nil, func(r *rig) contest { return requests(r, &r.newDisk().Transport, 0, getID, 21) }},
	{"transmit", nil, func(r *rig) contest { return requests(r, &r.newNet(func([]byte) {}).Transport, 1, frame, 0) }},
	{"net control", nil, func(r *rig) contest { return requests(r, &r.newNet(nil).Transport, 2, []byte{3, 0}, 1) }},
	{"vsock transmit", nil, func(r *rig) contest { return requests(r, &r.newVsock().Transport, 1, packet, 0) }},
	{"tablet status", nil, func(r *rig) contest { return requests(r, &input.New(virtio.Spec{}, r.bus).Transport, 1, nil, 8) }},
	{"rng", nil, func(r *rig) contest {
		return requests(r, &rng.New([32]byte{}, virtio.Spec{}, r.bus).Transport, 0, nil, 8)
	}},
	{"cd", nil, func(r *rig) contest {
		d, err := cd.New(blk.Config{Sectors: 8}, virtio.Spec{}, r.bus, nil)
		r.must(err)
		return requests(r, &d.Transport, 2, make([]byte, 51), 108) // for no target, so answered at once
	}},
}

var (
	frame  = make([]byte, 60)
	packet = make([]byte, vsock.HeaderSize)
	getID  = []byte{0: 8, 15: 0}
)

// A real core lets a load pass a store only while that waits behind a cache miss, and only if all
// from the miss to the load fits into its store buffer: 56 entries on Skylake, for every call and
// spill too. So these contests have a miss, and a device that does nothing but call the transport.
const tight = "tight "

// sink uses every chain that it is notified of.
type sink struct{ virtio.Transport }

func (s *sink) Reset() {}

func (s *sink) Notify(q int) {
	for c, ok := s.Next(q, 1); ok; c, ok = s.Next(q, 1) {
		s.Use(q, virtio.Elem{Head: c.Head})
	}
}

func (r *rig) driveSink() *sink {
	s := &sink{}
	s.Init(virtio.Spec{Queues: 1}, r.bus, s)
	r.size = virtio.MaxQueueSize
	r.drive(&s.Transport, 0, nil, 1)
	return s
}

// tightInterrupt misses at the used entry, since the driver has read the one before.
func tightInterrupt(r *rig) contest {
	s, found, entry := r.driveSink(), false, byte(0)
	return contest{
		prepare: func() { r.add(); r.mute(); s.Next(0, 1); s.Poll() },
		device:  func() { s.Use(0, virtio.Elem{}); s.Signal(0) },
		driver: func() {
			found = r.listen()
			entry |= r.used[4+8*(r.added%r.size)]
		},
		lost: func() string { return lostIf(!found && r.interrupts == 0, "an interrupt") },
	}
}

// tightNotification misses in memory that is larger than the caches.
func tightNotification(r *rig) contest {
	const size = 64 << 20
	m := r.newMemory(size)
	r.must(m.Populate()) // a page fault is a fence
	s, cold, at := r.driveSink(), m.Bytes(), 0
	c := needsBuffer(r, 0, func() {
		at = (at + 1_000_003*64) % size
		cold[at], cold[size-1-at] = 1, 1
		s.AskNotify(0, true)
	})
	c.prepare = func() { s.AskNotify(0, false) }
	return c
}

// frameArrives while the driver turns interrupts on.
func frameArrives(r *rig) contest {
	d, found := r.newNet(nil), false
	r.drive(&d.Transport, 0, nil, 2048)
	return contest{
		prepare: func() { r.add(); r.mute() },
		device:  func() { d.Receive(frame); r.poll() },
		driver:  func() { found = r.listen() },
		lost:    func() string { return lostIf(r.waiting() > 0 || !found && r.interrupts == 0, "an interrupt") },
	}
}

// needsBuffer has a device run out of buffers while the driver adds the one that it lacks.
func needsBuffer(r *rig, present int, give func()) contest {
	notify := false
	return contest{
		prepare: func() {
			for range present {
				r.notifyIf(r.add())
			}
		},
		device: func() { give(); r.poll() },
		driver: func() { notify = r.add() },
		lost: func() string {
			r.notifyIf(notify)
			return lostIf(r.waiting() > 0, "a notification")
		},
	}
}

func packetNeedsBuffer(r *rig) contest {
	d := r.newVsock()
	r.drive(&d.Transport, 0, nil, 2048)
	return needsBuffer(r, 0, func() { d.Receive(packet) })
}

func resetNeedsBuffer(r *rig) contest {
	d := r.newVsock()
	r.drive(&d.Transport, 2, nil, 4)
	return needsBuffer(r, 0, d.TransportReset)
}

func reportNeedsBuffers(r *rig) contest {
	d := input.New(virtio.Spec{}, r.bus)
	r.drive(&d.Transport, 0, nil, 8)
	return needsBuffer(r, 2, func() { d.Point(1, 1, 0) }) // X, Y and the end of the report
}

// frameNeedsBuffers is the host's loop with a frame that takes two buffers, of which one is there.
func frameNeedsBuffers(r *rig) contest {
	d, notify := r.newNet(nil), false
	r.drive(&d.Transport, 0, nil, 40)
	deliver := func() {
		for !d.Receive(frame) && d.AwaitBuffers() && r.mutation != noSecondLook {
		}
		r.poll()
	}
	return contest{
		prepare: func() { r.add() },
		device:  deliver,
		driver:  func() { notify = r.add() },
		lost: func() string {
			if r.notifyIf(notify); notify && r.waiting() > 0 {
				deliver()
			}
			return lostIf(r.waiting() > 0, "a notification")
		},
	}
}

// requests has a device answer one request while the driver adds another and turns interrupts on.
func requests(r *rig, dev *virtio.Transport, queue int, request []byte, room uint32) contest {
	r.drive(dev, queue, request, room)
	var notify, found bool
	return contest{
		prepare: func() { r.add(); r.mute() },
		device:  func() { r.notifyIf(true) },
		driver:  func() { notify, found = r.add(), r.listen() },
		lost: func() string {
			r.notifyIf(notify)
			return lostIf(r.waiting() > 0, "a notification") + lostIf(!found && r.interrupts == 0, "an interrupt")
		},
	}
}
