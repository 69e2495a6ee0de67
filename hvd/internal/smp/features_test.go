package smp

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/vcpu"
)

const intel, amd = "GenuineIntel", "AuthenticAMD"

const leafTopology = 0xb

// Bits that tell the test's models apart.
const (
	bitAES, bitAVX, bitRDRAND = 1 << 25, 1 << 28, 1 << 30 // leaf 1, ECX
	bitAVX2, bitSHA           = 1 << 5, 1 << 29           // leaf 7, EBX
	bitHugePages              = 1 << 26                   // leafExtended, EDX
)

// fullHost supports every feature, and has three levels of cache.
func fullHost(maker string) []kvm.CPUID {
	const all = 1<<32 - 1
	name := func(at int) uint32 { return binary.LittleEndian.Uint32([]byte(maker[at:])) }
	leaves := []kvm.CPUID{
		{Function: 0, EAX: 0x1f, EBX: name(0), EDX: name(4), ECX: name(8)},
		{Function: 1, EAX: 0x50654, EBX: 0x2a400800, ECX: all, EDX: all},
		{Function: 6, EAX: all},
		{Function: 7, EBX: all, ECX: all, EDX: all},
		{Function: 7, Index: 2, EDX: all},
		{Function: leafMore, EAX: all, ECX: all},
		{Function: kvm.LeafImmunities, EAX: all, EDX: all},
		{Function: leafTopology, EAX: 1, EBX: 2, EDX: 42},
		{Function: 0xd, EAX: all},
		{Function: leafKVM, EAX: all},
		{Function: 0x80000000, EAX: 0x80000021},
		{Function: leafExtended, ECX: all, EDX: all},
		{Function: leafPower, EDX: all},
		{Function: leafSizes, EAX: 48<<8 | 46, EBX: all, ECX: 0x703f},
	}
	for level := range uint32(3) {
		leaves = append(leaves, kvm.CPUID{Function: 4, Index: level, EAX: 31<<26 | 63<<14 | (level+1)<<5 | 3})
	}
	return leaves
}

// unlikeHosts each have something that the other lacks.
func unlikeHosts(maker string) (older, newer []kvm.CPUID) {
	older, newer = fullHost(maker), fullHost(maker)
	find(older, 1).ECX &^= bitAVX | bitRDRAND
	find(older, 7).EBX &^= bitAVX2 | bitSHA
	find(newer, leafExtended).EDX &^= bitHugePages
	find(newer, leafSizes).EAX = 48<<8 | 39
	return older, newer
}

func guestOn(t *testing.T, model string, host []kvm.CPUID) Processors {
	t.Helper()
	p, err := vcpu.Choose(model, host)
	if err != nil {
		t.Fatal(err)
	}
	p.Complete(host)
	return Processors{Count: 1, Leaves: Leaves(p, host), exactTopology: true}
}

func TestUnlikeHosts(t *testing.T) {
	for _, maker := range []string{intel, amd} {
		older, newer := unlikeHosts(maker)
		var guests []Features
		for _, pair := range [][2][]kvm.CPUID{{older, newer}, {newer, older}} {
			here, partner := pair[0], pair[1]
			if err := guestOn(t, vcpu.V2, here).Fits(partner); !errors.Is(err, vcpu.ErrLacks) {
				t.Errorf("%s: a guest with all of one host's features on the other: %v", maker, err)
			}
			before := slices.Clone(here)
			common := Common(here, FeaturesOf(partner).String())
			if _, err := vcpu.Choose(vcpu.V3, common); !errors.Is(err, vcpu.ErrLacks) || !slices.Equal(here, before) {
				t.Errorf("%s: the host's leaves have changed, or AVX2 is offered: %v", maker, err)
			}
			guest := guestOn(t, vcpu.V2, common)
			if err := errors.Join(guest.Fits(here), guest.Fits(partner)); err != nil {
				t.Errorf("%s: %v", maker, err)
			}
			guests = append(guests, FeaturesOf(guest.Leaves))
		}
		if f := guests[0]; f != guests[1] || f.Maker != maker || f.AddressBits != 39 || f.Words[word1ECX]&bitAES == 0 {
			t.Errorf("the guest gets %v or %v, depending on where it starts", f, guests[1])
		}
	}
}

// TestFitsChecksEveryBit: a host fits unless it lacks what the guest sees and KVM doesn't emulate.
func TestFitsChecksEveryBit(t *testing.T) {
	guest := guestOn(t, vcpu.V3, fullHost(intel))
	needed := FeaturesOf(guest.Leaves).Words
	needed[word1ECX] &^= emulatedECX
	needed[word1EDX] &^= emulatedEDX
	for i, w := range words {
		for bit := range 32 {
			host := fullHost(intel)
			*w.in(host) &^= 1 << bit
			if err := guest.Fits(host); errors.Is(err, vcpu.ErrLacks) != (needed[i]>>bit&1 == 1) {
				t.Errorf("without bit %d of %v: %v", bit, w, err)
			}
			if err := guestOn(t, vcpu.V2, Common(fullHost(intel), FeaturesOf(host).String())).Fits(host); err != nil && 1<<bit != longMode {
				t.Errorf("the common features without bit %d of %v: %v", bit, w, err)
			}
		}
	}
	if err := guest.Fits(fullHost(amd)); !errors.Is(err, vcpu.ErrLacks) || !strings.Contains(err.Error(), amd) {
		t.Errorf("on another maker's: %v", err)
	}
}

// TestFSRMNeedsERMS has a host or its partner disable fast strings, so that KVM offers only FSRM.
func TestFSRMNeedsERMS(t *testing.T) {
	full, disabled := fullHost(intel), fullHost(intel)
	find(disabled, 7).EBX &^= 1 << 9
	for name, host := range map[string][]kvm.CPUID{
		"neither": full, "host": disabled, "partner": Common(full, FeaturesOf(disabled).String()),
	} {
		if has := find(guestOn(t, vcpu.V2, host).Leaves, 7).EDX&(1<<4) != 0; has != (name == "neither") {
			t.Errorf("fast strings disabled on %s: the guest has FSRM: %t", name, has)
		}
	}
}

func TestPartnerSaysNonsense(t *testing.T) {
	host := fullHost(intel)
	older, _ := unlikeHosts(intel)
	good := FeaturesOf(older).String()
	for _, text := range []string{
		"", "garbage", "\x00\xff", `"GenuineIntel`, good[:strings.LastIndex(good, " ")], good + "fffffffff",
		strings.Replace(good, " 46 ", " 300 ", 1), strings.Replace(good, " 46 ", " -1 ", 1), strings.Replace(good, " 46 ", " 0 ", 1),
		strings.Replace(good, intel, amd, 1), Features{Maker: intel, AddressBits: 46}.String(),
	} {
		if !slices.Equal(Common(host, text), host) {
			t.Errorf("%q has changed the leaves", text)
		}
	}
	earlier := FeaturesOf(Common(host, strings.Join(strings.Fields(good)[:2+wordsOfVersion5], " ")))
	if earlier.Words[word1ECX]&bitAVX != 0 || slices.Max(earlier.Words[wordsOfVersion5:]) != 0 {
		t.Errorf("beside a host of 0.2.0, which has fewer words: %v", earlier)
	}
	if later := Common(host, good+" 1f 2e"); !slices.Equal(later, Common(host, good)) || slices.Equal(later, host) {
		t.Error("the features of a later release, which has more words, are misread")
	}
}

// FuzzCommon: no partner can add to what a host has.
func FuzzCommon(f *testing.F) {
	older, newer := unlikeHosts(amd)
	f.Add(FeaturesOf(older).String())
	f.Fuzz(func(t *testing.T, partner string) {
		if err := (Processors{Leaves: Common(newer, partner)}).Fits(newer); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLeaves(t *testing.T) {
	const monitor, vmx, x2APIC, deadline, xsave = 1 << 3, 1 << 5, 1 << 21, 1 << 24, 1 << 26
	const tsx, avx512, stealTime, asyncFaults, kvmclock = 1<<4 | 1<<11, 1 << 16, 1 << 5, 1 << 4, 1 << 3
	host := fullHost(intel)
	find(host, 1).ECX &^= x2APIC | deadline
	leaves := guestOn(t, vcpu.V2, host).Leaves
	for name, c := range map[string]struct{ got, set, clear uint32 }{
		"leaf 1":        {find(leaves, 1).ECX, x2APIC | deadline | bitRDRAND | bitAES, monitor | vmx | xsave | bitAVX},
		"leaf 7":        {find(leaves, 7).EBX, bitSHA, tsx | avx512 | bitAVX2},
		"KVM":           {find(leaves, leafKVM).EAX, kvmclock, stealTime | asyncFaults},
		"invariant TSC": {find(leaves, leafPower).EDX, 0, 1 << 8},
	} {
		if c.got&(c.set|c.clear) != c.set {
			t.Errorf("%s is %#x, want %#x and none of %#x", name, c.got, c.set, c.clear)
		}
	}
	if !vcpu.HasSpecCtrl(leaves) || vcpu.HasSpecCtrl(guestOn(t, vcpu.Basic, host).Leaves) {
		t.Error("SPEC_CTRL doesn't follow the model")
	}
}

// TestTopology reads the leaves in each of the ways that Linux has: one socket, a thread a core.
func TestTopology(t *testing.T) {
	for _, maker := range []string{intel, amd} {
		guest := guestOn(t, vcpu.V3, fullHost(maker)).Leaves
		before := slices.Clone(guest)
		for i, shift := range []uint32{0, 1, 2, 2, 3, 3, 3, 3} {
			count := uint32(i + 1)
			for id := range count {
				leaves := vcpu.WithTopology(guest, int(id), int(count), false)
				sub := func(function, index uint32) kvm.CPUID {
					return leaves[slices.IndexFunc(leaves, func(l kvm.CPUID) bool { return l.Function == function && l.Index == index })]
				}
				first, threads, cores := sub(1, 0), sub(leafTopology, 0), sub(leafTopology, 1)
				got := []uint32{
					first.EBX >> 24, threads.EDX, cores.EDX, first.EBX >> 16 & 0xff, first.EDX >> 28 & 1,
					threads.EAX, threads.EBX, cores.EAX, cores.EBX, sub(leafTopology, 2).ECX >> 8,
				}
				want := []uint32{id, id, id, 1 << shift, min(count-1, 1), 0, 1, shift, count, 0}
				if maker == intel {
					got = append(got, sub(4, 0).EAX>>26, sub(4, 1).EAX>>14&0xfff, sub(4, 2).EAX>>14&0xfff)
					want = append(want, 1<<shift-1, 0, 1<<shift-1)
				} else {
					got, want = append(got, sub(leafSizes, 0).ECX), append(want, shift<<12|(count-1))
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s, CPU %d of %d: %v, want %v", maker, id, count, got, want)
				}
			}
		}
		if !slices.Equal(guest, before) {
			t.Error("the machine's leaves have changed")
		}
	}
}
