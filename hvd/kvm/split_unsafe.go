package kvm

import (
	"cmp"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/mem"
)

// Exits that only a VM of NewSplitVM makes.
const (
	ExitIOAPICEOI     = 26 // see RunPage.EOIVector
	ExitHyperV        = 27 // the guest has set up its SynIC; needs no answer
	ExitDirtyRingFull = 31
)

const (
	capTSCControl   = 60
	capSplitIRQChip = 121
	capSynIC        = 148 // KVM_CAP_HYPERV_SYNIC2, which leaves the guest's pages alone at a restore
	capEnforcePV    = 190
	capDirtyRing    = 192
	capEnforceHV    = 199
	capPMU          = 212

	ioapicPins = 24
)

// NewSplitVM makes a virtual machine for several CPUs. Local APICs, time and MSRs are KVM's, the
// other interrupt controllers are the caller's, and written pages are logged in rings.
func (s *System) NewSplitVM(m *mem.Memory) (*VM, error) {
	return s.newVM(m, func(v *VM) error {
		if s.has(capPMU) { // its counters would be lost in a failover
			if err := v.enable(capPMU, 1); err != nil {
				return err
			}
		}
		if v.extended = s.has(capCheckpoints); v.extended {
			if err := v.enable(capCheckpoints, 0); err != nil {
				return err
			}
		}
		// Without a constant TSC, as in QEMU, KVM's default rate is from before Linux refined its own.
		// If the two differ and it can't scale, its view of the guest's counter stands still, and
		// timers come minutes late (set_tsc_khz in Linux). 0 asks for the present rate.
		if _, err := ioctlInt(v.fd, setTSCKHz, 0); err != nil {
			return fmt.Errorf("set the rate of the time-stamp counter: %w", err)
		}
		return cmp.Or(v.enable(capSplitIRQChip, ioapicPins), v.enable(capDirtyRing, ringBytes))
	})
}

// TakeMSRs has a VM of NewSplitVM exit for the MSRs that KVM doesn't know, and for the listed ones,
// which are in rising order and each named once.
func (v *VM) TakeMSRs(listed []uint32) error {
	return cmp.Or(v.enable(capUserSpaceMSR, msrExitReasonUnknown|msrExitReasonFilter), v.filterMSRs(listed, false))
}

func (s *System) has(capability uintptr) bool {
	n, err := ioctlInt(s.fd, checkExtension, capability)
	return err == nil && n != 0
}

// ScalesTSC reports whether a guest's time-stamp counter can run at another rate than the host's.
func (s *System) ScalesTSC() bool { return s.has(capTSCControl) }

// NewSplitVCPU makes the CPU with an APIC ID. The guest can use only those of KVM's and Hyper-V's
// paravirtual features that its CPUID leaves name.
func (v *VM) NewSplitVCPU(id int) (*VCPU, error) {
	c, err := v.newVCPU(id)
	if err != nil {
		return nil, err
	}
	if err = cmp.Or(enable(c.fd, capEnforcePV, 1), enable(c.fd, capSynIC, 0), enable(c.fd, capEnforceHV, 1)); err == nil {
		err = c.mapRing()
	}
	if err != nil {
		return nil, errors.Join(unusable("set up a virtual CPU", err), c.Close())
	}
	v.cpus = append(v.cpus, c)
	return c, nil
}

// SignalMSI delivers an interrupt message. One that no APIC takes is lost, as on a real bus.
func (v *VM) SignalMSI(addr uint64, data uint32) error {
	msi := struct {
		addr uint64
		data uint32
		_    [5]uint32
	}{addr: addr, data: data}
	if err := ioctlPtr(v.fd, signalMSI, unsafe.Pointer(&msi)); err != nil && !errors.Is(err, unix.EPERM) {
		return fmt.Errorf("signal an interrupt: %w", err)
	}
	return nil
}

// Route is a message of the I/O APIC.
type Route struct {
	Addr uint64
	Data uint32
}

// SetRoutes names the level-triggered messages, at most one for each pin. KVM reports only their
// EOIs (kvm_scan_ioapic_routes in Linux).
func (v *VM) SetRoutes(routes []Route) error {
	const routeMSI = 2
	var table struct {
		n, _    uint32
		entries [ioapicPins]struct {
			gsi, kind, _, _ uint32
			addr            uint64
			data            uint32
			_               [5]uint32
		}
	}
	for i, r := range routes {
		e := &table.entries[i]
		e.gsi, e.kind, e.addr, e.data = uint32(i), routeMSI, r.Addr, r.Data
	}
	table.n = uint32(len(routes))
	if err := ioctlPtr(v.fd, setGSIRouting, unsafe.Pointer(&table)); err != nil {
		return fmt.Errorf("route the I/O APIC's interrupts: %w", err)
	}
	return nil
}

// EOIVector is the vector of an ExitIOAPICEOI.
func (c *RunPage) EOIVector() uint8 { return c.page[32] }

// clockData is struct kvm_clock_data.
type clockData struct {
	ns uint64
	_  [10]uint32
}

// Clock reads the guest's kvmclock, in ns.
func (v *VM) Clock() (uint64, error) {
	var c clockData
	if err := ioctlPtr(v.fd, getClock, unsafe.Pointer(&c)); err != nil {
		return 0, fmt.Errorf("read the guest's clock: %w", err)
	}
	return c.ns, nil
}

// SetClock sets it.
func (v *VM) SetClock(ns uint64) error {
	if err := ioctlPtr(v.fd, setClock, unsafe.Pointer(&clockData{ns: ns})); err != nil {
		return fmt.Errorf("set the guest's clock: %w", err)
	}
	return nil
}

// TellPaused keeps a guest with kvmclock from reporting the time in which it stood as a lockup.
func (c *VCPU) TellPaused() {
	_, _ = ioctlInt(c.fd, kvmclockCtrl, 0) // it fails only for a guest without that clock
}

// SetTSCKHz sets the rate of the guest's time-stamp counter; see System.ScalesTSC.
func (c *VCPU) SetTSCKHz(khz uint64) error {
	if _, err := ioctlInt(c.fd, setTSCKHz, uintptr(khz)); err != nil {
		return fmt.Errorf("run the time-stamp counter at %d kHz: %w", khz, err)
	}
	return nil
}

// TSCOffset is what is added to the host's time-stamp counter, once that is scaled.
func (c *VCPU) TSCOffset() (offset uint64, err error) {
	err = c.tscOffset(getDeviceAttr, &offset)
	return offset, err
}

// SetTSCOffset sets it. A write to the counter's MSR wouldn't do: KVM overrules one that is within
// a second of the value it expects.
func (c *VCPU) SetTSCOffset(offset uint64) error { return c.tscOffset(setDeviceAttr, &offset) }

func (c *VCPU) tscOffset(req uintptr, offset *uint64) error {
	attr := struct { // group KVM_VCPU_TSC_CTRL and attribute KVM_VCPU_TSC_OFFSET are both 0
		_     [2]uint64
		value *uint64
	}{value: offset}
	if err := ioctlPtr(c.fd, req, unsafe.Pointer(&attr)); err != nil {
		return fmt.Errorf("the offset of the guest's time-stamp counter: %w", err)
	}
	return nil
}

// MPState says whether a CPU runs, has halted, or waits to be started.
type MPState uint32

// The states that Duet tells apart.
const (
	MPRunnable MPState = 0
	MPHalted   MPState = 3
)

// MPState reads it. That carries out a pending INIT or SIPI, so it comes before any other read.
func (c *VCPU) MPState() (s MPState, err error) {
	if err := ioctlPtr(c.fd, getMPState, unsafe.Pointer(&s)); err != nil {
		return 0, fmt.Errorf("read whether the virtual CPU runs: %w", err)
	}
	return s, nil
}

// SetMPState sets it.
func (c *VCPU) SetMPState(s MPState) error {
	if err := ioctlPtr(c.fd, setMPState, unsafe.Pointer(&s)); err != nil {
		return fmt.Errorf("set whether the virtual CPU runs: %w", err)
	}
	return nil
}

// APIC is the register page of a local APIC, struct kvm_lapic_state.
type APIC [1024]byte

// APIC reads the CPU's.
func (c *VCPU) APIC(a *APIC) error {
	if err := ioctlPtr(c.fd, getLAPIC, unsafe.Pointer(a)); err != nil {
		return fmt.Errorf("read the local APIC: %w", err)
	}
	return nil
}

// SetAPIC sets it, which starts its timer.
func (c *VCPU) SetAPIC(a *APIC) error {
	if err := ioctlPtr(c.fd, setLAPIC, unsafe.Pointer(a)); err != nil {
		return fmt.Errorf("set the local APIC: %w", err)
	}
	return nil
}

// InjectExtINT delivers an interrupt of the PIC at the next entry. Ready must say so first.
// Interrupt would leave it in a place of KVM's that no ioctl reads, where a checkpoint misses it.
func (c *VCPU) InjectExtINT(vector uint8) error {
	var events [64]byte
	if err := ioctlPtr(c.fd, getEvents, unsafe.Pointer(&events)); err != nil {
		return fmt.Errorf("inject interrupt %#x: %w", vector, err)
	}
	events[eventInterrupt], events[eventInterrupt+1], events[eventInterrupt+2] = 1, vector, 0
	events[eventFlags] &= validPayload // else it overwrites an NMI or INIT that another CPU sends
	if err := ioctlPtr(c.fd, setEvents, unsafe.Pointer(&events)); err != nil {
		return fmt.Errorf("inject interrupt %#x: %w", vector, err)
	}
	if s, err := c.MPState(); err != nil || s != MPHalted {
		return err
	}
	return c.SetMPState(MPRunnable)
}

// ReadMSRs fills values with the MSRs of these indices, at most 48.
func (c *VCPU) ReadMSRs(indices []uint32, values []uint64) error {
	var l struct {
		n, _    uint32
		entries [48]msrEntry
	}
	l.n = uint32(len(indices))
	for i, index := range indices {
		l.entries[i].index = index
	}
	if n, err := c.msrs(getMSRs, (*msrList)(unsafe.Pointer(&l))); err != nil || n != len(indices) {
		return fmt.Errorf("read the virtual CPU's MSRs: %d of %#x (%v)", n, indices, err)
	}
	for i := range indices {
		values[i] = l.entries[i].data
	}
	return nil
}
