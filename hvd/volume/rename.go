package volume

import (
	"context"
	"slices"
)

// Rename gives a VM a new name, also in the start order of the others, in one update. UUID, slot,
// addresses, disks, snapshots and firmware variables stay. With a UUID, another VM that took the
// old name since is left alone. The caller keeps hosts from starting the VM meanwhile.
func (v *Volume) Rename(ctx context.Context, old, uuid, name string) error {
	return v.update(ctx, func(u *update) error {
		i, err := u.index(old, uuid)
		if err != nil {
			return err
		}
		vms := slices.Clone(u.vms)
		vms[i].Name = name
		for j := range vms {
			vms[j].renameAfter(old, name)
		}
		d, others := vms[i], slices.Delete(slices.Clone(vms), i, i+1)
		for _, o := range others {
			if err := d.conflict(o); err != nil {
				return err
			}
		}
		if err := d.check(); err != nil {
			return err
		}
		// Others may still wait for a deleted VM of that name, which can close a circle.
		if err := d.checkOrder(others, d.After()); err != nil {
			return err
		}
		u.vms = vms
		for j := range u.snapshots {
			s := &u.snapshots[j]
			if s.Definition.renameAfter(old, name); s.of(d) {
				s.Definition.Name = name
			}
			if slices.Contains(s.Definition.After(), s.Definition.Name) { // a former VM had that name
				s.Definition.Start = nil
			}
		}
		return nil
	})
}

// renameAfter replaces a name in Start.After.
func (d *Definition) renameAfter(old, name string) {
	if !slices.Contains(d.After(), old) {
		return
	}
	start := *d.Start
	start.After = slices.DeleteFunc(slices.Clone(start.After), func(n string) bool { return n == name && n != old })
	start.After[slices.Index(start.After, old)] = name
	d.Start = &start
}
