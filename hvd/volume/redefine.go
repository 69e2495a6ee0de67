package volume

import (
	"context"
	"fmt"
	"slices"
)

// Hardware is the part of a definition that both copies of a VM must have in common, as a text to compare.
func (d Definition) Hardware() string {
	return fmt.Sprintln(d.MemoryMiB, d.WithLinks(true).NICs(), d.CID, d.Output, d.Boot, d.CD, d.CloudInit != nil, d.CPU, d.Processors(), d.Checkpoints(),
		d.DiskBus, d.ownBuses())
}

// Redefine changes a VM's definition, and returns it as it is then. change gets
// the one that holds. What it leaves empty is chosen as by Create; name, UUID, slot
// and disks stay, but for their buses. With a UUID, another VM that took the name since is left alone.
//
// The copies of a VM read what Hardware has when their processes
// start, and have to have the same: the caller keeps hosts from starting the VM
// while these change.
func (v *Volume) Redefine(ctx context.Context, name, uuid string, change func(Definition) (Definition, error)) (d Definition, err error) {
	err = v.update(ctx, func(u *update) error {
		i, err := u.index(name, uuid)
		if err != nil {
			return err
		}
		old := u.vms[i]
		old.Disks = slices.Clone(old.Disks)
		if d, err = change(old); err != nil {
			return err
		}
		others := slices.Delete(slices.Clone(u.vms), i, i+1)
		if d, err = d.inPlaceOf(u.vms[i], others); err != nil {
			return err
		}
		d.supersede(u.vms[i])
		u.vms[i] = d
		return u.addExtras(u.areasOf(d), d, true)
	})
	return d, err
}

// inPlaceOf completes a changed definition, and fails unless it can take the place of is.
func (d Definition) inPlaceOf(is Definition, others []Definition) (Definition, error) {
	d, err := d.complete(others)
	if err != nil {
		return d, err
	}
	if err := d.check(); err != nil {
		return d, err
	}
	if d.Name != is.Name || d.UUID != is.UUID || d.Slot != is.Slot || !SameDisks(d, is) {
		return d, fmt.Errorf("%w: VM %s keeps its name, UUID, slot and disks", ErrInvalid, is.Name)
	}
	for _, o := range others {
		if err := d.conflict(o); err != nil {
			return d, err
		}
	}
	return d, d.checkOrder(others, is.After())
}
