package vcpu

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/kvm"
)

// Models of processors, as definitions of VMs name them. The levels are those of the System V ABI for x86-64, section 3.1.1.
const (
	// Basic has what Leaves lets through, and nothing more.
	Basic = "basic"
	// V2 also has what the host has of AES and of the defences against speculation.
	V2 = "x86-64-v2"
	// V3 is V2 with AVX2, BMI and FMA, which the host must have.
	V3 = "x86-64-v3"
)

// Processor is what a guest's processor has beyond Leaves. It is chosen when the guest starts, and goes with it from host to host: a host
// whose microcode has brought further features runs the guest without them.
type Processor struct {
	Features []string `json:",omitempty"` // by Linux's names for them
	// Name is its brand string, from machine version 6 on.
	Name string `json:",omitempty"`
}

// ErrLacks says that a host's processor lacks what a guest's has.
var ErrLacks = errors.New("this host's processor lacks")

// feature is a bit of CPUID.
type feature struct {
	name     string
	leaf     uint32
	index    uint32
	register func(*kvm.CPUID) *uint32
	bit      uint
	v3       bool   // x86-64-v3 has it
	msr      uint32 // comes with it, or 0
	needs    string // the feature without which it is useless, or empty
}

func eax(l *kvm.CPUID) *uint32 { return &l.EAX }
func ebx(l *kvm.CPUID) *uint32 { return &l.EBX }
func ecx(l *kvm.CPUID) *uint32 { return &l.ECX }
func edx(l *kvm.CPUID) *uint32 { return &l.EDX }

const (
	msrPredCmd = 0x49 // is only written, and has no state
	xsaveName  = "xsave"
	xsaveLeaf  = 0xd

	significantIndex = 1 // a flag of leaves that have sub-leaves
)

// features are deterministic, and their MSRs hold only what the guest has put there.
//
// Source: Intel SDM volume 2, CPUID; AMD64 APM volume 3, appendix E; Linux's arch/x86/include/asm/cpufeatures.h.
var features = []feature{
	{name: "pclmulqdq", leaf: 1, register: ecx, bit: 1},
	{name: "aes", leaf: 1, register: ecx, bit: 25},
	{name: "fma", leaf: 1, register: ecx, bit: 12, v3: true},
	{name: xsaveName, leaf: 1, register: ecx, bit: 26, v3: true},
	{name: "avx", leaf: 1, register: ecx, bit: 28, v3: true},
	{name: "f16c", leaf: 1, register: ecx, bit: 29, v3: true},
	{name: "bmi1", leaf: 7, register: ebx, bit: 3, v3: true},
	{name: "avx2", leaf: 7, register: ebx, bit: 5, v3: true},
	{name: "bmi2", leaf: 7, register: ebx, bit: 8, v3: true},
	{name: "abm", leaf: 0x80000001, register: ecx, bit: 5, v3: true},
	{name: "md_clear", leaf: 7, register: edx, bit: 10},
	{name: "spec_ctrl", leaf: 7, register: edx, bit: 26, msr: kvm.MSRSpecCtrl},
	{name: "intel_stibp", leaf: 7, register: edx, bit: 27, msr: kvm.MSRSpecCtrl},
	{name: "spec_ctrl_ssbd", leaf: 7, register: edx, bit: 31, msr: kvm.MSRSpecCtrl},
	{name: "amd_ibpb", leaf: 0x80000008, register: ebx, bit: 12, msr: msrPredCmd},
	{name: "amd_ibrs", leaf: 0x80000008, register: ebx, bit: 14, msr: kvm.MSRSpecCtrl},
	{name: "amd_stibp", leaf: 0x80000008, register: ebx, bit: 15, msr: kvm.MSRSpecCtrl},
	{name: "amd_ssbd", leaf: 0x80000008, register: ebx, bit: 24, msr: kvm.MSRSpecCtrl},
}

// find is a leaf, or nil.
func find(leaves []kvm.CPUID, function, index uint32) *kvm.CPUID {
	if i := slices.IndexFunc(leaves, func(l kvm.CPUID) bool { return l.Function == function && l.Index == index }); i >= 0 {
		return &leaves[i]
	}
	return nil
}

func (f feature) in(leaves []kvm.CPUID) bool {
	l := find(leaves, f.leaf, f.index)
	return l != nil && *f.register(l)>>f.bit&1 != 0
}

// Choose makes a processor of a model, of the leaves that a host supports. The error wraps ErrLacks, or says that there is no such model.
func Choose(model string, host []kvm.CPUID) (*Processor, error) {
	if model != Basic && model != V2 && model != V3 {
		return nil, fmt.Errorf("there is no processor %.40q", model)
	}
	p := &Processor{}
	for _, f := range features {
		if f.v3 && model == V3 || !f.v3 && model != Basic && f.in(host) {
			p.Features = append(p.Features, f.name)
		}
	}
	return p, p.Fits(host)
}

// Fits fails with ErrLacks, and the names of the features, if a host with these leaves can't run the processor. KVM itself takes any leaves.
func (p *Processor) Fits(host []kvm.CPUID) error {
	var lacks []string
	for _, name := range p.Names() {
		if !slices.ContainsFunc(known, func(f feature) bool { return f.name == name && f.in(host) }) {
			lacks = append(lacks, name)
		}
	}
	if len(lacks) > 0 {
		return fmt.Errorf("%w %s", ErrLacks, strings.Join(lacks, ", "))
	}
	return nil
}

// Names are the features; a nil processor has none.
func (p *Processor) Names() []string {
	if p == nil {
		return nil
	}
	return p.Features
}

// XSAVE says that the guest has that instruction, and with it the registers of AVX.
func (p *Processor) XSAVE() bool { return p.has(xsaveName) }

// SpecCtrl says that the guest has the MSR of that name, which is a part of its state then.
func (p *Processor) SpecCtrl() bool { return slices.Contains(p.MSRs(), kvm.MSRSpecCtrl) }

// HasSpecCtrl is SpecCtrl for a guest that sees these leaves.
func HasSpecCtrl(leaves []kvm.CPUID) bool {
	return slices.ContainsFunc(features, func(f feature) bool { return f.msr == kvm.MSRSpecCtrl && f.in(leaves) })
}

// own are the features that it has.
func (p *Processor) own() []feature {
	return slices.DeleteFunc(slices.Clone(known), func(f feature) bool { return !p.has(f.name) })
}

func (p *Processor) has(name string) bool { return slices.Contains(p.Names(), name) }

// MSRs are AllowedMSRs and those of its features, in rising order. KVM refuses those that the guest's leaves don't name.
func (p *Processor) MSRs() []uint32 {
	all := slices.Clone(AllowedMSRs)
	for _, f := range p.own() {
		if f.msr != 0 {
			all = append(all, f.msr, msrPredCmd)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Leaves is the package's Leaves with its features and name, on a host that it Fits.
func (p *Processor) Leaves(host []kvm.CPUID) []kvm.CPUID {
	leaves := Leaves(host)
	for _, f := range p.own() {
		leaves = withLeaf(leaves, f.leaf, f.index)
		*f.register(find(leaves, f.leaf, f.index)) |= 1 << f.bit
	}
	if p.has(archCapabilities) {
		leaves = withLeaf(leaves, kvm.LeafImmunities, 0)
	}
	if p != nil && p.Name != "" {
		leaves = withName(leaves, p.Name)
	}
	if l := find(leaves, xsaveLeaf, 0); l != nil && p.XSAVE() {
		// Sub-leaf 1 is empty: XSAVEOPT, XSAVEC and XSAVES leave out what they take for unchanged, which isn't reproducible.
		const components, withoutAVX, avxSize = 7, 576, 256
		l.EAX, l.EBX, l.ECX = components, withoutAVX, withoutAVX+avxSize
		leaves = append(leaves, kvm.CPUID{Function: xsaveLeaf, Index: 1, Flags: significantIndex},
			kvm.CPUID{Function: xsaveLeaf, Index: 2, Flags: significantIndex, EAX: avxSize, EBX: withoutAVX})
	}
	return leaves
}

// withLeaf adds an empty leaf unless it is there, and raises the maximum by which a guest finds it.
func withLeaf(leaves []kvm.CPUID, function, index uint32) []kvm.CPUID {
	const extended = 0x80000000
	if find(leaves, function, index) != nil {
		return leaves
	}
	added := kvm.CPUID{Function: function, Index: index}
	if l := find(leaves, function, 0); l != nil {
		l.EAX, l.Flags, added.Flags = max(l.EAX, index), significantIndex, significantIndex
	} else if l := find(leaves, extended, 0); l != nil {
		l.EAX = max(l.EAX, function)
	}
	return append(leaves, added)
}
