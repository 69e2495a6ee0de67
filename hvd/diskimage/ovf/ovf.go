// Package ovf reads the description of an exported VM: its name, memory, network cards and disks.
//
// # Place
//
// Pure. hvd/diskimage/formats opens the disks that a description names.
//
// # Format
//
// XML, by DMTF DSP0243, "Open Virtualization Format", versions 1.1 and 2.1. Numbers of resource types are those of CIM_ResourceAllocationSettingData.
// VMware, VirtualBox and oVirt each have elements of their own for the firmware, the boot disk and
// MAC addresses. Version 0.9, which oVirt still writes, differs mostly in the names of elements.
//
// A .vmx file, VMware's own configuration of a VM, has lines of key = "value".
//
// # Pitfalls
//
// Exporters disagree on namespaces, so elements are known by their local names alone.
package ovf

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	// MaxSize is the size of the largest description, in bytes. Those of appliances, with licences in ten languages, have some hundred kilobytes.
	MaxSize = 8 << 20
	// maxDisks is how many disks a VM may have. VMware's may have 256.
	maxDisks = 256
)

var (
	errTooLarge  = fmt.Errorf("the VM's description is larger than %d MiB", MaxSize>>20)
	errManyDisks = fmt.Errorf("the VM has more than %d disks, which aren't read", maxDisks)
	errNoDisk    = errors.New("the VM has no disk in any drive: make one like it by duet vm create")
)

// Machine is a VM as it was exported.
type Machine struct {
	Name       string // "": it has none
	MemoryMiB  int    // 0: it isn't told
	Processors int    // the same
	UEFI       bool
	MACs       []string // one for each network card; "" where the address wasn't exported
	Disks      []Disk   // the one that it starts from first
	// BIOS says that it started by a BIOS. If neither this nor UEFI is set, the firmware is unknown.
	BIOS bool
	// LeftOut names what the VM had and an import doesn't take, a phrase for each.
	LeftOut []string
	// UnknownOrder is such a phrase if the first disk is only a guess at the one that it starts from.
	UnknownOrder string
	// Windows says that the description names a version of Windows as the guest's system.
	Windows bool
	// Networks has the name of each card's network, in the order of MACs; nil if none is named.
	Networks []string
	// Notes are what its owner wrote about it, as the description has them.
	Notes string
}

// Hardware that a guest may depend on.
const (
	noTPM        = "its TPM, so a disk that this unlocks needs its passphrase or recovery key"
	noSecureBoot = "Secure Boot, so its firmware checks no signatures"
)

// isWindows recognizes the names that VMware, VirtualBox and oVirt have for its versions.
func isWindows(system string) bool {
	system = strings.ToLower(strings.TrimSpace(system))
	return strings.HasPrefix(system, "win") || strings.HasPrefix(system, "microsoft windows")
}

func (m *Machine) leaveOut(format string, args ...any) {
	switch {
	case len(m.LeftOut) < maxDisks:
		m.LeftOut = append(m.LeftOut, fmt.Sprintf(format, args...))
	case len(m.LeftOut) == maxDisks:
		m.LeftOut = append(m.LeftOut, "more, which isn't listed")
	}
}

// Disk is one of a VM's disks.
type Disk struct {
	File string // its image, in the description's directory or below it; "": the disk is empty
	Gzip bool   // the image is compressed as a whole
	Size int64  // in bytes; 0: it isn't told
	// FileSize is the size that File had when it was exported, in bytes; 0: it isn't told.
	FileSize int64
	// ChunkSize says that File is cut into File.000000000 and so on, of this many bytes; 0: it isn't.
	ChunkSize int64
	// SectorSize is that of the guest's sectors, in bytes; 0: it isn't told.
	SectorSize int64
}

// Resource types.
const (
	processor = 3
	memory    = 4
	ethernet  = 10
	floppy    = 14
	cdDrive   = 15
	dvdDrive  = 16
	diskDrive = 17
	diskImage = 31
)

// Is says whether a file is a description, by its first bytes.
func Is(head []byte) bool {
	text := bytes.TrimSpace(toUTF8(head))
	const junk = 64 // a damaged description must not pass for a raw disk
	isXML := bytes.HasPrefix(text, []byte("<")) || bytes.Contains(text[:min(len(text), junk)], []byte("<?xml "))
	return isXML && bytes.Contains(text, []byte("Envelope"))
}

// Parse reads a description of one VM. Each error is a line that says what is wrong with it.
func Parse(b []byte) (Machine, error) {
	if len(b) > MaxSize {
		return Machine{}, errTooLarge
	}
	e, err := decode(b)
	if err != nil {
		return Machine{}, pieces.Damaged("the VM's description: %v", err)
	}
	values := map[string]string{}
	systems := e.collection.all(values)
	switch {
	case len(systems) == 0:
		return Machine{}, errors.New("it describes no VM: export the VM itself")
	case len(systems) > 1:
		return Machine{}, fmt.Errorf("it describes %d VMs: export each by itself", len(systems))
	}
	s := systems[0]
	m := Machine{Name: strings.TrimSpace(cmp.Or(s.Name, s.ID)), Notes: strings.TrimSpace(s.Annotation)}
	m.BIOS, m.UEFI = s.firmware()
	m.Windows = isWindows(s.OS.Type) || isWindows(s.OS.Description) || isWindows(s.OS.VirtualBox)
	if m.UEFI && s.secureBoot() {
		m.leaveOut(noSecureBoot)
	}
	items := s.items(e.configuration())
	for _, i := range items {
		switch kind := strings.ToLower(strings.TrimSpace(i.ResourceSubType)); {
		case kind == "vmware.vtpm":
			m.leaveOut(noTPM)
		case strings.HasPrefix(kind, "vmware.pci.passthrough"):
			m.leaveOut("%.40q, a PCI device of its old host", cmp.Or(i.ElementName, i.InstanceID))
		}
		switch number(i.ResourceType) {
		case processor:
			m.Processors = i.processors()
		case memory:
			if strings.TrimSpace(i.VirtualQuantity) == "" { // it only reserves or limits memory
				continue
			}
			n, err := amount(i.VirtualQuantity, cmp.Or(strings.TrimSpace(i.AllocationUnits), "megabytes"))
			if err != nil {
				return m, fmt.Errorf("the VM's memory: %w", err)
			}
			m.MemoryMiB = int((n + 1<<20 - 1) >> 20)
		}
	}
	m.MACs = e.macs(s, items)
	m.nameNetworks(connections(items))
	drives, err := e.drives(items, &m)
	if err != nil {
		return m, err
	}
	if guessed := s.sort(drives, items); guessed {
		m.UnknownOrder = fmt.Sprintf(`the boot order, which the description doesn't have: %.80q is the first disk; `+
			`ovf:boot="true" in another <Disk> would choose that one`, e.fileName(drives[0].disk))
	}
	m.Disks, err = e.disks(drives, values)
	return m, err
}

// number is 0 for a text that is none.
func number(text string) int {
	n, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 31)
	return int(n)
}

// mac is an address as Duet writes it, or "" for a text that is no card's address.
func mac(text string) string {
	b, err := hex.DecodeString(strings.NewReplacer(":", "", "-", "").Replace(strings.TrimSpace(text)))
	if err != nil || len(b) != 6 || b[0]&1 != 0 || bytes.Equal(b, make([]byte, 6)) {
		return ""
	}
	return strings.ReplaceAll(fmt.Sprintf("% x", b), " ", ":")
}

// namedUnits are the words of OVF 0.9, which VirtualBox still writes, in bytes.
var namedUnits = map[string]int64{
	"": 1, "byte": 1, "bytes": 1, "kilobytes": 1 << 10, "kb": 1 << 10, "megabytes": 1 << 20, "mb": 1 << 20, "gigabytes": 1 << 30, "gb": 1 << 30,
}

// amount is a quantity in bytes. Its units are a word, times numbers and their powers: "byte * 2^20" (DMTF DSP0004, "Programmatic units").
func amount(quantity, units string) (int64, error) {
	wrong := fmt.Errorf("%.30q in units of %.30q is no size", quantity, cmp.Or(units, "byte"))
	word, factors, _ := strings.Cut(strings.ToLower(strings.Join(strings.Fields(units), "")), "*")
	n := namedUnits[word]
	for factor := range strings.FieldsFuncSeq(factors+"*"+strings.TrimSpace(quantity), func(r rune) bool { return r == '*' }) {
		text, power, raised := strings.Cut(factor, "^")
		base, err := strconv.ParseInt(text, 10, 64)
		times := 1
		if raised && err == nil {
			times, err = strconv.Atoi(power)
		}
		if err != nil || base < 1 || times < 0 || times > 64 {
			return 0, wrong
		}
		for range times {
			if n > pieces.MaxSize/base {
				return 0, wrong
			}
			n *= base
		}
	}
	if n == 0 || strings.TrimSpace(quantity) == "" {
		return 0, wrong
	}
	return n, nil
}
