package smp

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// Features are what a processor can do. Hosts tell them to each other, so that a guest gets only
// what both have.
type Features struct {
	Maker       string // as CPUID names it
	AddressBits uint8  // physical
	Words       [wordCount]uint32
}

// Indices of Features.Words. Hosts exchange them in this order; further ones go to the end.
const (
	word1ECX = iota
	word1EDX
	word7EBX
	word7EDX
	wordExtendedECX
	wordExtendedEDX
	wordSizesEBX
	wordsOfVersion5 // hosts with no newer machine send only those above

	wordCount = wordsOfVersion5 + 5
)

// word is a register of CPUID whose bits are features.
type word struct {
	leaf, index uint32
	register    string
}

var words = [wordCount]word{
	{1, 0, "ECX"},
	{1, 0, "EDX"},
	{7, 0, "EBX"},
	{7, 0, "EDX"},
	{leafExtended, 0, "ECX"},
	{leafExtended, 0, "EDX"},
	{leafSizes, 0, "EBX"},
	{7, 2, "EDX"},
	{leafMore, 0, "EAX"},
	{leafMore, 0, "ECX"},
	{kvm.LeafImmunities, 0, "EAX"},
	{kvm.LeafImmunities, 0, "EDX"},
}

func (w word) in(leaves []kvm.CPUID) *uint32 {
	switch l := findSub(leaves, w.leaf, w.index); w.register {
	case "EAX":
		return &l.EAX
	case "EBX":
		return &l.EBX
	case "ECX":
		return &l.ECX
	default:
		return &l.EDX
	}
}

// FeaturesOf are those of a host that supports these leaves, or of a guest that sees them.
func FeaturesOf(leaves []kvm.CPUID) Features {
	l := find(leaves, 0)
	maker, _ := binary.Append(nil, binary.LittleEndian, []uint32{l.EBX, l.EDX, l.ECX}) // it can't fail
	f := Features{Maker: strings.Trim(string(maker), "\x00"), AddressBits: uint8(find(leaves, leafSizes).EAX)}
	for i, w := range words {
		f.Words[i] = *w.in(leaves)
	}
	return f
}

// String is the form in which hosts exchange features.
func (f Features) String() string {
	text := fmt.Sprintf("%q %d", f.Maker, f.AddressBits)
	for _, w := range f.Words {
		text += fmt.Sprintf(" %x", w)
	}
	return text
}

// What any x86-64 has.
const (
	leastAddressBits = 36
	longMode         = 1 << 29 // in wordExtendedEDX
)

// Common returns a host's leaves without what its partner lacks. partner is that host's
// Features.String; if it is unknown, malformed or of another maker, the leaves stay as they are.
func Common(host []kvm.CPUID, partner string) []kvm.CPUID {
	var f Features
	text := strings.NewReader(partner)
	_, err := fmt.Fscanf(text, "%q %d", &f.Maker, &f.AddressBits)
	for i := 0; i < wordCount && err == nil && (i != wordsOfVersion5 || text.Len() > 0); i++ {
		_, err = fmt.Fscanf(text, " %x", &f.Words[i])
	}
	possible := f.AddressBits >= leastAddressBits && f.Words[wordExtendedEDX]&longMode != 0
	if err != nil || !possible || f.Maker != FeaturesOf(host).Maker {
		return host
	}
	host = slices.Clone(host)
	for i, w := range words {
		*w.in(host) &= f.Words[i]
	}
	sizes := find(host, leafSizes)
	sizes.EAX = sizes.EAX&0xff00 | uint32(min(uint8(sizes.EAX), f.AddressBits))
	return host
}

// Fits fails with vcpu.ErrLacks if a host that supports these leaves can't run the processors.
func (p Processors) Fits(leaves []kvm.CPUID) error {
	guest, host := FeaturesOf(p.Leaves), FeaturesOf(leaves)
	host.Words[word1ECX] |= emulatedECX
	host.Words[word1EDX] |= emulatedEDX
	switch {
	case guest.Maker != host.Maker:
		return fmt.Errorf("%w the instructions of %s: it is %s", vcpu.ErrLacks, guest.Maker, host.Maker)
	case guest.AddressBits > host.AddressBits:
		return fmt.Errorf("%w addresses of %d bits", vcpu.ErrLacks, guest.AddressBits)
	}
	for i, w := range words {
		if lacks := guest.Words[i] &^ host.Words[i]; lacks != 0 {
			return fmt.Errorf("%w the features %#x of CPUID leaf %#x, %s", vcpu.ErrLacks, lacks, w.leaf, w.register)
		}
	}
	return nil
}
