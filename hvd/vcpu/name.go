package vcpu

import (
	"cmp"
	"encoding/binary"
	"strings"

	"github.com/klauspost/cpuid/v2"

	"github.com/duet-ft/duet/hvd/kvm"
)

// hostName is the host's brand string without its clock rate. Some programs take that for the rate
// of the time-stamp counter, which is another one in a guest.
func hostName() string {
	name, _, _ := strings.Cut(cpuid.CPU.BrandName, "@")
	return cmp.Or(strings.TrimSpace(name), "Duet virtual CPU")
}

// withName fills in the brand string, which KVM leaves empty.
func withName(leaves []kvm.CPUID, name string) []kvm.CPUID {
	const first = 0x80000002
	var text [48]byte
	copy(text[:len(text)-1], name)
	for i := range uint32(3) {
		leaves = withLeaf(leaves, first+i, 0)
		l, word := find(leaves, first+i, 0), func(n uint32) uint32 { return binary.LittleEndian.Uint32(text[16*i+4*n:]) }
		l.EAX, l.EBX, l.ECX, l.EDX = word(0), word(1), word(2), word(3)
	}
	return leaves
}
