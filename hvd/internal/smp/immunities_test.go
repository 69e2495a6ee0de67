package smp

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// server has the registers that tell of speculation, as KVM offers them on a real processor. The
// Firecracker project measured these values on Linux 6.18.
type server struct {
	maker                   string
	edx7, edx7sub2, ebxSize uint32
	eaxMore, ecxMore        uint32
	archCapabilities        uint64
}

var servers = map[string]server{
	"Cascade Lake":    {intel, 0xbc000400, 0, 0x100d000, 0, 0, 0xc0aa0eb},
	"Ice Lake":        {intel, 0xbc000410, 1, 0x100d200, 0, 0, 0xc02a0eb},
	"Sapphire Rapids": {intel, 0xbfd14410, 0x17, 0x100d200, 0, 0, 0x400000000c08e0eb},
	"Granite Rapids":  {intel, 0xbfd14410, 0x3f, 0x4100d200, 0, 0, 0x400000000d08e0eb},
	"Milan":           {amd, 0x88000000, 0, 0x130ad205, 0x18000265, 6, 0},
	"Genoa":           {amd, 0x9c000010, 0, 0x530ad205, 0x18000367, 6, 0},
}

func (s server) leaves() []kvm.CPUID {
	host := fullHost(s.maker)
	find(host, 7).EDX, findSub(host, 7, 2).EDX, find(host, leafSizes).EBX = s.edx7, s.edx7sub2, s.ebxSize
	find(host, leafMore).EAX, find(host, leafMore).ECX = s.eaxMore, s.ecxMore
	*find(host, kvm.LeafImmunities) = kvm.ImmunitiesLeaf(s.archCapabilities)
	if s.maker == amd { // it describes its caches elsewhere
		find(host, 1).EAX = 0xa00f11
		host = slices.DeleteFunc(host, func(l kvm.CPUID) bool { return l.Function == 4 })
	}
	return host
}

// Bits of IA32_ARCH_CAPABILITIES.
const noMeltdown, enhancedIBRS, noFlush, noMDS, tsxControl, weaknesses = 1, 1 << 1, 1 << 3, 1 << 5, 1 << 7, 1<<2 | 1<<19

// TestImmunitiesAreHidden has each pair of one maker's servers. The guest sees the immunities that
// both have and the weaknesses that either has.
func TestImmunitiesAreHidden(t *testing.T) {
	for nameA, a := range servers {
		for nameB, b := range servers {
			if a.maker != b.maker {
				continue
			}
			guest := guestOn(t, vcpu.V3, Common(a.leaves(), FeaturesOf(b.leaves()).String()))
			seen := guest.leavesOf(0)
			cpu := machine.KindOf(seen)
			got := server{a.maker, find(seen, 7).EDX >> 29 & 1, findSub(seen, 7, 2).EDX, 0, find(seen, leafMore).EAX, find(seen, leafMore).ECX, cpu.ArchCapabilities}
			want := server{
				a.maker, a.edx7 >> 29 & 1, a.edx7sub2 & b.edx7sub2 & 0x34, 0, a.eaxMore & b.eaxMore &^ 0x203, a.ecxMore & b.ecxMore,
				a.archCapabilities&b.archCapabilities&^(noFlush|tsxControl) | (a.archCapabilities|b.archCapabilities)&weaknesses,
			}
			if got != want || cpu.HasArchCapabilities != (a.maker == intel) {
				t.Errorf("%s with %s: the guest sees %x, want %x", nameA, nameB, got, want)
			}
			if err := errors.Join(guest.Fits(a.leaves()), guest.Fits(b.leaves())); err != nil {
				t.Errorf("%s with %s: %v", nameA, nameB, err)
			}
		}
	}
}

// TestGuestStaysWhereItIsImmune replaces the partner of a guest's host by another model.
func TestGuestStaysWhereItIsImmune(t *testing.T) {
	for _, c := range [][3]string{
		{"Ice Lake", "Cascade Lake", "no_rrsba"},
		{"Granite Rapids", "Sapphire Rapids", "pbrsb_no"},
		{"Sapphire Rapids", "Ice Lake", "its_no"},
		{"Genoa", "Milan", "autoibrs"},
	} {
		here, there := servers[c[0]].leaves(), servers[c[1]].leaves()
		p, err := vcpu.Choose(vcpu.V2, here)
		if err != nil {
			t.Fatal(err)
		}
		p.Complete(here)
		if err := p.Fits(there); !errors.Is(err, vcpu.ErrLacks) || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("from %s to %s: %v", c[0], c[1], err)
		}
	}
}

// A guest with cpu=basic has no SPEC_CTRL, and would crash if it were told to use it.
func TestBasicGuestIsImmuneWithoutMitigations(t *testing.T) {
	seen := guestOn(t, vcpu.Basic, servers["Sapphire Rapids"].leaves()).Leaves
	if msr, _ := kvm.ArchCapabilities(seen); msr&(noMeltdown|noMDS|enhancedIBRS) != noMeltdown|noMDS || findSub(seen, 7, 2).EDX != 0 {
		t.Errorf("the MSR is %#x, and leaf 7.2 %#x", msr, findSub(seen, 7, 2).EDX)
	}
}

// TestCPUIDToolAgrees has Todd Allen's cpuid decode what a guest can read on its last CPU.
func TestCPUIDToolAgrees(t *testing.T) {
	for name, features := range map[string][]string{
		"Sapphire Rapids": {"IA32_ARCH_CAPABILITIES MSR = true", "BHI_CTRL: IBP BHB-focused disable = true"},
		"Genoa":           {"IA32_ARCH_CAPABILITIES MSR = false", "automatic IBRS = true"},
	} {
		for count := 1; count <= 8; count++ {
			guest, host := guestOn(t, vcpu.V3, servers[name].leaves()), new(vcpu.Processor)
			host.Complete(nil)
			guest.Count = count
			topology := []string{fmt.Sprintf("= multi-core (c=%d) (", count), fmt.Sprintf("PKG_ID=0 CORE_ID=%d SMT_ID=0", count-1)}
			if count == 1 {
				topology = []string{"(multi-processing synth) = none"}
			}
			said := decodeCPUID(t, guest.leavesOf(count-1))
			for _, want := range append(slices.Concat(features, topology), `brand = "`+strings.Join(strings.Fields(host.Name), " ")+`"`) {
				if !strings.Contains(said, want) {
					t.Fatalf("%s, %d CPUs: no %q in\n%s", name, count, want, said)
				}
			}
		}
	}
}

func decodeCPUID(t *testing.T, leaves []kvm.CPUID) string {
	var lines []string
	for _, l := range leaves {
		if l.Function <= find(leaves, l.Function&0xc0000000).EAX && (l.Function != 7 || l.Index <= find(leaves, 7).EAX) {
			lines = append(lines, fmt.Sprintf("   0x%08x 0x%02x: eax=0x%08x ebx=0x%08x ecx=0x%08x edx=0x%08x\n", l.Function, l.Index, l.EAX, l.EBX, l.ECX, l.EDX))
		}
	}
	slices.Sort(lines)
	cmd := exec.Command("cpuid", "-f", "-")
	cmd.Stdin = strings.NewReader("CPU 0:\n" + strings.Join(lines, ""))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("cpuid: %v: %s", err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}
