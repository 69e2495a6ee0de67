package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// formerCD is the Job of a draft that has a replaced CD, which a guest may still be reading.
const formerCD = "eject"

// Drive returns the place of the CD drive among the disks, and the name of its disk. An empty one
// is behind the last disk. The index is -1 if the VM has no drive, or no room for one. A CDChange
// keeps both, so all replicas build the same machine, whenever they read the definition.
func (d Definition) Drive() (index int, name string) {
	switch {
	case d.CD != "":
		return d.find(d.CD), d.CD
	case !d.OwnLoader(), len(d.Disks) >= maxDisks, d.CloudInit != nil && len(d.Disks)+1 >= maxDisks:
		return -1, ""
	}
	name = "cd"
	for n := 2; d.find(name) >= 0; n++ {
		name = fmt.Sprint("cd", n)
	}
	return len(d.Disks), name
}

// Disc is the name of the disk that is in the CD drive, or "" if that is empty.
func (d Definition) Disc() string {
	if i := d.find(d.CD); i < 0 || d.Disks[i].Ejected {
		return ""
	}
	return d.CD
}

// WithoutCD leaves the CD out of a list that has an element for each disk of a definition.
func WithoutCD[T any](d Definition, list []T) []T {
	if i := d.find(d.CD); i >= 0 && i < len(list) {
		return slices.Delete(slices.Clone(list), i, i+1)
	}
	return list
}

// CDChange is the Goal of another disc in a VM's drive. The VM may run. The disc that it replaces
// stays reserved, as a draft: see FormerCDOf.
type CDChange struct {
	VM    Definition
	Bytes uint64 // of the image; 0 ejects
}

// plan returns the VM's place, and its definition after the change.
func (c CDChange) plan(u *update) (i int, d Definition, err error) {
	if i = u.byUUID(c.VM.UUID); i < 0 {
		return i, d, fmt.Errorf("VM %.40q %w on the volume", c.VM.Name, ErrNotFound)
	}
	d = u.vms[i]
	at, name := d.Drive()
	if at < 0 {
		return i, d, fmt.Errorf("%w: VM %s has no CD drive: that needs boot=firmware or boot=bios, and takes the place of one of %d disks", ErrInvalid, d.Name, maxDisks)
	}
	if err := cmp.Or(d.MayLose(name), d.Ready(), u.undrafted(d)); err != nil {
		return i, d, err
	}
	if c.Bytes > 0 && d.deletes(name) { // That deletion was meant for the former disc.
		p := *d.Pending
		p.Delete = slices.DeleteFunc(slices.Clone(p.Delete), func(disk string) bool { return disk == name })
		d.Pending = &p
		d.aimAt(d.Next())
	}
	if d.Disks = slices.Clone(d.Disks); d.CD == "" {
		d.CD, d.Disks = name, append(d.Disks, DiskDef{Name: name})
	}
	k := &d.Disks[at]
	k.SizeBytes, k.Ejected = max(vmfield.MinDisk, roundUp(c.Bytes, vmfield.DiskUnit)), c.Bytes == 0
	bare := d
	bare.CD, bare.Disks = "", WithoutCD(d, d.Disks)
	bare.NoBackup = slices.DeleteFunc(slices.Clone(d.NoBackup), func(disk string) bool { return disk == name })
	if there, called := bare.Drive(); k.Ejected && there == at && called == name && k.Bus == "" && bare.check() == nil {
		d = bare
	}
	return i, d, d.check()
}

func (c CDChange) reserve(u *update, draft *Draft) error {
	_, d, err := c.plan(u)
	if draft.Changes = c.VM.UUID; err != nil || d.CD == "" {
		return err
	}
	k := d.Disks[d.find(d.CD)]
	if err := u.addDisk(draft.Extents, d.Name, k); err != nil {
		return err
	}
	draft.blank, err = areas(draft.Extents).place(d.Name, k, u.table.blockSize)
	return err
}

func (c CDChange) commit(u *update, draft Draft) (areas, error) {
	i, d, err := c.plan(u)
	if err != nil {
		return nil, err
	}
	if d.CD != "" && draft.Extents[d.CD] == nil || d.CD == "" && len(draft.Extents) > 0 {
		return nil, fmt.Errorf("VM %s %w", d.Name, ErrChanged)
	}
	a := u.areasOf(d)
	if old := u.vms[i].CD; old != "" {
		former := NewDraft(draft.Keeper, formerCD, d.Name)
		former.Changes, former.Slot, former.Extents = d.UUID, draft.Slot, areas{old: a[old]}
		u.drafts = append(u.drafts, former)
		delete(a, old)
	}
	if u.vms[i] = d; d.CD != "" {
		a[d.CD] = draft.Extents[d.CD]
	}
	return nil, nil
}

// FillCD copies an image of n bytes into the draft of a CDChange, durably.
func (d Draft) FillCD(ctx context.Context, b Blocks, image io.Reader, n int64, progress func(done, total int64)) error {
	to, err := OpenExtents(b, d.blank)
	if err != nil {
		return err
	}
	r := &counted{r: image}
	if _, err = copyStream(ctx, to, 0, r, true, progress); err == nil && r.n != n {
		err = fmt.Errorf("%w ends at byte %d of %d", ErrImage, r.n, n)
	}
	return err
}

// FormerCDOf returns the UUID of the VM whose replaced CD the draft holds, or "". Such a draft has
// no heartbeat. Whoever knows that no replica reads it any more claims and drops it.
func (d Draft) FormerCDOf() string {
	if d.Job != formerCD || d.Claims > 0 {
		return ""
	}
	return d.Changes
}

// formerCD returns the area of a VM's replaced CD, or nil.
func (d *definitions) formerCD(vm Definition) []Extent {
	for _, draft := range d.drafts {
		if strings.EqualFold(draft.FormerCDOf(), vm.UUID) {
			return areas(draft.Extents).all()
		}
	}
	return nil
}

// HoldsCDOf reports whether the draft has a VM's replaced CD, even if it is being dropped.
func (d Draft) HoldsCDOf(vm Definition) bool {
	return d.Job == formerCD && strings.EqualFold(d.Changes, vm.UUID)
}
