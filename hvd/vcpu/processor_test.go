package vcpu

import (
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
)

// everything is a host that has each feature.
func everything() (host []kvm.CPUID) {
	for _, f := range []uint32{0, 1, 7, xsaveLeaf, 0x80000001, 0x80000008} {
		host = append(host, kvm.CPUID{Function: f, EAX: ^uint32(0), EBX: ^uint32(0), ECX: ^uint32(0), EDX: ^uint32(0)})
	}
	return append(host, kvm.CPUID{Function: xsaveLeaf, Index: 1, EAX: 0xf})
}

// TestModels has the bits that each model adds to the basic leaves, as Intel's and AMD's manuals number them.
func TestModels(t *testing.T) {
	type bits struct{ ecx1, ebx7, edx7, ecxExtended, ebxSizes uint32 }
	v2 := bits{ecx1: 1<<1 | 1<<25, edx7: 1<<10 | 1<<26 | 1<<27 | 1<<31, ebxSizes: 1<<12 | 1<<14 | 1<<15 | 1<<24}
	v3 := bits{v2.ecx1 | 1<<12 | 1<<26 | 1<<28 | 1<<29, 1<<3 | 1<<5 | 1<<8, v2.edx7, 1 << 5, v2.ebxSizes}
	host := everything()
	for model, want := range map[string]bits{Basic: {}, V2: v2, V3: v3} {
		p, err := Choose(model, host)
		if err != nil {
			t.Fatal(err)
		}
		leaves := p.Leaves(host)
		more := func(leaf uint32, r func(*kvm.CPUID) *uint32) uint32 {
			return *r(find(leaves, leaf, 0)) ^ *r(find(Leaves(host), leaf, 0))
		}
		if got := (bits{more(1, ecx), more(7, ebx), more(7, edx), more(0x80000001, ecx), more(0x80000008, ebx)}); got != want {
			t.Errorf("%s adds %x, want %x", model, got, want)
		}
		if p.XSAVE() != (model == V3) || p.SpecCtrl() != (model != Basic) || !slices.IsSorted(p.MSRs()) {
			t.Errorf("%s: XSAVE %v, MSRs %x", model, p.XSAVE(), p.MSRs())
		}
		if l, optimised := find(leaves, xsaveLeaf, 0), find(leaves, xsaveLeaf, 1); model == V3 && (l.EAX != 7 || l.ECX != 832 || optimised.EAX != 0) {
			t.Errorf("XSAVE has %+v and %+v", l, optimised)
		}
	}
	var none *Processor
	if !slices.Equal(none.Leaves(host), Leaves(host)) || !slices.Equal(none.MSRs(), AllowedMSRs) {
		t.Error("a machine of an older version has got another processor")
	}
}

func TestLacks(t *testing.T) {
	host := everything()
	newer, err := Choose(V2, host)
	if err != nil {
		t.Fatal(err)
	}
	find(host, 7, 0).EBX &^= 1 << 5
	find(host, 7, 0).EDX &^= 1 << 10
	if _, err := Choose(V3, host); !errors.Is(err, ErrLacks) || err.Error() != "this host's processor lacks avx2" {
		t.Errorf("without AVX2: %v", err)
	}
	older, err := Choose(V2, host)
	if err != nil || older.Fits(everything()) != nil || !errors.Is(newer.Fits(host), ErrLacks) {
		t.Errorf("a guest moves to newer microcode, and not to older: %v, %v, %v", err, older.Fits(everything()), newer.Fits(host))
	}
	if err := (&Processor{Features: []string{"avx512f"}}).Fits(host); !errors.Is(err, ErrLacks) {
		t.Errorf("a feature of a later release: %v", err)
	}
	if _, err := Choose("host", host); err == nil {
		t.Error("there is a model host")
	}
}

// TestLevels wants all that the C library of a distribution for x86-64-v3 looks for before it starts a program. Under QEMU no guest has
// CMPXCHG16B, so no test there shows it.
//
// Source: System V ABI for AMD64, 3.1.1; glibc's sysdeps/x86/get-isa-level.h.
func TestLevels(t *testing.T) {
	p, err := Choose(V3, everything())
	if err != nil {
		t.Fatal(err)
	}
	leaves := p.Leaves(everything())
	for _, f := range []feature{
		{name: "SSE3", leaf: 1, register: ecx, bit: 0},
		{name: "SSSE3", leaf: 1, register: ecx, bit: 9},
		{name: "FMA", leaf: 1, register: ecx, bit: 12},
		{name: "CMPXCHG16B", leaf: 1, register: ecx, bit: 13},
		{name: "SSE4.1", leaf: 1, register: ecx, bit: 19},
		{name: "SSE4.2", leaf: 1, register: ecx, bit: 20},
		{name: "MOVBE", leaf: 1, register: ecx, bit: 22},
		{name: "POPCNT", leaf: 1, register: ecx, bit: 23},
		{name: "XSAVE", leaf: 1, register: ecx, bit: 26},
		{name: "AVX", leaf: 1, register: ecx, bit: 28},
		{name: "F16C", leaf: 1, register: ecx, bit: 29},
		{name: "BMI1", leaf: 7, register: ebx, bit: 3},
		{name: "AVX2", leaf: 7, register: ebx, bit: 5},
		{name: "BMI2", leaf: 7, register: ebx, bit: 8},
		{name: "LAHF", leaf: 0x80000001, register: ecx, bit: 0},
		{name: "LZCNT", leaf: 0x80000001, register: ecx, bit: 5},
	} {
		if !f.in(leaves) && !UnderTCG() {
			t.Errorf("a guest with %s lacks %s", V3, f.name)
		}
	}
}
