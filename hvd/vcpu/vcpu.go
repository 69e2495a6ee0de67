// Package vcpu runs the one virtual CPU of a machine from counted exit to
// counted exit, the same on every host.
//
// # Place
//
// hvd/machine hands it interrupts and answers its exits. It imports hvd/kvm
// and hvd/mem.
//
// # Counted exits
//
// Exits that the guest makes itself count: port and memory accesses, HLT, an
// interrupt window that was asked for, MSR accesses, and a counted trap at
// which it was told to stop. What the host causes doesn't: a signal (Go's own
// scheduler sends some), an immediate exit, a debug exit. Those are hidden
// here, unless Kick asked for one.
//
// # Interrupt shadows under TCG
//
// Before QEMU 10, TCG loses the shadow of STI, MOV SS and POP SS over an asynchronous
// #VMEXIT, so that the interrupt-window exit comes one instruction early now and
// then. There, at a window exit directly behind one of them, one instruction is
// single-stepped; see shadow.go. Elsewhere nothing is.
//
// The step doesn't replace the shadow if that instruction stores the flags, faults
// or loads SS from memory, nor if KVM emulates it for a guest that single-steps
// itself. Two copies in such a QEMU may then differ. TestHostExitInShadow of hvd/machine
// lists these cases, and shows that Intel's processor in Bochs has none of them.
package vcpu

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/klauspost/cpuid/v2"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/mem"
)

// UnderTCG says that this host itself is emulated by QEMU's TCG.
func UnderTCG() bool { return cpuid.CPU.HypervisorVendorString == "TCGTCGTCGTCG" }

// UnderOldTCG says that it is emulated by a QEMU before 10, which loses interrupt shadows and gets
// the flags of CMPXCHG16B wrong. The first call must come before the jail hides sysfs.
var UnderOldTCG = sync.OnceValue(func() bool {
	machineType, _ := os.ReadFile("/sys/class/dmi/id/product_version") // without it, the work-arounds stay on
	return UnderTCG() && qemuRelease(string(machineType)) < 10
})

// qemuRelease is the major version in one of QEMU's machine types, such as "pc-q35-10.0", or 0.
func qemuRelease(machineType string) (major int) {
	_, _ = fmt.Sscanf(machineType[strings.LastIndex(machineType, "-")+1:], "%d.", &major)
	return major
}

// Emulated says that this host is emulated, by QEMU or by Bochs, and so is far slower than any server.
var Emulated = sync.OnceValue(func() bool {
	vendor, _ := os.ReadFile("/sys/class/dmi/id/bios_vendor") // Bochs' processors look real, and it always has this file
	return UnderTCG() || string(vendor) == "The Bochs Project\n"
})

// CPU is a virtual CPU. Its methods belong to one thread, but for Kick and
// RequestStop.
type CPU struct {
	*kvm.VCPU
	mem          *mem.Memory
	tcg          bool
	losesShadows bool
	owed         uint8        // a shadow that KVM doesn't know of; see owed.go
	thread       atomic.Int64 // the thread inside Enter, or 0
	kicked       atomic.Bool
	Stepped      uint64 // instructions stepped because of a lost shadow
}

// New makes the virtual CPU of vm with the given CPUID leaves.
func New(vm *kvm.VM, m *mem.Memory, leaves []kvm.CPUID) (*CPU, error) {
	c, err := vm.NewVCPU()
	if err != nil {
		return nil, err
	}
	cpu, err := Adopt(c, leaves)
	if err == nil {
		cpu.mem, cpu.losesShadows = m, UnderOldTCG()
	}
	return cpu, err
}

// Adopt gives a CPU of KVM's its CPUID leaves, and closes it if that fails. Unlike New it doesn't
// make up for lost shadows, which matter only to replay.
func Adopt(c *kvm.VCPU, leaves []kvm.CPUID) (*CPU, error) {
	cpu := &CPU{VCPU: c, tcg: UnderTCG()}
	err := c.SetCPUID(leaves)
	if l := find(leaves, xsaveLeaf, 0); err == nil && cpu.tcg && l != nil && l.EAX != 0 {
		err = cpu.presetXCR0(uint64(l.EAX))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return cpu, nil
}

// presetXCR0 switches on all that XSAVE has, as the guest's kernel will. QEMU 7.2 doesn't intercept XSETBV, so KVM never learns of the
// guest's own, and would take AVX from it at the next entry.
func (c *CPU) presetXCR0(components uint64) error {
	var s kvm.State
	if err := c.State(&s); err != nil {
		return err
	}
	s.XCR0 = components
	return c.SetState(&s)
}

// Kick makes a running Enter return kvm.ErrInterrupted, wherever the guest is;
// without one, the next Enter returns so. Any thread may call it.
func (c *CPU) Kick() {
	// In this order: Enter clears the immediate exit before it clears the kick,
	// so it never goes back to the guest with only the former left behind.
	c.SetImmediateExit(true)
	c.kicked.Store(true)
	if tid := c.thread.Load(); tid != 0 {
		// SIGURG is the signal that Go's scheduler preempts with: its handler
		// ignores one that comes for no reason. The signal is what makes the
		// kernel leave the guest and look at the immediate exit.
		unix.Tgkill(unix.Getpid(), int(tid), unix.SIGURG)
	}
}

// Kicked says whether a Kick has come that no Enter has answered yet.
func (c *CPU) Kicked() bool { return c.kicked.Load() }

// TakeKick is Kicked, and answers it.
func (c *CPU) TakeKick() bool {
	if !c.kicked.Swap(false) {
		return false
	}
	c.SetImmediateExit(false)
	return true
}

// Enter runs the guest to its next counted exit. kvm.ErrInterrupted means that
// a Kick came first. The calling goroutine must be locked to its thread.
func (c *CPU) Enter() error {
	c.thread.Store(int64(unix.Gettid()))
	defer c.thread.Store(0)
	for {
		// Settle clears an immediate exit, so a kick is looked at first.
		err := kvm.ErrInterrupted
		if !c.kicked.Load() {
			if c.owed != 0 {
				if exited, err := c.leaveOwed(); exited || err != nil {
					return err
				}
				continue
			}
			err = c.Run()
		}
		switch {
		case err == nil:
			if early, err := c.skipShadow(); err != nil || !early {
				return err
			}
		case !errors.Is(err, kvm.ErrInterrupted):
			return err
		case c.kicked.Swap(false):
			c.SetImmediateExit(false)
			return kvm.ErrInterrupted
		case c.ImmediateExit():
			// A second kick came while the first was being answered.
			c.SetImmediateExit(false)
			return kvm.ErrInterrupted
		}
	}
}
