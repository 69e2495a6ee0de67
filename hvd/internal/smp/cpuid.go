package smp

import (
	"slices"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// Sources: Intel SDM volume 2, CPUID; AMD64 APM volume 3, appendix E; Linux's
// Documentation/virt/kvm/x86/cpuid.rst.

const (
	leafExtended = 0x80000001
	leafPower    = 0x80000007
	leafSizes    = 0x80000008
	leafKVM      = 0x40000001
	leafMore     = 0x80000021

	erms = 1 << 9 // leaf 7, EBX: enhanced REP MOVSB
	fsrm = 1 << 4 // leaf 7, EDX: fast short REP MOVSB

	// KVM emulates these on any processor.
	emulatedECX = 1<<21 | 1<<24 | 1<<31 // x2APIC, TSC deadline, hypervisor
	emulatedEDX = 1 << 9                // APIC

	// Those of KVM's features whose state a checkpoint has: no delay at ports, kvmclock, EOI without
	// an exit, spinlocks that halt, IPIs to many CPUs at once, and a stable clock.
	paravirtual = 1<<1 | 1<<3 | 1<<6 | 1<<7 | 1<<11 | 1<<24
)

// unreplayed are features that lockstep can't offer, and that have no state of their own.
var unreplayed = Features{Words: [wordCount]uint32{
	word1ECX:        1<<17 | 1<<30,                                 // PCID, RDRAND
	word7EBX:        1<<10 | 1<<18 | 1<<19 | 1<<23 | 1<<24 | 1<<29, // INVPCID, RDSEED, ADX, CLFLUSHOPT, CLWB, SHA
	word7EDX:        fsrm,
	wordExtendedEDX: 1 << 27, // RDTSCP
}}

// find is a leaf, or a blank one that is in no list.
func find(leaves []kvm.CPUID, function uint32) *kvm.CPUID { return findSub(leaves, function, 0) }

func findSub(leaves []kvm.CPUID, function, index uint32) *kvm.CPUID {
	if i := slices.IndexFunc(leaves, func(l kvm.CPUID) bool { return l.Function == function && l.Index == index }); i >= 0 {
		return &leaves[i]
	}
	return &kvm.CPUID{}
}

// Leaves are what a guest with that processor sees on a host that supports these.
func Leaves(p *vcpu.Processor, host []kvm.CPUID) []kvm.CPUID {
	leaves := p.Leaves(host)
	for i, w := range words {
		*w.in(leaves) |= *w.in(host) & unreplayed.Words[i]
	}
	// KVM offers FSRM without ERMS if the host's firmware disables fast strings. With that, Linux
	// 6.1 skips a length check and overwrites its own memory (arch/x86/lib/memmove_64.S).
	if l := find(leaves, 7); l.EBX&erms == 0 {
		l.EDX &^= fsrm
	}
	const alwaysRunningTimer = 1 << 2
	find(leaves, 1).ECX |= emulatedECX
	find(leaves, 6).EAX = alwaysRunningTimer
	find(leaves, leafKVM).EAX = paravirtual
	// Without an invariant counter Linux keeps time by kvmclock, which is right on either host.
	find(leaves, leafPower).EDX = 0
	return leaves
}

// leavesOf are those of one CPU. What is added here needs nothing of the host's processor.
func (p Processors) leavesOf(id int) []kvm.CPUID {
	leaves := vcpu.WithTopology(p.Leaves, id, p.Count, p.exactTopology)
	return vcpu.WithRates(vcpu.WithMTRRs(withHyperV(leaves, p.crashMSRs)), uint32(p.TSCKHz))
}
