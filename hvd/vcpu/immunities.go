package vcpu

import (
	"slices"

	"github.com/duet-ft/duet/hvd/kvm"
)

// From machine version 6 on, a guest learns which attacks by speculation its processor is immune
// to, and which cheaper mitigations it has. These keep no state but in SPEC_CTRL and EFER.
//
// Sources: Linux's arch/x86/include/asm/{cpufeatures,msr-index}.h, and cpu_set_bug_bits.

const archCapabilities = "arch_capabilities"

// intelImmunities leave out TSX_CTRL, an MSR that guests lack.
var intelImmunities = []feature{
	{name: archCapabilities, leaf: 7, register: edx, bit: 29},
	{name: "rdcl_no", leaf: kvm.LeafImmunities, register: eax, bit: 0},
	{name: "ibrs_all", leaf: kvm.LeafImmunities, register: eax, bit: 1, needs: "spec_ctrl"},
	{name: "no_rsba", leaf: kvm.LeafImmunities, register: eax, bit: 2},
	{name: "ssb_no", leaf: kvm.LeafImmunities, register: eax, bit: 4},
	{name: "mds_no", leaf: kvm.LeafImmunities, register: eax, bit: 5},
	{name: "pschange_mc_no", leaf: kvm.LeafImmunities, register: eax, bit: 6},
	{name: "taa_no", leaf: kvm.LeafImmunities, register: eax, bit: 8},
	{name: "sbdr_ssdp_no", leaf: kvm.LeafImmunities, register: eax, bit: 13},
	{name: "fbsdp_no", leaf: kvm.LeafImmunities, register: eax, bit: 14},
	{name: "psdp_no", leaf: kvm.LeafImmunities, register: eax, bit: 15},
	{name: "fb_clear", leaf: kvm.LeafImmunities, register: eax, bit: 17, needs: "md_clear"},
	{name: "no_rrsba", leaf: kvm.LeafImmunities, register: eax, bit: 19},
	{name: "bhi_no", leaf: kvm.LeafImmunities, register: eax, bit: 20},
	{name: "pbrsb_no", leaf: kvm.LeafImmunities, register: eax, bit: 24},
	{name: "gds_no", leaf: kvm.LeafImmunities, register: eax, bit: 26},
	{name: "rfds_no", leaf: kvm.LeafImmunities, register: eax, bit: 27},
	{name: "rfds_clear", leaf: kvm.LeafImmunities, register: eax, bit: 28, needs: "md_clear"},
	{name: "its_no", leaf: kvm.LeafImmunities, register: edx, bit: 30},
	{name: "rrsba_ctrl", leaf: 7, index: 2, register: edx, bit: 2, needs: "spec_ctrl"},
	{name: "bhi_ctrl", leaf: 7, index: 2, register: edx, bit: 4, needs: "spec_ctrl"},
	{name: "mcdt_no", leaf: 7, index: 2, register: edx, bit: 5},
}

// amdImmunities have no IA32_ARCH_CAPABILITIES. KVM would emulate it, but no processor of AMD's has
// it, so guests don't expect it there.
var amdImmunities = []feature{
	{name: "amd_stibp_always_on", leaf: 0x80000008, register: ebx, bit: 17, needs: "amd_stibp"},
	{name: "amd_ssb_no", leaf: 0x80000008, register: ebx, bit: 26},
	{name: "btc_no", leaf: 0x80000008, register: ebx, bit: 29},
	{name: "amd_ibpb_ret", leaf: 0x80000008, register: ebx, bit: 30, needs: "amd_ibpb"},
	{name: "lfence_rdtsc", leaf: 0x80000021, register: eax, bit: 2},
	{name: "verw_clear", leaf: 0x80000021, register: eax, bit: 5},
	{name: "null_sel_clr_base", leaf: 0x80000021, register: eax, bit: 6},
	{name: "autoibrs", leaf: 0x80000021, register: eax, bit: 8, needs: "amd_ibrs"},
	{name: "sbpb", leaf: 0x80000021, register: eax, bit: 27, needs: "amd_ibpb"},
	{name: "ibpb_brtype", leaf: 0x80000021, register: eax, bit: 28, needs: "amd_ibpb"},
	{name: "srso_no", leaf: 0x80000021, register: eax, bit: 29},
	{name: "srso_user_kernel_no", leaf: 0x80000021, register: eax, bit: 30},
	{name: "tsa_sq_no", leaf: 0x80000021, register: ecx, bit: 1},
	{name: "tsa_l1_no", leaf: 0x80000021, register: ecx, bit: 2},
	{name: "tsa_fill_no", leaf: 0x80000021, register: ecx, bit: 7},
}

// known are all features that a Processor may name.
var known = slices.Concat(features, intelImmunities, amdImmunities)

// Complete adds what machine version 6 has: the immunities in the leaves, which should be those
// that both hosts support, and the name of this host's processor.
func (p *Processor) Complete(host []kvm.CPUID) {
	immunities := amdImmunities
	if IsIntel(host) {
		immunities = intelImmunities
	}
	for _, f := range immunities {
		if f.in(host) && (f.needs == "" || p.has(f.needs)) {
			p.Features = append(p.Features, f.name)
		}
	}
	p.Name = hostName()
}
