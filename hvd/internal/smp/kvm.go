package smp

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/chipset"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// KVM is the Host of real guests.
type KVM struct{ *kvm.System }

// tscTolerance is by how much the rate of a host's time-stamp counter may differ from the guest's
// where it can't be scaled: one part in so many. kvmclock is right at any rate, but the guest sets
// its timers by the one that it found at boot.
const tscTolerance = 100

const (
	msrTSC          = 0x10
	msrMiscFeatures = 0x140 // whether CPUID faults
	msrMiscEnable   = 0x1a0
	msrTSCDeadline  = 0x6e0
	msrSystemTime   = 0x4b564d01 // where kvmclock is in memory
	msrEOIFlag      = 0x4b564d04
	msrHWCR         = 0xc0010015
)

type kvmCPU struct {
	*vcpu.CPU
	all *kvmCores

	// What ReadState has found.
	state     kvm.State
	apic      kvm.APIC
	mp        kvm.MPState
	tscOffset uint64
	msrs      []uint64
}

func (c *kvmCPU) Page() *kvm.RunPage { return &c.RunPage }

type kvmCores struct {
	*kvm.VM
	mem  *mem.Memory
	cpus []*kvmCPU
	khz  uint64
	msrs []uint32 // beyond kvm.StateMSRs, in the order in which they are written

	tsc, clock uint64 // as the first CPU's ReadState has found them
}

// NewCores implements Host.
func (k KVM) NewCores(m *mem.Memory, p *Processors) (_ Cores, err error) {
	vm, err := k.NewSplitVM(m)
	if err != nil {
		return nil, err
	}
	c := &kvmCores{VM: vm, mem: m, msrs: append(hyperVMSRs(), msrMiscFeatures, msrMiscEnable, msrHWCR, msrSystemTime, msrEOIFlag, msrTSCDeadline)}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	// The board has these, as in lockstep. Its state is in each checkpoint anyway, and reading them
	// from KVM would lengthen the pause.
	taken := chipset.OwnMSRs()
	if p.crashMSRs {
		taken = append(taken, chipset.CrashMSRs()...)
	}
	if err := vm.TakeMSRs(taken); err != nil {
		return nil, err
	}
	if vcpu.HasSpecCtrl(p.Leaves) {
		c.msrs = append(c.msrs, kvm.MSRSpecCtrl)
	}
	for id := range p.Count {
		plain, err := vm.NewSplitVCPU(id)
		if err != nil {
			return nil, err
		}
		if err := k.setRate(plain, p); err != nil { // first: the leaves name the rate
			return nil, errors.Join(err, plain.Close())
		}
		cpu, err := vcpu.Adopt(plain, p.leavesOf(id))
		if err != nil {
			return nil, err
		}
		c.cpus = append(c.cpus, &kvmCPU{CPU: cpu, all: c, msrs: make([]uint64, len(c.msrs))})
		if err := enableFastStrings(cpu); err != nil {
			return nil, err
		}
	}
	c.khz = p.TSCKHz
	return c, nil
}

// enableFastStrings sets a bit that real CPUs have after a reset, but KVM's don't. Without it Linux
// ignores ERMS, which is fatal with FSRM: see Leaves.
func enableFastStrings(cpu *vcpu.CPU) error {
	const fastStrings = 1
	v, err := cpu.ReadMSR(msrMiscEnable)
	if err != nil {
		return err
	}
	return cpu.WriteMSR(msrMiscEnable, v|fastStrings)
}

func (k KVM) setRate(cpu *kvm.VCPU, p *Processors) error {
	own, err := cpu.TSCKHz()
	switch p.TSCKHz = cmp.Or(p.TSCKHz, own); {
	case err != nil || p.TSCKHz == own:
		return err
	case k.ScalesTSC():
		return cpu.SetTSCKHz(p.TSCKHz)
	case max(own, p.TSCKHz)-min(own, p.TSCKHz) > own/tscTolerance:
		return fmt.Errorf("%w TSC scaling: its counter runs at %d MHz, the guest's at %d", vcpu.ErrLacks, own/1000, p.TSCKHz/1000)
	}
	return nil
}

func (c *kvmCores) CPU(i int) CPU { return c.cpus[i] }

func (c *kvmCores) Extension() Extension {
	if !c.Extended() {
		return nil
	}
	return c.VM
}

func (c *kvmCores) Close() error {
	var errs []error
	for _, cpu := range c.cpus {
		errs = append(errs, cpu.Close())
	}
	return errors.Join(append(errs, c.VM.Close())...)
}

func (c *kvmCores) Boot(e *boot.Entry) error {
	var s kvm.State
	first := c.cpus[0]
	if err := first.State(&s); err != nil {
		return err
	}
	machine.SetEntry(&s, e)
	return first.SetState(&s)
}

// The state, little endian: the first CPU's time-stamp counter and kvmclock, 8 bytes each. Then for
// each CPU kvm.State, kvm.APIC, and words of 8 bytes: its MP state, how far its counter is ahead of
// the first one's, and kvmCores.msrs.
const (
	clocksSize = 16
	cpuWords   = 2
)

func (c *kvmCores) cpuSize() int { return kvm.StateSize + len(kvm.APIC{}) + 8*(cpuWords+len(c.msrs)) }

func (c *kvmCPU) ReadState() error {
	var errTSC, errClock, errMP, errOffset error
	if all := c.all; c == all.cpus[0] {
		all.tsc, errTSC = c.ReadMSR(msrTSC)
		all.clock, errClock = all.Clock()
	}
	c.mp, errMP = c.MPState() // before the rest
	c.tscOffset, errOffset = c.TSCOffset()
	// The deadline before the APIC: a timer that fires in between then comes twice, and isn't lost.
	return cmp.Or(errTSC, errClock, errMP, errOffset, c.State(&c.state), c.ReadMSRs(c.all.msrs, c.msrs), c.APIC(&c.apic))
}

func (c *kvmCores) Save(dst []byte) (_ []byte, activity Activity, _ error) {
	le := binary.LittleEndian
	dst = le.AppendUint64(le.AppendUint64(dst, c.tsc), c.clock)
	for _, cpu := range c.cpus {
		dst = append(cpu.state.Append(dst), cpu.apic[:]...)
		dst = le.AppendUint64(le.AppendUint64(dst, uint64(cpu.mp)), cpu.tscOffset-c.cpus[0].tscOffset)
		for _, w := range cpu.msrs {
			dst = le.AppendUint64(dst, w)
		}
		activity.Running = activity.Running || cpu.mp == kvm.MPRunnable
		activity.Interruptible = activity.Interruptible || interruptible(&cpu.state, &cpu.apic)
	}
	return dst, activity, nil
}

// interruptible reports whether a CPU takes interrupts. After a panic Linux spins with the flag set,
// but has switched the APIC off.
func interruptible(s *kvm.State, apic *kvm.APIC) bool {
	const flagIF, spurious, enabled, lint0, masked = 1 << 9, 0xf0, 1 << 8, 0x350, 1 << 16
	register := func(at int) uint32 { return binary.LittleEndian.Uint32(apic[at:]) }
	return s.Regs.RFLAGS&flagIF != 0 && (register(spurious)&enabled != 0 || register(lint0)&masked == 0)
}

func (c *kvmCores) Load(state []byte, later time.Duration) error {
	if want := clocksSize + len(c.cpus)*c.cpuSize(); len(state) != want {
		return fmt.Errorf("the state of %d processors has %d bytes, want %d", len(c.cpus), len(state), want)
	}
	word := func(b []byte, i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	pages := make([]clockPages, len(c.cpus))
	for i := range pages {
		words := state[clocksSize+i*c.cpuSize()+kvm.StateSize+len(kvm.APIC{}):]
		msr := func(index uint32) uint64 { return word(words, cpuWords+slices.Index(c.msrs, index)) }
		pages[i] = clockPages{word(state, 0) + word(words, 1), msr(msrSystemTime), msr(msrReferenceTSC)}
	}
	clock := latestTime(c.mem, word(state, 1), pages)
	now, errTSC := c.cpus[0].ReadMSR(msrTSC)
	base, errBase := c.cpus[0].TSCOffset()
	if err := cmp.Or(errTSC, errBase, c.SetClock(clock+uint64(later))); err != nil {
		return err
	}
	base += word(state, 0) + uint64(later.Seconds()*1000*float64(c.khz)) - now
	var s kvm.State
	for i, cpu := range c.cpus {
		rest, err := s.Decode(state[clocksSize+i*c.cpuSize():])
		if err != nil {
			return err
		}
		apic := kvm.APIC(rest)
		words := rest[len(apic):]
		// The APIC needs its base from the system registers. The deadline needs the counter and the APIC.
		if err := cmp.Or(cpu.SetState(&s), cpu.SetTSCOffset(base+word(words, 1)),
			cpu.SetMPState(kvm.MPState(word(words, 0))), cpu.SetAPIC(&apic)); err != nil {
			return err
		}
		for n, index := range c.msrs {
			if err := cpu.WriteMSR(index, word(words, cpuWords+n)); err != nil {
				return err
			}
		}
		cpu.TellPaused()
	}
	return nil
}
