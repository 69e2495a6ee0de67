package vmproc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/volume"
)

// A VM's disks change only while nobody can start it. This process may have
// learned of them before that, and hear of the change late; so it looks again
// when it has won the VM and before it boots it, and the two copies of a VM
// compare where their disks lie before one follows the other.

// errChanged says that the disks aren't where this process has found them.
var errChanged = errors.New("its disks were changed a moment ago; start it again")

// unchanged looks whether the VM's machine and its disks are what they were when
// this process opened them, and returns the definition as it is now.
func (p *Process) unchanged(ctx context.Context) (def volume.Definition, err error) {
	vol, err := volume.Open(ctx, p.session)
	if err != nil {
		return def, err
	}
	def, err = vol.Definition(ctx, p.def.Name)
	if errors.Is(err, volume.ErrNotFound) {
		return def, unbootable(errors.New("it was deleted"))
	}
	if err != nil {
		return def, err
	}
	if err := def.Ready(); err != nil {
		return def, unbootable(err)
	}
	if def.UUID != p.def.UUID || len(def.Disks) != len(p.def.Disks) {
		return def, unbootable(errChanged)
	}
	for i, k := range def.Disks {
		e, err := vol.Disk(ctx, def.Name, k.Name)
		if err != nil {
			return def, err
		}
		if e != p.disks[i].Extent() {
			return def, unbootable(errChanged)
		}
	}
	extras, err := vol.OpenExtras(ctx, def)
	if err != nil {
		return def, err
	}
	if !alike(def, p.def) || extras.Extent() != p.extras.Extent() {
		return def, driver.ErrOutdated
	}
	return def, nil
}

// places says where all lies that the VM has on the volume, for the other host to compare.
func (p *Process) places() string {
	if p.extras == nil {
		return layout(p.disks)
	}
	return fmt.Sprintf("%s (%d)", layout(p.disks), p.extras.Extent().FirstLBA)
}

// layout says where disks lie.
func layout(disks []*volume.DiskIO) string {
	var b strings.Builder
	for _, d := range disks {
		e := d.Extent()
		fmt.Fprintf(&b, "%d+%d ", e.FirstLBA, e.Blocks)
	}
	return strings.TrimSpace(b.String())
}
