package chipset

import "errors"

// PanicPort is the port of the pvpanic device (QEMU's docs/specs/pvpanic.rst).
const PanicPort = 0x505

// The events that a guest writes to PanicPort.
const (
	Panicked    = 1 << 0 // the host has to deal with the panic
	CrashLoaded = 1 << 1 // the guest deals with it, by starting a crash kernel

	panicEvents = Panicked | CrashLoaded
)

// Hyper-V's guest crash MSRs (Hypervisor Top-Level Functional Specification, "Partition Crash
// Enlightenment"): five parameters, then the control register.
const (
	msrCrashParameter = 0x40000100
	msrCrashControl   = 0x40000105
	crashNotify       = 1 << 63
)

// CrashMSRs returns the indices of Hyper-V's crash MSRs, in rising order.
func CrashMSRs() (all []uint32) {
	for index := uint32(msrCrashParameter); index <= msrCrashControl; index++ {
		all = append(all, index)
	}
	return all
}

// Panic is where a guest reports a panic: the pvpanic port and Hyper-V's crash MSRs. A report stays
// until the machine is reset, so that a host that takes over finds it.
type Panic struct {
	Events     uint8     // all that the guest has reported
	Notified   bool      // it has used the crash MSRs, so Parameters describe the panic
	Parameters [5]uint64 // from Windows, the stop code and its four arguments
}

// Validate checks a restored state.
func (p *Panic) Validate() error {
	if p.Events&^panicEvents != 0 {
		return errors.New("pvpanic: unknown events")
	}
	return nil
}

// Read returns the events that the port supports.
func (*Panic) Read() uint8 { return panicEvents }

// Write notes the events that a guest writes to the port, and ignores unknown ones.
func (p *Panic) Write(v uint8) { p.Events |= v & panicEvents }

// Access reads a crash MSR, or writes v to it. The control register offers no crash message.
func (p *Panic) Access(index uint32, write bool, v uint64) (uint64, MSROutcome) {
	switch n := index - msrCrashParameter; {
	case index == msrCrashControl:
		if write && v&crashNotify != 0 {
			p.Events, p.Notified = p.Events|Panicked, true
		}
		return crashNotify, MSRDone
	case n < uint32(len(p.Parameters)):
		if write {
			p.Parameters[n] = v
		}
		return p.Parameters[n], MSRDone
	}
	return 0, MSRUnknown
}
