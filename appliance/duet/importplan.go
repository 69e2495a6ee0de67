package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/vmimport"
	"github.com/duet-ft/duet/hvd/diskimage/ovf"
)

// wishes are what the command line says of a VM that is imported.
type wishes struct {
	vmimport.Options
	changes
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
