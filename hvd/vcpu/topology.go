package vcpu

import (
	"math/bits"
	"slices"

	"github.com/duet-ft/duet/hvd/kvm"
)

// WithTopology makes the leaves of one of count cores in one socket, which is what licences count.
// Without exact, as in machine version 5, AMD's leaves disagree unless count is a power of two.
func WithTopology(leaves []kvm.CPUID, id, count int, exact bool) []kvm.CPUID {
	const topology, amdTopology, thread, core = 0xb, 0x8000001e, 1 << 8, 2 << 8
	const severalIDs, coresNotThreads = 1 << 28, 1 << 1
	apic, n, shift, amd := uint32(id), uint32(count), uint32(bits.Len(uint(count-1))), !IsIntel(leaves)
	logical := uint32(1) << shift // Intel counts the APIC IDs that are reserved, AMD those in use
	if amd && exact {
		logical = n
	}
	leaves = slices.DeleteFunc(slices.Clone(leaves), func(l kvm.CPUID) bool { return l.Function == topology })
	for i := range leaves {
		switch l := &leaves[i]; {
		case l.Function == 1:
			if l.EBX = l.EBX&0xffff | apic<<24 | logical<<16; count > 1 {
				l.EDX |= severalIDs
			}
		case l.Function == 4 && l.EAX&0x1f != 0: // a cache; the cores share the third level
			if l.EAX = l.EAX&0x3fff | (1<<shift-1)<<26; l.EAX>>5&7 >= 3 {
				l.EAX |= (1<<shift - 1) << 14
			}
		case l.Function == 0x80000001 && amd && count > 1:
			l.ECX |= coresNotThreads
		case l.Function == 0x80000008 && amd:
			l.ECX = shift<<12 | (n - 1)
		}
	}
	if l := find(leaves, 0x80000000, 0); l != nil && l.EAX >= amdTopology {
		leaves = append(leaves, kvm.CPUID{Function: amdTopology, EAX: apic, EBX: apic})
	}
	return append(leaves,
		kvm.CPUID{Function: topology, Index: 0, Flags: significantIndex, EBX: 1, ECX: thread, EDX: apic},
		kvm.CPUID{Function: topology, Index: 1, Flags: significantIndex, EAX: shift, EBX: n, ECX: core | 1, EDX: apic},
		kvm.CPUID{Function: topology, Index: 2, Flags: significantIndex, ECX: 2, EDX: apic})
}
