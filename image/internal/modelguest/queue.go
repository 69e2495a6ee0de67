package modelguest

import (
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Where hvd/board puts the devices, as firmware would.
const (
	netSlot, diskSlot = 2, 4
	barMemory, barIO  = 0xfe000000, 0xc000
)

const (
	netBuffers                 = 256
	receiveBuffer, replyBuffer = 4096, 2048

	featureMergeable = 1 << 15
	offloads         = 1<<0 | 1<<1 | 1<<7 | 1<<11 // CSUM, GUEST_CSUM, GUEST_TSO4, HOST_TSO4
	featureFlush     = 1 << 9
)

// queue is a split virtqueue (VIRTIO 1.2, section 2.7) with a page for each of its three parts.
type queue struct {
	slot, index, size uint16
	at                uint64
}

var (
	receiveQueue = queue{netSlot, 0, netBuffers, ringsAt}
	sendQueue    = queue{netSlot, 1, netBuffers, ringsAt + 0x3000}
	diskQueue    = queue{diskSlot, 0, 256, ringsAt + 0x6000}
)

func (q queue) availAt() uint64 { return q.at + 0x1000 }

func (q queue) usedAt() uint64 { return q.at + 0x2000 }

// added counts the chains, those that the device hasn't been shown yet included.
func (q queue) added() variable { return variable(q.usedAt() - 8) }

// startDevice is the initialization of sections 3.1.1 and 4.1.5, with MSI-X. It accepts those of
// the wanted features that are offered, and reads nothing else.
func startDevice(slot uint32, wanted uint32, queues ...queue) []exit {
	const configAddress, configData, command, msix = 0xcf8, 0xcfc, 0x04, 0x40
	bar := barMemory + uint64(slot)*virtio.MemSize
	all := []exit{
		out(configAddress, 4, 1<<31|slot<<11|command), out(configData, 2, 7), // bus master
		out(configAddress, 4, 1<<31|slot<<11|msix), out(configData+2, 2, 1<<15),
		mmio(bar+0x1800, 4, chipset.APICBase), mmio(bar+0x1808, 4, deviceVector), mmio(bar+0x180c, 4, 0),
		mmio(bar+0x14, 1, 0x3), // ACKNOWLEDGE, DRIVER
		{reason: kvm.ExitMMIO, addr: bar + 0x04, size: 4, into: lastRead},
		{reason: kvm.ExitMMIO, addr: bar + 0x0c, size: 4, value: wanted, masked: true},
		mmio(bar+0x08, 4, 1), mmio(bar+0x0c, 4, virtio.FeatureVersion1>>32),
		mmio(bar+0x14, 1, 0xb), // FEATURES_OK
	}
	for _, q := range queues {
		all = append(all,
			mmio(bar+0x16, 2, uint32(q.index)), mmio(bar+0x18, 2, uint32(q.size)), mmio(bar+0x1a, 2, 0),
			mmio(bar+0x20, 4, uint32(q.at)), mmio(bar+0x28, 4, uint32(q.availAt())), mmio(bar+0x30, 4, uint32(q.usedAt())),
			mmio(bar+0x1c, 2, 1))
	}
	return append(all, mmio(bar+0x14, 1, 0xf)) // DRIVER_OK
}

// readSectors reads the low half of the disk's capacity from its configuration.
var readSectors = exit{reason: kvm.ExitMMIO, addr: barMemory + diskSlot*virtio.MemSize + 0x2000, size: 4, into: sectors}

// Flags of a descriptor.
const chained, deviceWrites = 1, 2

// describe writes descriptor n. One that is chained goes on with the next.
func (q queue) describe(g guest, n uint16, addr uint64, size uint32, flags uint16) {
	b := le.AppendUint32(le.AppendUint64(nil, addr), size)
	g.write(q.at+16*uint64(n), le.AppendUint16(le.AppendUint16(b, flags), n+1))
}

// add puts a chain into the available ring. The device sees it after publish.
func (q queue) add(g guest, head uint16) {
	g.write(q.availAt()+4+2*(g.next(q.added())%uint64(q.size)), le.AppendUint16(nil, head))
}

// publish shows the device what was added, and returns the notification if it wants one.
func (q queue) publish(g guest) exit {
	const noNotify = 1
	// With the flags, which are 0: Go copies four bytes by one store, but two bytes by two.
	g.write(q.availAt(), le.AppendUint32(nil, uint32(g.get(q.added()))<<16))
	mem.Fence() // section 2.7.13.4.1
	if q.outstanding(g) == 0 || g.load16(q.usedAt())&noNotify != 0 {
		return exit{}
	}
	return q.notification()
}

func (q queue) notification() exit {
	return out(barIO+q.slot*virtio.IOSize+2*q.index, 2, uint32(q.index))
}

func (q queue) used(g guest) uint16 { return g.load16(q.usedAt() + 2) }

func (q queue) outstanding(g guest) uint16 { return uint16(g.get(q.added())) - q.used(g) }

// usedChain is the nth entry of the used ring.
func (q queue) usedChain(g guest, n uint16) (head uint16, size uint32) {
	b := g.view(q.usedAt()+4+8*uint64(n%q.size), 8)
	return le.Uint16(b), le.Uint32(b[4:])
}

const (
	opRead, opWrite, opFlush = blk.OpRead, blk.OpWrite, blk.OpFlush

	maxSegment  = 64 << 10 // bytes, the device's size_max
	requestSize = 32       // its header, and the status at 16
)

// request queues a disk request for size bytes at an offset of the disk and an address in memory.
func (g guest) request(op blk.Op, offset, addr uint64, size uint32) {
	n := g.next(diskRequests)
	header, d := requestsAt+n*requestSize, uint16(g.get(descriptors))
	g.write(header, append(le.AppendUint64(le.AppendUint64(nil, uint64(op)), offset/blk.SectorSize), 0xff))
	diskQueue.add(g, d)
	diskQueue.describe(g, d, header, 16, chained)
	flags := uint16(chained)
	if op == opRead {
		flags |= deviceWrites
	}
	for at := uint32(0); at < size; at += maxSegment {
		d++
		diskQueue.describe(g, d, addr+uint64(at), min(size-at, maxSegment), flags)
	}
	diskQueue.describe(g, d+1, header+16, 1, deviceWrites)
	g.set(descriptors, uint64(d+2))
}

// submit hands the queued requests to the disk. The phase begins when they are done.
func (g guest) submit(then uint64) exit {
	g.set(phase, then)
	return diskQueue.publish(g)
}

// diskDone reports whether all requests are complete, and notes those that have failed.
func (g guest) diskDone() bool {
	if diskQueue.outstanding(g) > 0 {
		return false
	}
	if count := g.get(diskRequests); count > 0 {
		for n := range count {
			if g.view(requestsAt+n*requestSize+16, 1)[0] != blk.StatusOK {
				g.next(damaged)
			}
		}
		g.set(diskRequests, 0)
		g.set(descriptors, 0)
	}
	return true
}
