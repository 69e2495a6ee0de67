package vcpu

import "github.com/duet-ft/duet/hvd/kvm"

// WithMTRRs adds machine check and the MTRRs, whose registers hvd/board has from machine version 5
// on. Windows doesn't boot without them.
func WithMTRRs(leaves []kvm.CPUID) []kvm.CPUID {
	const features = 1<<7 | 1<<12 | 1<<14 // MCE, MTRR, MCA
	if l := find(leaves, 1, 0); l != nil {
		l.EDX |= features
	}
	if l := find(leaves, 0x80000001, 0); l != nil && !IsIntel(leaves) { // AMD repeats them there
		l.EDX |= features
	}
	return leaves
}

// WithRates adds leaf 40000010h, with the rates of the time-stamp counter and of the APIC's timer
// in kHz. It spares SeaBIOS and FreeBSD a measurement against other clocks.
func WithRates(leaves []kvm.CPUID, tscKHz uint32) []kvm.CPUID {
	const rates, apicKHz = kvmLeaf + 0x10, 1_000_000 // KVM's APIC counts nanoseconds, as ours does
	if l := find(leaves, kvmLeaf, 0); l != nil {
		l.EAX = rates
	}
	return append(leaves, kvm.CPUID{Function: rates, EAX: tscKHz, EBX: apicKHz})
}

// IsIntel reports whether the leaves are those of one of Intel's processors.
func IsIntel(leaves []kvm.CPUID) bool {
	const genu = 0x756e6547
	l := find(leaves, 0, 0)
	return l != nil && l.EBX == genu
}

// AddressBits is the width of physical addresses that the leaves name.
func AddressBits(leaves []kvm.CPUID) uint8 {
	if l := find(leaves, 0x80000008, 0); l != nil {
		return uint8(l.EAX)
	}
	return 36
}
