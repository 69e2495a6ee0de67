// Package modelguest is a guest that needs no KVM: Go code behind machine.Core, with all its state
// in guest memory. Everything around it is the product's: it is loaded from its disk as a kernel
// is, drives the virtio disk and network card, and is recorded, replayed and transferred as Linux
// is. With checkpoints it has up to 8 CPUs: the first one serves, and all write and check pages.
//
// It serves a key-value store with Redis' replies, so that the clients of image/load judge it.
// A request is answered after its write and a flush.
//
// # Place
//
// Native hosts run it (image/internal/native). No image can contain it, as hvd imports nothing of
// image's.
//
//	core.go      the CPU: exits, interrupts, kicks and counted traps
//	cores.go     the CPUs of a machine that takes checkpoints
//	guest.go     what runs on it: memory layout, boot, main loop
//	queue.go     the driver's side of a virtqueue
//	nic.go       frames in and out
//	console.go   the serial port
//	server.go    sessions and commands
//	load.go      memory that it writes by itself, and checks; blocks.go: the same on its disk
//	profile.go   the reference VM, and KVM's costs at its size
//	bulk.go      series of disk requests, for benchmarks
//	datagram.go  requests and replies on the network; client.go is the other end
//	stream.go    byte streams in large frames (segment.go); card.go is the other end
//	disk.go      its disk
package modelguest

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
)

var le = binary.LittleEndian

// Host is a machine.Host whose cores run the model guest, whatever kernel was loaded.
type Host struct{}

// Supported implements machine.Host.
func (Host) Supported() uint64 { return kvm.FlagTSC | kvm.FlagSet | kvm.Counted }

// SupportedCPUID implements machine.Host.
func (Host) SupportedCPUID() ([]kvm.CPUID, error) { return nil, nil }

// NewCore implements machine.Host.
func (Host) NewCore(m *mem.Memory, _ uint64, _ []uint32, _ []kvm.CPUID) (machine.Core, error) {
	return newCore(m), nil
}

func newCore(m *mem.Memory) *core {
	c := &core{raw: make([]byte, mem.PageSize)}
	c.page = kvm.NewRunPage(c.raw)
	c.guest = guest{m: m, cpu: c, cpus: 1, mark: m.Mark}
	c.raw[pageReady], c.raw[pageIF] = 1, 1 // the guest never masks interrupts
	return c
}

// Offsets in the run page; see package kvm.
const (
	pageReason = 8
	pageReady  = 12
	pageIF     = 13
	pageExit   = 32
	pageIOData = 2048
)

// exit is how a step of the guest ends. The zero value goes on without one.
type exit struct {
	reason uint32
	addr   uint64 // or port
	size   uint8
	value  uint32
	into   variable // where a read goes; 0: it is a write
	masked bool     // MMIO of those bits of value that lastRead has; HLT with interrupts off
}

func out(port uint16, size uint8, v uint32) exit {
	return exit{reason: kvm.ExitIO, addr: uint64(port), size: size, value: v}
}

func mmio(addr uint64, size uint8, v uint32) exit {
	return exit{reason: kvm.ExitMMIO, addr: addr, size: size, value: v}
}

var (
	halt = exit{reason: kvm.ExitHLT}
	// haltForGood is HLT with interrupts off.
	haltForGood = exit{reason: kvm.ExitHLT, masked: true}
	// syscall is a counted trap: an exit only where the host has asked for one.
	syscall = exit{reason: kvm.ExitTrap}
)

type core struct {
	guest   guest
	raw     []byte
	page    kvm.RunPage
	state   kvm.State // as the loader has set it; the guest never changes it
	kicked  atomic.Bool
	reading variable // for the last exit's answer, until the guest has taken it

	mappedGiB atomic.Uint64 // see switchLog
}

func (c *core) Enter() error {
	c.finishRead()
	for !c.kicked.Swap(false) {
		x := exit{reason: kvm.ExitIRQWindowOpen}
		if !c.page.Window() {
			x = c.guest.step()
		}
		if x != (exit{}) && (x != syscall || c.stopsAtTrap()) {
			c.report(x)
			return nil
		}
	}
	return kvm.ErrInterrupted
}

// stopsAtTrap counts a trap as image/kernel's patch does.
func (c *core) stopsAtTrap() bool {
	n := c.page.Counters()
	if n.Set == 0 {
		return false
	}
	n.Traps++
	n.Kinds[kvm.KindSyscall]++
	return n.Traps >= atomic.LoadUint64(&n.Stop)
}

// report writes an exit into the run page, as struct kvm_run has it.
func (c *core) report(x exit) {
	le.PutUint32(c.raw[pageReason:], x.reason)
	data, writes := c.raw[pageExit:], byte(1)
	if c.reading = x.into; x.into != 0 {
		writes = 0
	}
	switch x.reason {
	case kvm.ExitIO:
		data[0], data[1] = writes, x.size
		le.PutUint16(data[2:], uint16(x.addr))
		le.PutUint32(data[4:], 1)
		le.PutUint64(data[8:], pageIOData)
		le.PutUint32(c.raw[pageIOData:], x.value)
	case kvm.ExitMMIO:
		if x.masked {
			x.value &= uint32(c.guest.get(lastRead))
		}
		le.PutUint64(data, x.addr)
		le.PutUint64(data[8:], uint64(x.value))
		le.PutUint32(data[16:], uint32(x.size))
		data[20] = writes
	case kvm.ExitHLT:
		if x.masked {
			c.raw[pageIF] = 0
		}
	case kvm.ExitTrap:
		le.PutUint64(data, kvm.KindSyscall)
	}
}

func (c *core) Page() *kvm.RunPage { return &c.page }

func (c *core) Finish() (bool, error) {
	c.finishRead()
	return false, nil
}

func (c *core) finishRead() {
	if c.reading == 0 {
		return
	}
	answer := c.raw[pageIOData:]
	if c.page.ExitReason() == kvm.ExitMMIO {
		answer = c.page.MMIO().Data
	}
	c.guest.set(c.reading, uint64(le.Uint32(answer)))
	c.reading = 0
}

func (c *core) Kick() { c.kicked.Store(true) }

func (c *core) TakeKick() bool { return c.kicked.Swap(false) }

func (c *core) Ready() bool { return true }

func (c *core) Interrupt(vector uint8) error {
	c.guest.interrupt(vector)
	return nil
}

func (c *core) State(s *kvm.State) error {
	*s = c.state
	return nil
}

func (c *core) SetState(s *kvm.State) error {
	c.state, *c.page.Regs() = *s, s.Regs
	return nil
}

func (c *core) SetCPUID([]kvm.CPUID) error { return nil }

// The guest marks the pages that it writes in mem.Memory.

func (c *core) LogDirty(on bool) error {
	c.switchLog(on)
	return nil
}

func (c *core) TakeDirty([]uint64) error { return nil }

func (c *core) Close() error { return nil }
