package smp

import "github.com/duet-ft/duet/hvd/kvm"

// Hyper-V's interface, which KVM implements and Windows takes its clock and timers from. Sources:
// Microsoft's Hypervisor Top-Level Functional Specification; Linux's arch/x86/kvm/hyperv.c.

const (
	leafHyperV      = 0x40000000
	msrReferenceTSC = 0x40000021
)

// withHyperV puts Hyper-V's leaves first, where Windows looks, and KVM's 100h higher. The vendor
// isn't Microsoft, so Linux and FreeBSD go on to KVM's. The board answers the crash MSRs.
func withHyperV(leaves []kvm.CPUID, crashMSRs bool) []kvm.CPUID {
	const (
		moved = 0x100
		// Reference counter, SynIC, timers, APIC, hypercalls, processor index and reference TSC page:
		// each has its state in hyperVMSRs, in the APIC or in kvmclock.
		privileges = 1<<1 | 1<<2 | 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<9
		// Relaxed timing: no watchdog fires during a takeover. No AutoEOI, which disables APICv.
		advice = 1<<5 | 1<<9
	)
	var features uint32
	if crashMSRs {
		features = 1 << 10
	}
	signature := find(leaves, leafHyperV)
	signature.Function, signature.EAX = leafHyperV+moved, leafKVM+moved
	find(leaves, leafKVM).Function += moved
	return append(leaves,
		kvm.CPUID{Function: leafHyperV, EAX: leafHyperV + 5, EBX: 0x756e694c, ECX: 0x564b2078, EDX: 0x7648204d}, // "Linux KVM Hv"
		kvm.CPUID{Function: leafHyperV + 1, EAX: 0x31237648},                                                    // "Hv#1"
		kvm.CPUID{Function: leafHyperV + 2, EAX: 14393, EBX: 10 << 16},                                          // Windows Server 2016
		kvm.CPUID{Function: leafHyperV + 3, EAX: privileges, EDX: features},
		kvm.CPUID{Function: leafHyperV + 4, EAX: advice, EBX: ^uint32(0)}) // no hypercalls for spinlocks
}

// hyperVMSRs lists the interface's state, in the order in which it is restored. The hypercall page
// needs the guest's identity first. KVM's own EOI flag must follow these, because writing the
// assist page resets it.
func hyperVMSRs() []uint32 {
	const (
		guestID, hypercallPage, assistPage   = 0x40000000, 0x40000001, 0x40000073
		synicControl, eventPage, messagePage = 0x40000080, 0x40000082, 0x40000083
		firstSource, sources                 = 0x40000090, 16
		firstTimer, timers                   = 0x400000b0, 4 // a configuration and a count each
	)
	msrs := []uint32{guestID, hypercallPage, msrReferenceTSC, assistPage, synicControl, eventPage, messagePage}
	for i := range uint32(sources) {
		msrs = append(msrs, firstSource+i)
	}
	for i := range uint32(2 * timers) {
		msrs = append(msrs, firstTimer+i)
	}
	return msrs
}
