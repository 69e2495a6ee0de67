package kvm

import (
	"fmt"
	"sync/atomic"
	"unsafe"
)

// RunPage is the memory by which a virtual CPU tells of its exits, and is told how to go on. The
// package comment has its layout.
type RunPage struct {
	page     []byte
	counters *Counters
	regs     *Regs
}

// NewRunPage interprets 4 KiB or more, aligned to 8 bytes, which must outlive the result.
func NewRunPage(page []byte) RunPage {
	p := RunPage{page, (*Counters)(unsafe.Pointer(&page[pageOfDuet])), (*Regs)(unsafe.Pointer(&page[304]))}
	p.counters.Stop = ^uint64(0)
	return p
}

// SetImmediateExit makes the next or current Run return at once. With Kick, it
// is what another thread calls to stop the guest.
func (c *RunPage) SetImmediateExit(on bool) {
	c.page[1] = 0
	if on {
		c.page[1] = 1
	}
}

// ImmediateExit says whether SetImmediateExit is in force.
func (c *RunPage) ImmediateExit() bool { return c.page[1] != 0 }

// RequestStop asks the kernel to leave the guest at the next counted trap. Any
// thread may call it.
func (c *RunPage) RequestStop() { atomic.StoreUint64(&c.counters.Stop, 0) }

// SetStop lets the guest leave at trap n.
func (c *RunPage) SetStop(n uint64) { atomic.StoreUint64(&c.counters.Stop, n) }

// Counters is the part of the run page that Duet's kernel shares.
func (c *RunPage) Counters() *Counters { return c.counters }

// Regs are the general registers as of the last exit; read only.
func (c *RunPage) Regs() *Regs { return c.regs }

// RegsBytes are the same as bytes, for hashing.
func (c *RunPage) RegsBytes() []byte { return c.page[304 : 304+144] }

// ExitReason is why the last Run returned without an error.
func (c *RunPage) ExitReason() uint32 { return *(*uint32)(unsafe.Pointer(&c.page[8])) }

// HardwareReason is the first word of the exit data.
func (c *RunPage) HardwareReason() uint64 { return *(*uint64)(unsafe.Pointer(&c.page[32])) }

// Ready says whether Interrupt may be called.
func (c *RunPage) Ready() bool { return c.page[12] != 0 }

// SetReady puts back what Ready said before a Settle.
func (c *RunPage) SetReady(ready bool) {
	c.page[12] = 0
	if ready {
		c.page[12] = 1
	}
}

// IF is the guest's interrupt flag as of the last exit.
func (c *RunPage) IF() bool { return c.page[13] != 0 }

// SetWindow asks for an exit as soon as an interrupt can be taken.
func (c *RunPage) SetWindow(on bool) {
	c.page[0] = 0
	if on {
		c.page[0] = 1
	}
}

// Window says whether SetWindow is in force.
func (c *RunPage) Window() bool { return c.page[0] != 0 }

// CR8 is the guest's task priority as of the last exit.
func (c *RunPage) CR8() uint64 { return *(*uint64)(unsafe.Pointer(&c.page[16])) }

// SetCR8 sets the task priority that the guest is entered with.
func (c *RunPage) SetCR8(v uint64) { *(*uint64)(unsafe.Pointer(&c.page[16])) = v }

// IO decodes an ExitIO.
func (c *RunPage) IO() (IO, error) {
	e := (*struct {
		direction, size uint8
		port            uint16
		count           uint32
		offset          uint64
	})(unsafe.Pointer(&c.page[32]))
	n := uint64(e.size) * uint64(e.count)
	if e.offset > uint64(len(c.page)) || n > uint64(len(c.page))-e.offset {
		return IO{}, fmt.Errorf("port access of %d bytes at %d of the run page", n, e.offset)
	}
	return IO{
		In: e.direction == 0, Size: int(e.size), Port: e.port, Count: int(e.count),
		Data: c.page[e.offset : e.offset+n],
	}, nil
}

// MMIO decodes an ExitMMIO.
func (c *RunPage) MMIO() MMIO {
	e := (*struct {
		addr  uint64
		data  [8]byte
		len   uint32
		write uint8
	})(unsafe.Pointer(&c.page[32]))
	return MMIO{Addr: e.addr, Write: e.write != 0, Data: e.data[:min(e.len, 8)]}
}

type msrExit struct {
	fault  uint8
	_      [7]uint8
	reason uint32
	index  uint32
	data   uint64
}

// MSR decodes an ExitReadMSR or ExitWriteMSR.
func (c *RunPage) MSR() MSR {
	e := (*msrExit)(unsafe.Pointer(&c.page[32]))
	return MSR{Index: e.index, Data: e.data}
}

// AnswerMSR gives the value of a read, or with fault lets the guest take a
// general protection fault.
func (c *RunPage) AnswerMSR(data uint64, fault bool) {
	e := (*msrExit)(unsafe.Pointer(&c.page[32]))
	e.data, e.fault = data, 0
	if fault {
		e.fault = 1
	}
}

// DebugBreakpoint says that an ExitDebug is that of an INT3.
func (c *RunPage) DebugBreakpoint() bool { return *(*uint32)(unsafe.Pointer(&c.page[32])) == 3 }

// OverrideExitReason replaces the reason of the last exit, for a run loop that
// took further steps on the way to it.
func (c *RunPage) OverrideExitReason(r uint32) { *(*uint32)(unsafe.Pointer(&c.page[8])) = r }
