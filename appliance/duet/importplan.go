package main

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

const (
	// usualMemory is what a VM gets whose files don't tell, in MiB.
	usualMemory = 2048
	// maxName is the length of a VM's longest name.
	maxName = 32
	// maxCards is how many network cards a VM can have.
	maxCards = 8
	// diskUnit and minDisk are what a disk's size is a multiple of, and its least, in bytes.
	diskUnit, minDisk = 4096, 1 << 20
)

// wishes are what the command line says of a VM that is imported.
type wishes struct {
	name string
	size uint64 // of the first disk, in bytes; 0: as it was
	changes
}

func parseWishes(args []string) (w wishes, err error) {
	var assignments []string
	for _, a := range args {
		field, value, assigned := strings.Cut(a, "=")
		switch field = strings.ToLower(strings.TrimSpace(field)); {
		case !assigned && w.name != "" || field == "name" && assigned && w.name != "":
			return w, fmt.Errorf("%w: a VM has one name, and %.40q is a second", errUsage, a)
		case !assigned:
			w.name = a
		case field == "name":
			w.name = value
		case field == "disks":
			return w, fmt.Errorf("%w: the disks are those of the file; duet disk create adds one later", errUsage)
		case field == "size":
			if w.size, err = parseSize(value); err != nil {
				return w, err
			}
		default:
			assignments = append(assignments, a)
		}
	}
	w.name = strings.TrimSpace(w.name)
	w.changes, err = parseChanges(assignments)
	return w, err
}

// plan is the VM that an import makes.
type plan struct {
	name   string
	fields map[string]any // of its definition, but for name and disks
	wished object         // the part of that which the command line says, as a patch
	cpus   int            // how many it had
	disks  []plannedDisk
	notes  []string // on what it doesn't get as it was
}

type plannedDisk struct {
	Name      string `json:"name"`
	SizeBytes uint64 `json:"size_bytes"`
	State     string `json:"state,omitempty"`

	empty       bool // it has no image
	sectorBytes int  // as far as a dry run has found out
}

// makePlan decides what becomes of a VM from elsewhere, whose file is at path. It is pure.
func makePlan(m ovf.Machine, path string, w wishes) (plan, error) {
	file := ""
	if path != fromInput {
		file = packedType.ReplaceAllString(filepath.Base(path), "")
		file = strings.TrimSuffix(file, filepath.Ext(file))
	}
	p := plan{name: cmp.Or(w.name, vmName(m.Name), vmName(file)), fields: map[string]any{"memory_mib": cmp.Or(m.MemoryMiB, usualMemory)}}
	if p.name == "" {
		return p, fmt.Errorf("%w: %s tells no name for the VM: give a NAME after it", errUsage, path)
	}
	if err := p.equip(m, w); err != nil {
		return p, err
	}
	switch mib, inherited := p.fields["memory_mib"].(int); {
	case inherited && mib < minMemoryMiB:
		return p, fmt.Errorf("%s gives the VM %d MiB of memory, and it needs %d: add more, such as memory=1G", path, mib, minMemoryMiB)
	case len(m.Disks) > maxDisks:
		return p, fmt.Errorf("%s has %d disks, and a VM can have %d: remove some from its description", path, len(m.Disks), maxDisks)
	}
	for i, d := range m.Disks {
		k := plannedDisk{Name: fmt.Sprintf("disk%d", i+1), SizeBytes: uint64(d.Size), empty: d.File == ""}
		if i == 0 {
			if w.size > 0 && w.size < k.SizeBytes {
				return p, fmt.Errorf("size=%s is less than the disk in %s, which has %s", sizeText(w.size), path, sizeText(k.SizeBytes))
			}
			k.Name, k.SizeBytes = "root", cmp.Or(w.size, k.SizeBytes)
		}
		switch {
		case k.SizeBytes == 0 && i == 0:
			return p, fmt.Errorf("%s doesn't tell how large the disk is: add that, such as size=40G", path)
		case k.SizeBytes == 0:
			return p, fmt.Errorf("%s doesn't tell how large disk %d is: unpack all files, and import the description (*.ovf)", path, i+1)
		}
		k.SizeBytes = diskSize(k.SizeBytes)
		p.disks = append(p.disks, k)
	}
	p.notes = differences(m, p.name, p.wished)
	return p, nil
}

// diskSize is that of the smallest disk for an image of n bytes.
func diskSize(n uint64) uint64 { return max(minDisk, (n+diskUnit-1)/diskUnit*diskUnit) }

// equip gives the VM the network cards that it had, and then what the command line says.
func (p *plan) equip(m ovf.Machine, w wishes) (err error) {
	mac, told := w.fields["mac"]
	renewed := told && mac == nil // whoever wants a twin wants that of all its cards
	var more []any
	for i, mac := range m.MACs[:min(len(m.MACs), maxCards)] {
		card := p.fields
		if i > 0 {
			card = object{}
			more = append(more, card)
			p.fields["more_nics"] = more
		}
		if mac != "" && !renewed {
			card["mac"] = mac
		}
	}
	if p.wished, err = w.patch(p.fields); err != nil {
		return err
	}
	if p.wished["boot"] == nil { // chooseBoot does, and a second try isn't to undo that
		delete(p.wished, "boot")
	}
	maps.Copy(p.fields, p.wished)
	if cloud, ok := p.fields["cloud_init"].(object); ok {
		p.fields["cloud_init"] = withoutNil(cloud)
	}
	p.fields, p.cpus = withoutNil(p.fields), m.Processors
	return nil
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
	note(len(m.MACs) > maxCards, "the VM had %d network cards, and has the first %d here", len(m.MACs), maxCards)
	note(known && !newMAC, "the VM keeps its MAC address: don't let the old one run on the same network")
	isolated := m.MemoryMiB > 0 && len(m.MACs) == 0 // a bare disk image describes no hardware
	note(isolated && !newMAC, "the VM had no network card, and gets one; duet vm set %s vlan=ID keeps it off the hosts' network", name)
	note(!isolated && !known && !newMAC, "the file doesn't tell the VM's MAC address, so it gets a new one; duet vm set %s mac=ADDRESS gives it the old one", name)
	return notes
}

var (
	umlauts    = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue", "ß", "ss")
	packedType = regexp.MustCompile(`(?i)\.(gz|xz|zst|bz2)$`)
	notInNames = regexp.MustCompile(`[^a-z0-9]+`)
)

// vmName makes a VM's name of what people called it elsewhere; "" if nothing of that can be in one.
func vmName(text string) string {
	name := strings.Trim(notInNames.ReplaceAllString(umlauts.Replace(strings.ToLower(text)), "-"), "-")
	if name != "" && name[0] < 'a' {
		name = "vm-" + name
	}
	return strings.TrimRight(name[:min(len(name), maxName)], "-")
}

// definition is the VM's. With toImport it can't start before each disk that has an image has got it.
func (p plan) definition(toImport bool) map[string]any {
	disks := slices.Clone(p.disks)
	for i := range disks {
		if toImport && !disks[i].empty {
			disks[i].State = "to-import"
		}
	}
	def := maps.Clone(p.fields)
	def["name"], def["disks"] = p.name, disks
	return def
}

// brokeOff says that the disks of a VM that is there are those of this plan, and that one of them lacks a part of its image.
func (p plan) brokeOff(disks []api.Disk) bool {
	return slices.ContainsFunc(disks, func(d api.Disk) bool { return d.State == "partial" }) &&
		slices.EqualFunc(p.disks, disks, func(k plannedDisk, d api.Disk) bool { return k.Name == d.Name && k.SizeBytes <= d.SizeBytes })
}
