package vmimport

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
	"github.com/duet-ft/duet/hvd/settings"
	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// usualMemory is what a VM gets whose files don't tell, in MiB.
const usualMemory = 2048

type object = map[string]any

// Options are what the user says of an import.
type Options struct {
	Name        string // of the VM
	Path        string // of the file, for people
	Size        uint64 // of the first disk, in bytes; 0: as it was
	SectorBytes int    // of all disks; 0: as their images tell
	Fix         bool   // findings are fixed where a change of the definition does that
	// TimeZone is that of the user's computer, for a guest that keeps local time; "": unknown.
	TimeZone string
	VLANs    map[string]int // by the names of the networks that it was on
}

// Plan is the VM that an import makes.
type Plan struct {
	Options
	Fields object // of its definition, but for name and disks
	Disks  []Disk
	Notes  []string // on what it doesn't get as it was
	// Findings are what the guest lacks here. Most are known only after Inspect.
	Findings []api.DiskFinding

	was    ovf.Machine
	host   api.Host
	wished object // the user's part of Fields, as a merge patch
	sight  sight

	fields   object   // the part of Fields that holds for any guest
	notes    []string // the same of Notes
	derived  []string // the fields that were set for the guest's sake
	networks []api.ImportNetwork
	unmapped error // why VLANs doesn't fit the VM
}

// Disk is one of a definition.
type Disk struct {
	Name      string `json:"name"`
	SizeBytes uint64 `json:"size_bytes"`
	State     string `json:"state,omitempty"`
}

// DiskName is the default name of a VM's disk. They count from 0.
func DiskName(i int) string { return cmp.Or(map[int]string{0: "root"}[i], fmt.Sprint("disk", i+1)) }

// DiskSize is that of the smallest disk for an image of n bytes.
func DiskSize(n uint64) uint64 {
	return max(vmfield.MinDisk, (n+vmfield.DiskUnit-1)/vmfield.DiskUnit*vmfield.DiskUnit)
}

// Cards returns the fields that give a VM the network cards that it had, with their addresses or not.
func Cards(m ovf.Machine, keepMACs bool) object {
	fields, more := object{}, []any{}
	for i, mac := range m.MACs[:min(len(m.MACs), vmfield.MaxNICs)] {
		card := fields
		if i > 0 {
			card = object{}
			more = append(more, card)
			fields["more_nics"] = more
		}
		if mac != "" && keepMACs {
			card["mac"] = mac
		}
	}
	return fields
}

// NewPlan decides what becomes of a VM on the pair of host h. patch has the user's changes to its
// definition. It is pure.
func NewPlan(m ovf.Machine, h api.Host, o Options, patch object) Plan {
	if o.Name = cmp.Or(o.Name, Name(m.Name)); o.Name == "" && o.Path != Stdin {
		file := packedType.ReplaceAllString(filepath.Base(o.Path), "")
		o.Name = Name(strings.TrimSuffix(file, filepath.Ext(file)))
	}
	mac, told := patch["mac"] // whoever wants a twin wants new addresses for all its cards
	p := Plan{Options: o, fields: Cards(m, !told || mac != nil), was: m, host: h, wished: object{}}
	maps.Copy(p.wished, patch)
	p.fields["memory_mib"], p.notes = cmp.Or(m.MemoryMiB, usualMemory), differences(m, p.Name, patch)
	if patch["boot"] == nil { // chooseBoot does, and a second try isn't to undo that
		delete(p.wished, "boot")
	}
	maps.Copy(p.fields, p.wished)
	if cloud, ok := p.fields["cloud_init"].(object); ok {
		p.fields["cloud_init"] = WithoutNil(cloud)
	}
	p.fields = WithoutNil(p.fields)
	p.unmapped = p.mapNetworks()
	p.derive()
	for i, d := range m.Disks {
		k := Disk{Name: DiskName(i), SizeBytes: DiskSize(uint64(d.Size))}
		if i == 0 {
			k.SizeBytes = max(k.SizeBytes, DiskSize(o.Size))
		}
		if d.File != "" {
			k.State = "to-import" // so the VM can't start without the image
		}
		p.Disks = append(p.Disks, k)
	}
	return p
}

// Check says what the user has to add or change before the import can begin.
func (p Plan) Check() error {
	least := vmfield.Find("memory_mib").Min
	switch mib, inherited := p.Fields["memory_mib"].(int); {
	case inherited && int64(mib) < least:
		return fmt.Errorf("%s gives the VM %d MiB of memory, and it needs %d: add more, such as memory=1G", p.Path, mib, least)
	case len(p.Disks) > vmfield.MaxDisks:
		return fmt.Errorf("%s has %d disks, and a VM can have %d: remove some from its description", p.Path, len(p.Disks), vmfield.MaxDisks)
	}
	for i, d := range p.was.Disks {
		switch size := uint64(d.Size); {
		case i == 0 && p.Size > 0 && p.Size < size:
			return fmt.Errorf("size=%s is less than the disk in %s, which has %s", settings.SizeText(p.Size), p.Path, settings.SizeText(size))
		case i == 0 && p.Size == 0 && size == 0:
			return fmt.Errorf("%s doesn't tell how large the disk is: add that, such as size=40G", p.Path)
		case i > 0 && size == 0:
			return fmt.Errorf("%s doesn't tell how large disk %d is: unpack all files, and import the description (*.ovf)", p.Path, i+1)
		}
	}
	return p.unmapped
}

// Definition is the VM's.
func (p Plan) Definition() object {
	def := maps.Clone(p.Fields)
	def["name"], def["disks"] = p.Name, p.Disks
	return def
}

// differences say what a VM doesn't get as it was.
func differences(m ovf.Machine, name string, wished object) (notes []string) {
	note := func(applies bool, format string, args ...any) {
		if applies {
			notes = append(notes, fmt.Sprintf(format, args...))
		}
	}
	_, newMAC := wished["mac"]
	_, newMemory := wished["memory_mib"]
	known := len(m.MACs) > 0 && m.MACs[0] != ""
	note(m.MemoryMiB == 0 && !newMemory, "the file doesn't tell the VM's memory; duet vm set %s memory=SIZE changes it", name)
	note(len(m.MACs) > vmfield.MaxNICs, "the VM had %d network cards, and has the first %d here", len(m.MACs), vmfield.MaxNICs)
	note(known && !newMAC, "the VM keeps its MAC address: don't let the old one run on the same network")
	isolated := m.MemoryMiB > 0 && len(m.MACs) == 0 // a bare disk image describes no hardware
	note(isolated && !newMAC, "the VM had no network card, and gets one; duet vm set %s vlan=ID keeps it off the hosts' network", name)
	note(!isolated && !known && !newMAC, "the file doesn't tell the VM's MAC address, so it gets a new one; duet vm set %s mac=ADDRESS gives it the old one", name)
	note(len(m.MACs) > 1 && m.Networks == nil && wished["more_nics"] == nil, "all its network cards are on the hosts' network; duet vm set %s nic2=vlan=NUMBER puts the second one into a VLAN", name)
	return notes
}

var (
	umlauts    = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue", "ß", "ss")
	packedType = regexp.MustCompile(`(?i)\.(gz|xz|zst|bz2)$`)
	notInNames = regexp.MustCompile(`[^a-z0-9]+`)
)

// Name makes a VM's name of what people called it elsewhere; "" if nothing of that can be in one.
func Name(text string) string {
	name := strings.Trim(notInNames.ReplaceAllString(umlauts.Replace(strings.ToLower(norm.NFC.String(text))), "-"), "-")
	if name != "" && name[0] < 'a' {
		name = "vm-" + name
	}
	return strings.TrimRight(name[:min(len(name), vmfield.MaxName)], "-")
}

// brokeOff says that the disks of a VM that is there are those of this plan, and that one of them lacks a part of its image.
func (p Plan) brokeOff(disks []api.Disk) bool {
	return slices.ContainsFunc(disks, func(d api.Disk) bool { return d.State == "partial" }) &&
		slices.EqualFunc(p.Disks, disks, func(k Disk, d api.Disk) bool { return k.Name == d.Name && k.SizeBytes <= d.SizeBytes })
}

// WithoutNil is a copy that has only the fields with a value.
func WithoutNil(o object) object {
	kept := object{}
	for field, value := range o {
		if value != nil {
			kept[field] = value
		}
	}
	return kept
}
