package board

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
)

// Kernel is what the board knows of the kernel that the guest's boot loader has started. The host changes such a kernel in memory as it
// changes one that it loads itself (hvd/boot/young).
//
// Linux names its EOI flag early, before it has patched its own code and before any program runs. That is an exit. The live copy looks at
// the kernel there, and writes what is to be changed into the log. So two releases needn't find the same changes.
type Kernel struct {
	Untouched bool   // no kernel is changed
	New       bool   // a kernel has started, and no Patch has come since
	Count     int    // of patches so far
	State     string // of the last Patch
	Why       string
}

// Validate has nothing to check.
func (*Kernel) Validate() error { return nil }

// Kernel is the zero value for a machine without firmware.
func (b *Board) Kernel() Kernel {
	if b.d.pc == nil {
		return Kernel{}
	}
	return b.d.pc.kernel
}

// KernelIsNew says that a Patch is due.
func (b *Board) KernelIsNew() bool { return b.d.pc != nil && b.d.pc.kernel.New }

// Patch is what the host does to a kernel that has started. Its JSON is the data of an entry of the log.
type Patch struct {
	State  string  `json:"state"` // as in hvd/boot.Accessed
	Why    string  `json:"why,omitempty"`
	Writes []Write `json:"writes,omitempty"`
}

// Write is some bytes at a physical address.
type Write struct {
	Addr uint64 `json:"addr"`
	Data []byte `json:"data"`
}

// PatchKernel carries out a Patch, given as JSON.
func (b *Board) PatchKernel(text []byte) error {
	if b.d.pc == nil {
		return errors.New("a machine without firmware takes no patch")
	}
	var p Patch
	if err := json.Unmarshal(text, &p); err != nil {
		return fmt.Errorf("patch of the kernel: %w", err)
	}
	for _, w := range p.Writes {
		if err := b.mem.Write(w.Addr, w.Data); err != nil {
			return fmt.Errorf("patch of the kernel: %w", err)
		}
	}
	b.d.pc.kernel = Kernel{Count: b.d.pc.kernel.Count + 1, State: p.State, Why: p.Why}
	return nil
}

// The registers by which a guest asks for KVM's clock (Linux's Documentation/virt/kvm/x86/msr.rst).
const (
	MSRWallClock  = 0x4b564d00
	MSRSystemTime = 0x4b564d01
)

// WriteClock is a write to one of them, and says whether the machine has it. Only one with firmware does: nobody can tell its kernel by an
// argument that the time-stamp counter runs at 1 GHz, and measuring it goes wrong where time moves in steps. The answer never changes, since
// guest time is the counter.
func (b *Board) WriteClock(msr uint32, v uint64) bool {
	if b.d.pc == nil {
		return false
	}
	le := binary.LittleEndian
	answer := le.AppendUint32(nil, 2) // a version that is even: nobody is writing
	switch {
	case msr == MSRWallClock: // at guest time 0
		wall := max(0, b.d.rtc.Base)
		answer = le.AppendUint32(le.AppendUint32(answer, uint32(wall/1e9)), uint32(wall%1e9))
	case v&1 == 0: // switched off
		return true
	default: // struct pvclock_vcpu_time_info: ns = (ticks << 1) * 2^31 >> 32, and the counter is stable
		answer = append(le.AppendUint32(append(answer, make([]byte, 20)...), 1<<31), 1, 1, 0, 0)
		v &^= 1
	}
	_ = b.mem.Write(v, answer) // KVM ignores an address that isn't memory, too
	return true
}
