package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

// wishes are what the command line says of a VM that is imported.
type wishes struct {
	vmimport.Options
	changes
}

// importWishes reads the command line of duet vm import.
func (e env) importWishes() (wishes, error) {
	w, err := parseWishes(e.args[1:])
	if err != nil {
		return w, err
	}
	w.SectorBytes, w.Fix, w.TimeZone = e.sectorBytes(), e.on("fix") || e.on("mend"), localZone()
	w.VLANs, err = parseVLANs(e.flags.Lookup("map-network").Value.(pflag.SliceValue).GetSlice())
	return w, err
}

// parseVLANs reads NAME=VLAN. A name may have any character, so the last = counts.
func parseVLANs(list []string) (map[string]int, error) {
	vlans := map[string]int{}
	for _, text := range list {
		network, value, _ := strings.CutLast(text, "=")
		value = strings.ToLower(strings.TrimSpace(value))
		vlan, err := strconv.Atoi(value)
		if network == "" || err != nil && value != "none" {
			return nil, fmt.Errorf("%w: --map-network %.100q: expected a network's name and a VLAN or none, such as 'VM Network=20'", errUsage, text)
		}
		if other, twice := vlans[network]; twice && other != vlan {
			return nil, fmt.Errorf("%w: --map-network gives %.80q two VLANs", errUsage, network)
		}
		vlans[network] = vlan
	}
	return vlans, nil
}

func parseWishes(args []string) (w wishes, err error) {
	var assignments []string
	for _, a := range args {
		field, value, assigned := strings.Cut(a, "=")
		switch field = strings.ToLower(strings.TrimSpace(field)); {
		case !assigned && w.Name != "" || field == "name" && assigned && w.Name != "":
			return w, fmt.Errorf("%w: a VM has one name, and %.40q is a second", errUsage, a)
		case !assigned:
			w.Name = a
		case field == "name":
			w.Name = value
		case field == "disks":
			return w, fmt.Errorf("%w: the disks are those of the file; duet disk create adds one later", errUsage)
		case field == "size":
			if w.Size, err = parseSize(value); err != nil {
				return w, err
			}
		default:
			assignments = append(assignments, a)
		}
	}
	w.Name = strings.TrimSpace(w.Name)
	w.changes, err = parseChanges(assignments)
	return w, err
}

// patchFor returns the command line's changes to the definition of a VM.
func (w wishes) patchFor(m ovf.Machine) (object, error) {
	if len(w.buses) > 0 {
		return nil, fmt.Errorf("%w: an import takes disk_bus= for all disks; duet vm set moves one of them afterwards", errUsage)
	}
	mac, told := w.fields["mac"]
	return w.patch(vmimport.Cards(m, !told || mac != nil))
}

// plan applies the command line to the VM in the file at path.
func (w wishes) plan(m ovf.Machine, h api.Host, path string) (vmimport.Plan, error) {
	patch, err := w.patchFor(m)
	w.Path = path
	p := vmimport.NewPlan(m, h, w.Options, patch)
	if p.Name == "" {
		return p, fmt.Errorf("%w: %s tells no name for the VM: give a NAME after it", errUsage, path)
	}
	return p, cmp.Or(err, p.Check())
}
