package kvm

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// MSRArchCapabilities tells which attacks by speculation a processor is immune to.
	MSRArchCapabilities = 0x10a

	// LeafImmunities is no real leaf, and no guest sees it. It carries MSRArchCapabilities in
	// EDX:EAX, so that those bits are compared and masked like all other features.
	LeafImmunities = 0x4fff0000 | MSRArchCapabilities

	// weaknesses are RSBA and RRSBA. The leaf has them inverted, so that any bit is safe to clear.
	weaknesses = 1<<2 | 1<<19
)

// ImmunitiesLeaf is LeafImmunities for a value of the MSR.
func ImmunitiesLeaf(msr uint64) CPUID {
	return CPUID{Function: LeafImmunities, EAX: uint32(msr) ^ weaknesses, EDX: uint32(msr >> 32)}
}

// ArchCapabilities is the value of that MSR for a processor with these leaves, if it has one.
func ArchCapabilities(leaves []CPUID) (msr uint64, has bool) {
	i := slices.IndexFunc(leaves, isImmunities)
	if i < 0 {
		return 0, false
	}
	return uint64(leaves[i].EDX)<<32 | uint64(leaves[i].EAX^weaknesses), true
}

func isImmunities(l CPUID) bool { return l.Function == LeafImmunities }

type cpuid2 struct {
	n, _    uint32
	entries [maxCPUID]CPUID
}

type supported struct {
	once   sync.Once
	leaves []CPUID
	err    error
}

// SupportedCPUID lists the leaves that KVM and the host's CPU support, and LeafImmunities.
//
// KVM describes the caches of the core that asks, and a hybrid processor has two kinds of cores.
// So the first core asks, once. A jailed process can't choose its core, and must call this before.
func (s *System) SupportedCPUID() ([]CPUID, error) {
	c := s.supported
	c.once.Do(func() {
		c.err = onFirstCore(func() (err error) {
			c.leaves, err = s.readCPUID()
			return err
		})
	})
	if c.err != nil {
		return nil, fmt.Errorf("read the CPU's features: %w", c.err)
	}
	return slices.Clone(c.leaves), nil
}

func (s *System) readCPUID() ([]CPUID, error) {
	c := &cpuid2{n: maxCPUID}
	if err := ioctlPtr(s.fd, getSupportedCPUID, unsafe.Pointer(c)); err != nil {
		return nil, err
	}
	l := msrList{n: 1} // it stays 0 where the processor has no such MSR
	l.entries[0].index = MSRArchCapabilities
	if err := ioctlPtr(s.fd, getMSRs, unsafe.Pointer(&l)); err != nil {
		return nil, err
	}
	return append(c.entries[:min(c.n, maxCPUID)], ImmunitiesLeaf(l.entries[0].data)), nil
}

// onFirstCore calls f on the lowest-numbered core that the process' cpuset has, whatever the
// caller's affinity is.
func onFirstCore(f func() error) (err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return err
	}
	for core := range 8 * int(unsafe.Sizeof(before)) {
		var only unix.CPUSet
		only.Set(core)
		if err = unix.SchedSetaffinity(0, &only); err == nil {
			return cmp.Or(f(), unix.SchedSetaffinity(0, &before))
		}
	}
	return err
}
