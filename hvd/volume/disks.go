package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// find is the place of the disk with that name, or -1.
func (d Definition) find(disk string) int {
	return slices.IndexFunc(d.Disks, func(k DiskDef) bool { return k.Name == disk })
}

// A change of a VM's disks goes by the definition that the caller read, so that
// another VM which took the name since is left alone. The caller keeps hosts
// from starting the VM meanwhile.

// AddDisk adds a disk, DiskNew, behind the others.
func (v *Volume) AddDisk(ctx context.Context, vm Definition, k DiskDef) error {
	k.State = DiskNew
	return v.updateFirst(ctx, func(u *update) error {
		i, err := u.index(vm.Name, vm.UUID)
		if err != nil {
			return err
		}
		d := &u.vms[i]
		if d.find(k.Name) >= 0 {
			return fmt.Errorf("VM %q: disk name %s %w", d.Name, k.Name, ErrExists)
		}
		d.Disks = append(d.Disks, k)
		d.tidyBuses()
		if err := d.check(); err != nil {
			return err
		}
		return u.addDisk(u.areasOf(*d), d.Name, k)
	})
}

// RemoveDisk removes a disk, whose space a thin volume gets back. A VM keeps at
// least one.
func (v *Volume) RemoveDisk(ctx context.Context, vm Definition, disk string) error {
	if err := v.discard(ctx, vm.Name, vm.UUID, disk); err != nil {
		return err
	}
	return v.update(ctx, func(u *update) error {
		i, k, err := u.disk(vm, disk)
		if err != nil {
			return err
		}
		d := &u.vms[i]
		if err := cmp.Or(d.spares(disk), u.undrafted(*d)); err != nil {
			return err
		}
		d.Disks = slices.Delete(d.Disks, k, k+1)
		d.NoBackup = slices.DeleteFunc(d.NoBackup, func(name string) bool { return name == disk })
		if d.CD == disk {
			d.CD = ""
		}
		return nil
	})
}

// GrowDisk makes a disk of a stopped VM larger. Unlike a Growth it needs no draft, and so keeps the
// volume's format where there is room behind the disk. zero is given what is added, to fill it
// with zeros; the disk has its old size until it has returned.
func (v *Volume) GrowDisk(ctx context.Context, vm Definition, disk string, n uint64, zero func(ctx context.Context, d *DiskIO) error) error {
	var gained []Extent
	err := v.updateFirst(ctx, func(u *update) error {
		area, added, blocks, err := Growth{vm, disk, n}.plan(u)
		if err != nil {
			return err
		}
		u.rewrite = true                  // a growth that failed may have left the table in the target's cache only
		i, _ := u.index(vm.Name, vm.UUID) // plan has found it
		u.areasOf(u.vms[i])[disk], gained = join(area, added...), blocks
		return nil
	})
	if err != nil || len(gained) == 0 {
		return err
	}
	d, err := OpenExtents(v.b, gained)
	if err == nil {
		err = zero(ctx, d)
	}
	if err == nil {
		err = d.syncRest(ctx)
	}
	if err != nil {
		return err
	}
	return v.changeDisk(ctx, vm, disk, func(k *DiskDef) { k.SizeBytes = n })
}

// changeDisk changes a disk's definition.
func (v *Volume) changeDisk(ctx context.Context, vm Definition, disk string, change func(k *DiskDef)) error {
	return v.update(ctx, func(u *update) error {
		i, k, err := u.disk(vm, disk)
		if err != nil {
			return err
		}
		change(&u.vms[i].Disks[k])
		return u.vms[i].check()
	})
}

// Shed frees the space that an unfinished GrowDisk has left behind a VM's disks.
func (v *Volume) Shed(ctx context.Context, vm Definition) error {
	shed := func(d *definitions) (any bool) {
		_, bs := v.b.Capacity()
		if i := d.byUUID(vm.UUID); i >= 0 {
			for _, k := range d.vms[i].Disks {
				if a, n := d.areasOf(vm), roundUp(k.SizeBytes, alignment)/uint64(bs); blocksOf(a[k.Name]) > n {
					a[k.Name], any = cut(a[k.Name], 0, n), true
				}
			}
		}
		return any
	}
	d, _, err := v.state(ctx)
	if err != nil || !shed(&d) {
		return err
	}
	if err := Settle(ctx, v.b); err != nil { // a write that was given up may be under way
		return err
	}
	return v.update(ctx, func(u *update) error {
		shed(&u.definitions)
		return u.undrafted(vm)
	})
}

// disk finds a disk: the place of its VM, and its own.
func (d *definitions) disk(vm Definition, disk string) (i, k int, err error) {
	if i, err = d.index(vm.Name, vm.UUID); err != nil {
		return 0, 0, err
	}
	if k = d.vms[i].find(disk); k < 0 {
		return 0, 0, fmt.Errorf("disk %.40q of VM %q %w on the volume", disk, vm.Name, ErrNotFound)
	}
	return i, k, nil
}

// Fill has a disk filled and makes it ready. While fill runs, and for good if it
// fails or the host dies, the disk's state is DiskNew or DiskPartial: with
// DiskNew, somebody has to fill it with zeros; with DiskPartial, a person decides.
// fill has to make its writes durable, as Zero, CopyImage and DiskIO.Persist do.
func (v *Volume) Fill(ctx context.Context, vm Definition, disk, state string, fill func(ctx context.Context, d *DiskIO) error) error {
	if err := v.setState(ctx, vm, disk, state); err != nil {
		return err
	}
	return v.fill(ctx, vm, disk, fill)
}

// fill is Fill for a disk whose state is set.
func (v *Volume) fill(ctx context.Context, vm Definition, disk string, fill func(ctx context.Context, d *DiskIO) error) error {
	d, err := v.OpenAnyDisk(ctx, vm.Name, disk)
	if err == nil {
		err = fill(ctx, d)
	}
	if err == nil {
		err = d.syncRest(ctx)
	}
	if err != nil {
		return err
	}
	return v.setState(ctx, vm, disk, "")
}

// setState sets a disk's state, even if it reads so already: that may not be durable.
func (v *Volume) setState(ctx context.Context, vm Definition, disk, state string) error {
	return v.changeDisk(ctx, vm, disk, func(k *DiskDef) { k.State, k.Ejected = state, false })
}
