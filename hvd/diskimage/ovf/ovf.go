// Package ovf reads the description of an exported VM: its name, memory, network cards and disks.
//
// # Place
//
// Pure. hvd/diskimage/formats opens the disks that a description names.
//
// # Format
//
// XML, by DMTF DSP0243, "Open Virtualization Format", versions 1.1 and 2.1. Numbers of resource types are those of CIM_ResourceAllocationSettingData.
// VMware and VirtualBox each tell of the firmware in an element of their own, and VirtualBox of MAC addresses, too.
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
	"io/fs"
	"slices"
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

// Machine is a VM as it was exported.
type Machine struct {
	Name       string // "": it has none
	MemoryMiB  int    // 0: it isn't told
	Processors int    // the same
	UEFI       bool
	MACs       []string // one for each network card; "" where the address wasn't exported
	Disks      []Disk   // the one that it starts from first
}

// Disk is one of a VM's disks.
type Disk struct {
	File string // its image, in the description's directory or below it; "": the disk is empty
	Gzip bool   // the image is compressed as a whole
	Size int64  // in bytes; 0: it isn't told
	// FileSize is the size that File had when it was exported, in bytes; 0: it isn't told.
	FileSize int64
}

// Resource types.
const (
	processor = 3
	memory    = 4
	ethernet  = 10
	diskDrive = 17
	diskImage = 31
)

// Is says whether a file is a description, by its first bytes.
func Is(head []byte) bool {
	text := bytes.TrimSpace(toUTF8(head))
	return bytes.HasPrefix(text, []byte("<")) && bytes.Contains(text, []byte("Envelope"))
}

// Parse reads a description of one VM. Each error is a line that says what is wrong with it.
func Parse(b []byte) (Machine, error) {
	if len(b) > MaxSize {
		return Machine{}, fmt.Errorf("the VM's description is larger than %d MiB", MaxSize>>20)
	}
	e, err := decode(b)
	if err != nil {
		return Machine{}, pieces.Damaged("the VM's description: %v", err)
	}
	values := map[string]string{}
	systems := e.collection.all(values)
	switch {
	case len(systems) == 0 && e.Old != nil:
		return Machine{}, errors.New("it describes its VM by OVF 0.9, of 2008, which isn't read")
	case len(systems) == 0:
		return Machine{}, errors.New("it describes no VM")
	case len(systems) > 1:
		return Machine{}, fmt.Errorf("it describes %d VMs: export each by itself", len(systems))
	}
	s := systems[0]
	m := Machine{Name: strings.TrimSpace(cmp.Or(s.Name, s.ID)), UEFI: s.uefi()}
	var drives []item
	for _, i := range s.items(e.configuration()) {
		switch number(i.ResourceType) {
		case processor:
			m.Processors = number(i.VirtualQuantity)
		case memory:
			n, err := amount(i.VirtualQuantity, cmp.Or(strings.TrimSpace(i.AllocationUnits), "megabytes"))
			if err != nil {
				return m, fmt.Errorf("the VM's memory: %w", err)
			}
			m.MemoryMiB = int((n + 1<<20 - 1) >> 20)
		case ethernet:
			m.MACs = append(m.MACs, mac(i.Address))
		case diskDrive, diskImage:
			drives = append(drives, i)
		}
	}
	if own := s.virtualBoxMACs(); len(own) > 0 {
		m.MACs = own
	}
	m.Disks, err = e.disks(s.ordered(drives), values)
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

// ordered sorts disk drives as the VM saw them: controller by controller, each by its addresses. A disk that VMware's boot order names comes first.
func (s system) ordered(drives []item) []item {
	controllers := map[string]int{}
	for _, d := range drives {
		if _, ok := controllers[d.Parent]; !ok {
			controllers[d.Parent] = len(controllers)
		}
	}
	slices.SortStableFunc(drives, func(a, b item) int {
		return cmp.Or(controllers[a.Parent]-controllers[b.Parent], number(a.AddressOnParent)-number(b.AddressOnParent))
	})
	first := slices.IndexFunc(s.BootOrder, func(b bootDevice) bool { return b.Type == "disk" })
	if first < 0 {
		return drives
	}
	if i := slices.IndexFunc(drives, func(d item) bool { return strings.TrimSpace(d.InstanceID) == s.BootOrder[first].ID }); i > 0 {
		return slices.Concat(drives[i:i+1], drives[:i], drives[i+1:])
	}
	return drives
}

// disks finds the disk of each drive. values are the VM's properties, which a disk's capacity may name.
func (e envelope) disks(drives []item, values map[string]string) (list []Disk, err error) {
	if len(drives) > maxDisks {
		return nil, fmt.Errorf("the VM has %d disks, and more than %d aren't read", len(drives), maxDisks)
	}
	for _, drive := range drives {
		_, id, ok := strings.Cut(strings.TrimSpace(drive.HostResource), "/disk/")
		if !ok { // an empty drive
			continue
		}
		i := slices.IndexFunc(e.Disks, func(d disk) bool { return d.ID == id })
		if i < 0 {
			return nil, pieces.Damaged("the VM's description names a disk %.40q that it doesn't describe", id)
		}
		d, err := e.disk(e.Disks[i], values)
		if slices.Contains(drive.VMware, setting{"virtualDiskFormat", "native_4k"}) {
			err = pieces.ErrSectorSize
		}
		if err != nil {
			return nil, fmt.Errorf("disk %.40q: %w", id, err)
		}
		list = append(list, d)
	}
	if len(list) == 0 {
		return nil, errors.New("the VM has no disk")
	}
	return list, nil
}

func (e envelope) disk(d disk, values map[string]string) (out Disk, err error) {
	if d.Parent != "" {
		return out, &pieces.DeltaError{Text: "it holds only what differs from another disk: remove the VM's snapshots, and export it again"}
	}
	capacity := strings.TrimSpace(d.Capacity)
	if key, ok := strings.CutPrefix(capacity, "${"); ok {
		capacity = values[strings.TrimSuffix(key, "}")]
	}
	if out.Size, err = amount(capacity, d.Units); d.File == "" {
		return out, err // the image of any other disk knows its size
	}
	i := slices.IndexFunc(e.Files, func(f file) bool { return f.ID == d.File })
	if i < 0 {
		return out, pieces.Damaged("it is in a file %.40q that the VM's description doesn't name", d.File)
	}
	f := e.Files[i]
	out.File, out.Gzip = strings.TrimPrefix(f.Name, "./"), f.Compression == "gzip"
	out.FileSize, _ = amount(f.Size, "")
	switch {
	case !fs.ValidPath(out.File) || strings.Contains(out.File, `\`):
		return out, fmt.Errorf("its file %.80q isn't beside the VM's description: put it there, and correct its name in the description", f.Name)
	case number(f.ChunkSize) > 0:
		return out, fmt.Errorf("its file is cut into pieces: unpack the archive, join the pieces of %.80q by cat, and import that file", f.Name)
	case !out.Gzip && f.Compression != "" && f.Compression != "identity":
		return out, fmt.Errorf("its file is compressed by %.20q, which isn't known", f.Compression)
	}
	return out, nil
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
