package volume

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/volume/vmfield"
)

// waits reports whether a change of a field can be pending. The CD and the cables can, since they
// may depend on a drive or a card that is pending.
func waits(path string) bool {
	name, _, _ := strings.Cut(path, ".")
	return vmfield.Find(name).Change != vmfield.AtOnce || name == "cd" || name == "disconnected"
}

// Stage changes a VM for its next start, and returns its definition. change gets Definition.Next,
// and is otherwise as for Redefine. Fields that running VMs follow change at once. The VM may run.
func (v *Volume) Stage(ctx context.Context, vm Definition, change func(next Definition) (Definition, error)) (Definition, error) {
	return v.changePending(ctx, vm, func(d *Definition, others []Definition) error {
		was, next := d.Next(), d.Next()
		next.Disks = slices.Clone(next.Disks)
		next, err := change(next)
		if err == nil {
			next, err = next.inPlaceOf(was, others)
		}
		if err != nil {
			return err
		}
		atOnce := was.values().changesTo(next.values())
		maps.DeleteFunc(atOnce, func(path string, _ json.RawMessage) bool { return waits(path) })
		if *d, err = d.with(atOnce); err != nil {
			return err
		}
		d.RouterUndecided = next.RouterUndecided
		d.aimAt(next)
		return d.check()
	})
}

// StageDeletion has a disk deleted at the VM's next start. A disk that is itself pending is
// withdrawn.
func (v *Volume) StageDeletion(ctx context.Context, vm Definition, disk string) (Definition, error) {
	return v.changePending(ctx, vm, func(d *Definition, _ []Definition) error {
		next := d.Next()
		if d.find(disk) < 0 && next.find(disk) < 0 {
			return fmt.Errorf("disk %.40q of VM %q %w on the volume", disk, d.Name, ErrNotFound)
		}
		err := next.spares(disk)
		next.Disks = disksBut(next.Disks, []string{disk})
		d.aimAt(next)
		return err
	})
}

// Withdraw withdraws the pending changes with these paths and below them, or all if there are none.
// A disk has the path "disks.NAME".
func (v *Volume) Withdraw(ctx context.Context, vm Definition, paths ...string) (Definition, error) {
	return v.changePending(ctx, vm, func(d *Definition, _ []Definition) error {
		var p Pending
		if d.Pending != nil && len(paths) > 0 {
			p = Pending{maps.Clone(d.Pending.Fields), slices.Clone(d.Pending.Add), slices.Clone(d.Pending.Delete)}
		}
		unused := slices.Clone(paths)
		named := func(path string) bool {
			above := func(s string) bool { return strings.HasPrefix(path+".", s+".") }
			unused = slices.DeleteFunc(unused, above)
			return slices.ContainsFunc(paths, above)
		}
		maps.DeleteFunc(p.Fields, func(path string, _ json.RawMessage) bool { return named(path) })
		p.Add = slices.DeleteFunc(p.Add, func(k DiskDef) bool { return named("disks." + k.Name) })
		p.Delete = slices.DeleteFunc(p.Delete, func(disk string) bool { return named("disks." + disk) })
		if d.Pending = &p; len(unused) > 0 {
			return fmt.Errorf("VM %s: pending change of %.60q %w", d.Name, unused[0], ErrNotFound)
		}
		return nil
	})
}

// changePending changes a VM in one update, and returns it as it is stored.
func (v *Volume) changePending(ctx context.Context, vm Definition, change func(d *Definition, others []Definition) error) (Definition, error) {
	var d *Definition
	err := v.update(ctx, func(u *update) error {
		i, err := u.index(vm.Name, vm.UUID)
		if err != nil {
			return err
		}
		d = &u.vms[i]
		return change(d, slices.Delete(slices.Clone(u.vms), i, i+1))
	})
	if err != nil {
		return vm, err
	}
	return *d, nil
}

// settlePending ends each update. It refuses one after which pending changes couldn't be applied,
// drops those that have become void, and reserves the space for a VM's firmware and cloud-init.
func (u *update) settlePending() error {
	for i := range u.vms {
		d := &u.vms[i]
		if d.Pending == nil {
			continue
		}
		if err := d.checkPending(); err != nil {
			return err
		}
		next := d.Next()
		for _, disk := range d.Pending.Delete {
			if d.MayLose(disk) != nil {
				return fmt.Errorf("%w: VM %s can't be locked while the deletion of disk %s is pending: duet vm withdraw %[2]s disks.%[3]s", ErrInvalid, d.Name, disk)
			}
		}
		for _, draft := range u.drafts { // A growth writes to the end of its disk's area.
			if strings.EqualFold(draft.Changes, d.UUID) && d.find(draft.Disk) >= 0 && next.find(draft.Disk) < 0 {
				return fmt.Errorf("%w: disk %q of VM %q can't grow while its deletion is pending", ErrInvalid, draft.Disk, d.Name)
			}
		}
		d.aimAt(next)
		if err := u.addExtras(u.areasOf(*d), next, true); err != nil {
			return err
		}
	}
	return nil
}

// ApplyPending applies a VM's pending changes in one update, so a host that dies leaves all of them
// applied or all pending. It returns the former definition. The caller keeps hosts from starting
// the VM. On a thin volume the draft freed gets the deleted disks' space, for the caller to drop.
func (v *Volume) ApplyPending(ctx context.Context, vm Definition, freed Draft) (was Definition, err error) {
	_, bs := v.b.Capacity()
	err = v.update(ctx, func(u *update) error {
		i, err := u.index(vm.Name, vm.UUID)
		if err != nil {
			return err
		}
		was, u.vms[i] = u.vms[i], u.vms[i].Next()
		a := u.areasOf(was)
		freed.Job, freed.Extents = cleanup, areas{}
		for _, k := range was.Disks {
			if u.vms[i].find(k.Name) < 0 && a[k.Name] != nil {
				freed.Extents[k.Name] = a[k.Name]
			}
		}
		if len(freed.Extents) > 0 && v.thin() != nil && v.extentsAllowed() {
			_ = u.addDraft(&freed) // Without a draft the space is free, too, but the target isn't informed.
		}
		_, err = a.placeAll(u.vms[i], bs)
		return err
	})
	return was, err
}

// PendingDisk is the Goal of a disk that a VM gets at its next start. The VM may run.
type PendingDisk struct {
	VM   Definition
	Disk DiskDef
}

// staged returns the VM's index, and its definition with the disk.
func (g PendingDisk) staged(u *update) (i int, d Definition, err error) {
	if i = u.byUUID(g.VM.UUID); i < 0 {
		return i, d, fmt.Errorf("VM %.40q %w on the volume", g.VM.Name, ErrNotFound)
	}
	d = u.vms[i]
	next := d.Next()
	if d.find(g.Disk.Name) >= 0 || next.find(g.Disk.Name) >= 0 {
		return i, d, fmt.Errorf("VM %q: disk name %s %w", d.Name, g.Disk.Name, ErrExists)
	}
	next.Disks = append(slices.Clone(next.Disks), g.Disk)
	next.tidyBuses()
	d.aimAt(next)
	return i, d, next.check()
}

func (g PendingDisk) reserve(u *update, draft *Draft) error {
	_, d, err := g.staged(u)
	if err == nil {
		err = u.addDisk(draft.Extents, d.Name, g.Disk)
	}
	draft.Changes, draft.Disk, draft.blank = d.UUID, g.Disk.Name, draft.Extents[g.Disk.Name]
	return err
}

func (g PendingDisk) commit(u *update, draft Draft) (areas, error) {
	i, d, err := g.staged(u)
	if err == nil {
		u.vms[i], u.areasOf(d)[g.Disk.Name] = d, draft.Extents[g.Disk.Name]
	}
	return nil, err
}
