package modelguest

import (
	"bytes"
	"net/netip"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
)

// MemoryMiB is the least memory that the guest runs in.
const MemoryMiB = 32

// Tick is the period of the guest's timer. It is long, so that many pairs can wait side by side.
const Tick = 100 * time.Millisecond

// Where things lie in guest memory, above the kernel that the host has loaded.
const (
	variablesAt = 0x200000
	ringsAt     = 0x210000
	requestsAt  = 0x260000 // header and status of each disk request
	unloggedAt  = 0x270000
	sessionsAt  = 0x280000
	blocksAt    = 0x300000  // what Load.Blocks are written from, and read into
	tableAt     = 0x400000  // the store, as it is on the disk
	receivedAt  = 0x600000  // netBuffers of receiveBuffer bytes
	sentAt      = 0x700000  // netBuffers of replyBuffer bytes
	socketAt    = 0x780000  // where a stream's payload is copied to
	streamAt    = 0x800000  // what a stream is sent from
	bulkAt      = 0xc00000  // what a Bulk is written from, and read into
	heapAt      = 0x1000000 // what Load.Pages writes: all the rest
)

// variable is the address of a word in guest memory.
type variable uint64

const (
	setupStep variable = variablesAt + 8*iota
	lastRead           // from a device
	bootID
	ownIP
	phase
	eoisOwed
	notifyOwed // to the receive queue
	echoTick   // at which the console is polled next; 0: never
	echoStep
	lastIn // from a port
	ticks
	ticksWorked
	diskRequests // under way, or being queued
	descriptors  // that they take
	nextFrame    // in the used ring
	requestsSeen // orders the sessions by their last use
	damaged      // not 0: memory or disk has returned other data than was written
	ending       // see endings
	pagesPerTick
	blocksPerTick
	spinning
	pagesOwed // of this tick
	pagesWritten
	pagesGoal // that each CPU writes up to at once, whatever its load
	blocksWritten
	blocksChecked
	spun
	bulkOp
	bulkCount
	bulkSize
	bulkStride
	bulkSeed
	bulkQueued
	bulkDone
	sectors     // of the disk, as last read from its device
	sectorsOwed // not 0: that is to be read again
	streamReceived
	streamSent
	streamLimit   // of the client's window
	streamHeaders // of its last segment; the last of these, as it has dataAt bytes
)

// Add new variables at the end of these. The others must keep their addresses, because a guest
// moves between this model and that of the last release.
const (
	dataMiB variable = variablesAt + mem.PageSize/2 + 8*iota
	memoryGiB
	blocksOwed
	periodOwed // not 0: the timer is to get this period, in ns
	bulkSkip
)

// The phases of the main loop. Each begins when the disk has completed the one before.
const (
	booting = iota
	serving
	queuing // this one doesn't wait
	written
	flushed
	replied
	readBack
	ended
)

// guest has no state of its own, so a copy of memory is a copy of it.
type guest struct {
	m          *mem.Memory
	cpu        *core
	id, cpus   uint64         // this CPU's number, and how many there are
	concurrent bool           // it runs while the devices work
	mark       func(page int) // as dirty
}

// must is for accesses to memory, which fail only if it is smaller than MemoryMiB.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (g guest) view(addr, n uint64) []byte {
	b, err := g.m.View(addr, n)
	must(err)
	return b
}

func (g guest) write(addr uint64, b []byte) {
	copy(g.view(addr, uint64(len(b))), b)
	if addr >= mem.HighBase {
		addr -= mem.HighBase - mem.LowMax
	}
	for page := addr / mem.PageSize; page*mem.PageSize < addr+uint64(len(b)); page++ {
		g.mark(int(page))
	}
}

// load16 reads what a device may write at the same time.
func (g guest) load16(addr uint64) uint16 {
	v, err := g.m.Uint16(addr)
	must(err)
	return v
}

// own is this CPU's instance of a variable. The first CPU's is the variable itself.
func (g guest) own(v variable) variable { return v + variable(g.id*mem.PageSize) }

func (g guest) get(v variable) uint64 { return le.Uint64(g.view(uint64(v), 8)) }

func (g guest) set(v variable, x uint64) { g.write(uint64(v), le.AppendUint64(make([]byte, 0, 8), x)) }

// next counts a variable up, and returns what it was.
func (g guest) next(v variable) uint64 {
	x := g.get(v)
	g.set(v, x+1)
	return x
}

// The local APIC. All vectors have one priority, so interrupts don't nest.
const (
	timerVector, deviceVector = 0x30, 0x31

	apicEOI, apicSpurious              = chipset.APICBase + 0xb0, chipset.APICBase + 0xf0
	apicTimer, apicCount, apicDivide   = chipset.APICBase + 0x320, chipset.APICBase + 0x380, chipset.APICBase + 0x3e0
	apicEnabled, periodic, divideByOne = 0x1ff, 1 << 17, 0xb
)

var (
	enableAPIC = []exit{mmio(apicSpurious, 4, apicEnabled)}
	startTimer = []exit{mmio(apicDivide, 4, divideByOne), mmio(apicTimer, 4, periodic|timerVector), mmio(apicCount, 4, uint32(Tick))}
)

// furtherSetup is the setup of all CPUs but the first.
var furtherSetup = slices.Concat(enableAPIC, startTimer)

// firstSetup are the accesses that bring up the devices and the timer.
var firstSetup = slices.Concat(
	enableAPIC,
	startDevice(diskSlot, featureFlush, diskQueue),
	startDevice(netSlot, featureMergeable|offloads, receiveQueue, sendQueue),
	startTimer,
)

func (g guest) interrupt(vector uint8) {
	g.next(g.own(eoisOwed))
	if vector == timerVector {
		g.next(g.own(ticks))
	}
}

// step runs the guest for some microseconds.
func (g guest) step() exit {
	setup := firstSetup
	if g.id > 0 {
		setup = furtherSetup
	}
	switch eois := g.own(eoisOwed); {
	case g.get(g.own(setupStep)) < uint64(len(setup)):
		return setup[g.next(g.own(setupStep))]
	case g.get(eois) > 0:
		g.set(eois, g.get(eois)-1)
		return mmio(apicEOI, 4, 0)
	case g.id > 0:
		g.beginTick()
		return g.idle()
	case g.get(notifyOwed) > 0:
		g.set(notifyOwed, 0)
		return receiveQueue.notification()
	case g.get(periodOwed) > 0:
		period := g.get(periodOwed)
		g.set(periodOwed, 0)
		return mmio(apicCount, 4, uint32(period))
	case g.get(sectorsOwed) > 0:
		g.set(sectorsOwed, 0)
		return readSectors
	case g.get(echoTick) > 0 && g.get(echoTick) <= g.get(ticks):
		return g.echo()
	case g.get(phase) == queuing:
		return g.queueBulk()
	case !g.diskDone():
		return g.idle()
	}
	switch g.get(phase) {
	case booting:
		return g.boot()
	case serving:
		return g.serve()
	case written:
		if g.checkBulk(); g.get(bulkQueued) < g.get(bulkCount) {
			g.set(phase, queuing)
			return exit{}
		}
		g.request(opFlush, 0, 0, 0)
		return g.submit(flushed)
	case flushed:
		g.set(phase, replied)
		return sendQueue.publish(g)
	case replied:
		if n := g.get(ending); n != 0 {
			g.set(phase, ended)
			return endings[n-1].exit
		}
		g.readBlock()
		return g.submit(readBack)
	case readBack:
		g.checkBlock()
		g.set(phase, serving)
		return exit{}
	}
	return halt
}

// endings are the commands by which the guest ends, each with its last exit. The variable ending
// counts them from 1.
var endings = []struct {
	command string
	exit    exit
}{
	{"POWEROFF", out(chipset.PM1Control, 2, 1<<13)},
	{"REBOOT", out(chipset.ResetPort, 1, 6)},
	{"TRIPLEFAULT", exit{reason: kvm.ExitShutdown}},
	{"PANIC", out(chipset.PanicPort, 1, chipset.Panicked)},
	{"HALT", haltForGood},
	{"KVMFAIL", exit{reason: kvm.ExitInternalError}},
}

// ipArgument is the kernel argument that has the guest's address.
const ipArgument = "model.ip="

// boot reads what the loader has left (Linux's struct boot_params), and the store from the disk.
func (g guest) boot() exit {
	const cmdlinePointer, setupDataPointer, setupDataHeader = 0x228, 0x250, 16
	params := g.view(g.cpu.state.Regs.RSI, mem.PageSize)
	g.set(bootID, le.Uint64(g.view(le.Uint64(params[setupDataPointer:])+setupDataHeader, 8))) // random
	cmdline, _, _ := bytes.Cut(g.view(uint64(le.Uint32(params[cmdlinePointer:])), 2048), []byte{0})
	_, text, _ := bytes.Cut(cmdline, []byte(ipArgument))
	text, _, _ = bytes.Cut(text, []byte(" "))
	if ip, err := netip.ParseAddr(string(text)); err == nil { // else it answers nobody
		g.write(uint64(ownIP), ip.AsSlice())
	}
	for n := range uint16(netBuffers) {
		receiveQueue.describe(g, n, receivedAt+uint64(n)*receiveBuffer, receiveBuffer, deviceWrites)
		receiveQueue.add(g, n)
	}
	g.publishBuffers()
	for at := uint64(0); at < tableBytes; at += maxSegment {
		g.request(opRead, tableOnDisk+at, tableAt+at, maxSegment)
	}
	return g.submit(flushed)
}

// serve executes the requests that have come and the work of a tick, as one commit.
func (g guest) serve() exit {
	if sendQueue.outstanding(g) > 0 {
		return sendQueue.notification()
	}
	g.receive()
	g.sendStream()
	if g.beginTick() {
		g.cpu.mappedGiB.Store(g.get(memoryGiB))
		g.oweBlocks()
	}
	g.writeBlocks()
	switch {
	case g.get(diskRequests) > 0, g.get(bulkQueued) < g.get(bulkCount):
		return g.submit(written)
	case sendQueue.outstanding(g) > 0:
		g.set(phase, flushed)
		return exit{}
	case g.get(nextFrame) != uint64(receiveQueue.used(g)):
		return exit{}
	}
	return g.idle()
}
