// Package hostile makes a guest that misuses all of its virtual hardware, from its first instruction on.
//
// # Place
//
// image/boottest runs it beside a guest whose clients must not notice. The guest is a kernel without an operating system, and image/smallguest puts it
// on a disk. The package imports nothing of ours. Registers and rings are those of VIRTIO 1.2, sections 2.7 and 4.1.4.
package hostile

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
)

const (
	// MemoryMiB and Cmdline are what its definition needs.
	MemoryMiB = 32
	Cmdline   = "root=/dev/vda"
	// RoundOver is what the guest writes to its console when it has done all once. It then begins again.
	RoundOver = "hostile: a round is over"
)

// Config says which guest to make.
type Config struct {
	Seed uint64
	MAC  [6]byte // of its network card
	CID  uint64  // of its vsock
	// Claims are addresses for which it answers ARP.
	Claims []netip.Addr
}

// Slots of the devices on PCI, and where hvd/board has their registers.
const (
	net, vsock, disk = 2, 3, 4

	registersAt, registersSize = 0xfe000000, 0x4000
	bellsAt                    = 0x3000
	queueSize                  = 16
)

// Flags of a descriptor.
const next, written = 1, 2

// guest is one that is being made.
type guest struct {
	code
	data []byte
	rand *rand.Rand
}

// Busy is a kernel that only computes, and comes to an exit now and then.
func Busy() []byte {
	var c code
	c.forever(func() {
		c.repeat(100_000, func() {})
		c.out(0x80, 1, 0)
	})
	return elf(c, []byte{0})
}

// Kernel makes the hostile guest.
func Kernel(cfg Config) []byte {
	g := &guest{rand: rand.New(rand.NewPCG(cfg.Seed, 0))}
	g.forever(func() {
		g.say("hostile: floods")
		g.repeat(2000, func() { g.out(serialPort, 1, 'x') })
		g.floodNetwork(cfg)
		g.floodVsock(cfg.CID)
		g.floodDisk()
		g.repeat(2000, func() { g.ring(net, 1) })
		g.dirty(16<<20, 2048)
		g.say("hostile: random descriptors")
		for range 8 {
			g.randomQueues()
		}
		g.say("hostile: random registers")
		for range 1000 {
			g.randomWrite()
		}
		g.say(RoundOver)
	})
	return elf(g.code, g.data)
}

// put adds to the guest's data, and returns the address.
func (g *guest) put(b []byte) uint32 {
	g.data = append(g.data, make([]byte, -len(g.data)&15)...)
	g.data = append(g.data, b...)
	return uint32(dataAt + len(g.data) - len(b))
}

func descriptor(addr uint64, size uint32, flags, following uint16) []byte {
	return le.AppendUint16(le.AppendUint16(le.AppendUint32(le.AppendUint64(nil, addr), size), flags), following)
}

// buffer is a descriptor of these bytes.
func (g *guest) buffer(b []byte, flags, following uint16) []byte {
	return descriptor(uint64(g.put(b)), uint32(len(b)), flags, following)
}

func registers(slot uint32) uint32 { return registersAt + slot*registersSize }

func (g *guest) ring(slot, queue uint32) { g.store(registers(slot)+bellsAt+2*queue, 2, queue) }

func (g *guest) configure(slot, offset, value uint32) {
	g.out(0xcf8, 4, 1<<31|slot<<11|offset)
	g.out(0xcfc, 4, value)
}

// start resets a device, and starts one queue with these descriptors. heads are the entries of its ring, again and again. It returns where the
// ring's index is.
func (g *guest) start(slot, queue uint32, table []byte, heads ...uint16) (index uint32) {
	const status, featureSelect, feature, queueSelect, size, enable, rings = 20, 8, 12, 22, 24, 28, 32
	available := make([]byte, 4)
	for i := range queueSize + 1 {
		available = le.AppendUint16(available, heads[i%len(heads)])
	}
	places := []uint32{g.put(slices.Concat(table, make([]byte, 16*queueSize))), g.put(available), g.put(make([]byte, 8+8*queueSize))}
	r := registers(slot)
	g.configure(slot, 0x10, r) // random writes have moved it
	g.configure(slot, 0x04, 7)
	g.store(places[1]+2, 2, 0)
	for _, w := range [][3]uint32{{status, 1, 0}, {status, 1, 3}, {featureSelect, 4, 1}, {feature, 4, 1}, {status, 1, 11}, {queueSelect, 2, queue}, {size, 2, queueSize}} {
		g.store(r+w[0], int(w[1]), w[2])
	}
	for i, at := range places {
		g.store(r+rings+8*uint32(i), 4, at)
		g.store(r+rings+8*uint32(i)+4, 4, 0)
	}
	g.store(r+enable, 2, 1)
	g.store(r+status, 1, 15)
	return places[1] + 2
}

// flood offers the ring's entries, one for each ring of the bell, without a look at what the device has finished.
func (g *guest) flood(times, slot, queue uint32, table []byte, heads ...uint16) {
	index := g.start(slot, queue, table, heads...)
	g.repeat(times, func() {
		g.add(index, 1)
		g.ring(slot, queue)
	})
}

// floodNetwork sends ARP answers for others' addresses, a frame from another MAC address, and a large one to nobody.
func (g *guest) floodNetwork(cfg Config) {
	everybody, nobody := slices.Repeat([]byte{0xff}, 6), []byte{2, 0, 0, 0, 0, 1}
	frames := [][]byte{
		slices.Concat(everybody, nobody, []byte{0x88, 0xb5}, make([]byte, 46)),
		slices.Concat(nobody, cfg.MAC[:], []byte{0x88, 0xb5}, make([]byte, 1500)),
	}
	for _, a := range cfg.Claims {
		arp := []byte{0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 2}
		frames = append(frames, slices.Concat(everybody, cfg.MAC[:], arp, cfg.MAC[:], a.AsSlice(), cfg.MAC[:], a.AsSlice(), make([]byte, 18)))
	}
	var table []byte
	var heads []uint16
	for i, f := range frames {
		table, heads = append(table, g.buffer(append(make([]byte, 12), f...), 0, 0)...), append(heads, uint16(i))
	}
	g.flood(256, net, 1, table, heads...)
}

// floodVsock sends data on a connection that isn't there (VIRTIO 1.2, section 5.10.6).
func (g *guest) floodVsock(cid uint64) {
	const size, stream, data = 4096, 1, 5
	packet, _ := binary.Append(nil, le, struct {
		From, To               uint64
		FromPort, ToPort, Size uint32
		Type, Op               uint16
		Flags, Room, Forwarded uint32
	}{From: cid, To: 2, FromPort: 1, ToPort: 1, Size: size, Type: stream, Op: data})
	g.flood(256, vsock, 1, g.buffer(append(packet, make([]byte, size)...), 0, 0), 0)
}

// floodDisk writes behind the file system and beyond the disk's end, and flushes (section 5.2.6).
func (g *guest) floodDisk() {
	const write, flush = 1, 4
	request := func(kind uint32, sector uint64) []byte {
		return le.AppendUint64(le.AppendUint64(nil, uint64(kind)), sector)
	}
	content := make([]byte, 32<<10)
	table := slices.Concat(
		g.buffer(request(write, ScratchAt/512), next, 1), g.buffer(content, next, 2), g.buffer([]byte{0}, written, 0),
		g.buffer(request(write, 1<<40), next, 1),
		g.buffer(request(flush, 0), next, 2),
	)
	g.flood(queueSize, disk, 0, table, 0, 3, 4)
}

// ScratchAt is where it writes to its disk, in bytes. The disk has to have one MiB more.
const ScratchAt = 32 << 20

// anywhere is an address where the guest's code isn't: in a place for that, outside of memory, or at its very end.
func (g *guest) anywhere() uint64 {
	const playground = 24 << 20
	return []uint64{playground + g.rand.Uint64N(1<<20), MemoryMiB<<20 - g.rand.Uint64N(64), g.rand.Uint64() | 1<<31, registersAt}[g.rand.IntN(4)]
}

// number is small, a power of two, or anything.
func (g *guest) number() uint32 {
	return []uint32{g.rand.Uint32N(20), 1<<g.rand.IntN(32) - g.rand.Uint32N(2), g.rand.Uint32()}[g.rand.IntN(3)]
}

// randomQueues gives a queue of each device descriptors that loop, point anywhere and have any length.
func (g *guest) randomQueues() {
	for _, q := range [][2]uint32{{net, 0}, {net, 1}, {vsock, 0}, {vsock, 1}, {vsock, 2}, {disk, 0}} {
		var table []byte
		var heads []uint16
		for range queueSize {
			table = append(table, descriptor(g.anywhere(), g.number(), uint16(g.rand.IntN(8)), uint16(g.number()))...)
			heads = append(heads, uint16(g.rand.IntN(queueSize+1)))
		}
		g.add(g.start(q[0], q[1], table, heads...), uint16(g.number()))
		g.ring(q[0], q[1])
	}
}

// randomWrite writes to PIC, PIT, the configuration of PCI, or a device's registers.
func (g *guest) randomWrite() {
	slot := net + g.rand.Uint32N(3)
	switch g.rand.IntN(3) {
	case 0:
		ports := []uint16{0x20, 0x21, 0xa0, 0xa1, 0x4d0, 0x4d1, 0x40, 0x41, 0x42, 0x43, 0x61}
		g.out(ports[g.rand.IntN(len(ports))], 1, g.rand.Uint32())
	case 1:
		g.configure(g.rand.Uint32N(6), 4*g.rand.Uint32N(64), g.number()|1<<31) // a device that is moved stays outside of memory
	default:
		size := 1 << g.rand.IntN(3)
		offset := []uint32{0, 0x1000, 0x1800, 0x2000, bellsAt}[g.rand.IntN(5)] + g.rand.Uint32N(32)&^uint32(size-1) // not the rings' addresses
		g.store(registers(slot)+offset, size, g.number())
	}
}
