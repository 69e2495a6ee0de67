package volume

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// MaxSnapshots is how many snapshots a VM may have.
const MaxSnapshots = 32

// Snapshot is a whole copy of a VM, which never changes.
type Snapshot struct {
	ID string `json:"id"`
	// Name has 1 to 32 of a-z, 0-9 and '-'.
	Name string    `json:"name"`
	Time time.Time `json:"time"`
	// Consistency, Note and Gaps are those of its stream. Gaps need NewestVersion.
	Consistency string       `json:"consistency"`
	Note        string       `json:"note,omitempty"`
	Gaps        []stream.Gap `json:"gaps,omitempty"`
	// Definition is the VM's at that time, but for the names of VMs, which follow a rename.
	Definition Definition          `json:"definition"`
	Extents    map[string][]Extent `json:"extents"`
}

func (s Snapshot) of(vm Definition) bool { return strings.EqualFold(s.Definition.UUID, vm.UUID) }

// snapshot is the index of a VM's snapshot, or ErrNotFound.
func (d *definitions) snapshot(vm Definition, name string) (int, error) {
	i := slices.IndexFunc(d.snapshots, func(s Snapshot) bool { return s.of(vm) && s.Name == name })
	if i < 0 {
		return i, fmt.Errorf("snapshot %.40q of VM %q %w on the volume", name, vm.Name, ErrNotFound)
	}
	return i, nil
}

// Snapshots returns those of a VM, oldest first.
func (v *Volume) Snapshots(ctx context.Context, vm Definition) ([]Snapshot, error) {
	d, _, err := v.load(ctx)
	return slices.DeleteFunc(d.snapshots, func(s Snapshot) bool { return !s.of(vm) }), err
}

// Snapshot returns one of them, or ErrNotFound.
func (v *Volume) Snapshot(ctx context.Context, vm Definition, name string) (Snapshot, error) {
	d, _, err := v.load(ctx)
	if err != nil {
		return Snapshot{}, err
	}
	i, err := d.snapshot(vm, name)
	if err != nil {
		return Snapshot{}, err
	}
	return d.snapshots[i], nil
}

// Open returns its disks, and its extras if it has any. What is read counts only if the snapshot
// still exists afterwards: see Copy.From.
func (s Snapshot) Open(b Blocks) (disks []*DiskIO, x *Extras, err error) {
	share := Share{Definition: s.Definition}
	_, share.BlockSize = b.Capacity()
	if err := share.place(s.Extents); err != nil {
		return nil, nil, err
	}
	return share.Open(b)
}

// DeleteSnapshot deletes a snapshot. On a thin volume its space becomes the draft d, which has
// its ID and Keeper set; the caller has to drop what is returned.
func (v *Volume) DeleteSnapshot(ctx context.Context, vm Definition, name string, d Draft) (Draft, error) {
	err := v.update(ctx, func(u *update) error {
		i, err := u.snapshot(vm, name)
		if err != nil {
			return err
		}
		d.VM, d.Job, d.Extents = vm.Name, cleanup, u.snapshots[i].Extents
		u.snapshots = slices.Delete(u.snapshots, i, i+1)
		if v.thin() != nil && len(u.drafts) < maxDrafts { // else a later disk reuses the storage
			return u.addDraft(&d)
		}
		return nil
	})
	return d, err
}

// admitSnapshot fails if a VM can't get a snapshot of that name.
func (u *update) admitSnapshot(vm Definition, name string) error {
	if !validName(name) {
		return fmt.Errorf("snapshot %.40q: %w", name, ErrName)
	}
	if _, err := u.snapshot(vm, name); err == nil {
		return fmt.Errorf("VM %q: snapshot name %s %w", vm.Name, name, ErrExists)
	}
	n := 0
	for _, s := range u.snapshots {
		if s.of(vm) {
			n++
		}
	}
	if n >= MaxSnapshots {
		return fmt.Errorf("%w: VM %q has %d snapshots, which is the limit; delete one", ErrFull, vm.Name, n)
	}
	return nil
}
