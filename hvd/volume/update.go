package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Create adds a VM and its disks, and returns the definition with what was
// chosen for it. The disks are DiskNew, or DiskPartial if they were DiskToImport: Fill makes them usable. arbiter makes
// the content of the VM's arbiter block, which is there before the definition is.
func (v *Volume) Create(ctx context.Context, d Definition, arbiter func(Definition) ([]byte, error)) (Definition, error) {
	d.Disks = slices.Clone(d.Disks)
	toImport := make([]bool, len(d.Disks))
	for i, k := range d.Disks {
		if toImport[i] = k.State == DiskToImport; toImport[i] {
			d.Disks[i].State = DiskPartial
		}
	}
	asked := d
	err := v.updateFirst(ctx, func(u *update) error {
		var err error
		if d, err = asked.complete(u.vms); err != nil {
			return err
		}
		if err := d.check(); err != nil {
			return err
		}
		for _, o := range u.vms {
			if err := d.conflict(o); err != nil {
				return err
			}
		}
		if err := d.checkOrder(u.vms, nil); err != nil {
			return err
		}
		for i := range d.Disks {
			if !toImport[i] {
				d.Disks[i].State = DiskNew
			}
		}
		if err := u.addAreas(u.areasOf(d), d); err != nil {
			return err
		}
		block, err := arbiter(d)
		if err != nil {
			return err
		}
		u.write(v.ArbiterLBA(d.Slot), block)
		u.vms = append(u.vms, d)
		return nil
	})
	return d, err
}

// addAreas allocates all that a new VM needs.
func (u *update) addAreas(a areas, d Definition) error {
	if err := u.addExtras(a, d, false); err != nil {
		return err
	}
	for _, k := range d.Disks {
		if err := u.addDisk(a, d.Name, k); err != nil {
			return err
		}
	}
	return nil
}

// index finds a VM by its name, and by its UUID unless that is empty.
func (d *definitions) index(name, uuid string) (int, error) {
	i := slices.IndexFunc(d.vms, func(vm Definition) bool {
		return vm.Name == name && (uuid == "" || strings.EqualFold(vm.UUID, uuid))
	})
	if i < 0 {
		return i, fmt.Errorf("VM %.40q %w on the volume", name, ErrNotFound)
	}
	return i, nil
}

// Delete removes a VM, its disks and its snapshots, whose space a thin volume gets back. Neither
// host may run it, nor start it meanwhile. With a UUID, another VM that took the
// name since is left alone.
func (v *Volume) Delete(ctx context.Context, name, uuid string) error {
	if err := v.discard(ctx, name, uuid, ""); err != nil {
		return err
	}
	return v.update(ctx, func(u *update) error {
		i, err := u.index(name, uuid)
		if err == nil {
			err = cmp.Or(u.vms[i].MayLose(""), u.undrafted(u.vms[i]))
		}
		if err != nil {
			return err
		}
		u.vms = slices.Delete(u.vms, i, i+1)
		return nil
	})
}

// Modify changes memory, output rule, command line or protection of a VM; the rest stays.
func (v *Volume) Modify(ctx context.Context, name string, change func(*Definition)) error {
	return v.update(ctx, func(u *update) error {
		i, err := u.index(name, "")
		if err != nil {
			return err
		}
		d := u.vms[i]
		change(&d)
		u.vms[i].MemoryMiB, u.vms[i].Output, u.vms[i].Cmdline = d.MemoryMiB, d.Output, d.Cmdline
		u.vms[i].Unprotected = d.Unprotected
		return u.vms[i].check()
	})
}

// Rollback returns to the older definitions when the newest ones are damaged.
// It does nothing when they aren't.
func (v *Volume) Rollback(ctx context.Context) error {
	if _, _, err := v.load(ctx); err == nil || !errors.Is(err, ErrDamaged) {
		return err
	}
	h, err := v.takeLock(ctx, true)
	if err != nil {
		return err
	}
	s, err := v.readSlots(ctx)
	if err != nil {
		return err
	}
	d := definitions{}
	slot, err := s.newest()
	if err == nil {
		d = s.copies[slot]
		// Past the generation of the lock block, so that they hold again.
		d.generation = max(d.generation, h.record.generation)
		err = v.whileHeld(ctx, h, func(ctx context.Context, b Blocks) error { return v.commit(ctx, b, &d, slot) })
	}
	v.giveLock(ctx, h, max(d.generation, h.record.generation))
	return err
}

// update is the state that an update works on, and may change as it likes.
type update struct {
	definitions
	volume     GUID
	arbiterLBA func(slot int) uint64
	table      *table
	spool      Spool
	rewrite    bool     // the table, though it doesn't change
	blocks     []single // written before the table

	mbrFault, superFault error // what a repair writes again beside
}

// single is one block with its content.
type single struct {
	lba     uint64
	content []byte
}

func (u *update) write(lba uint64, content []byte) { u.blocks = append(u.blocks, single{lba, content}) }

// update runs change under the lock and commits; see the package comment for
// the order.
func (v *Volume) update(ctx context.Context, change func(*update) error) error {
	return v.updateFor(ctx, ctx, change)
}

// updateFor is update with a context of its own for the wait for the lock.
func (v *Volume) updateFor(waiting, ctx context.Context, change func(*update) error) error {
	h, err := v.takeLock(waiting, false)
	if err != nil {
		return err
	}
	var d definitions
	err = v.whileHeld(ctx, h, func(ctx context.Context, b Blocks) (err error) {
		d, err = v.locked(ctx, b, change)
		return err
	})
	v.giveLock(ctx, h, max(d.generation, h.record.generation))
	return err
}

// locked returns the definitions that hold in the end, also with an error. b is the volume for what is written.
func (v *Volume) locked(ctx context.Context, b Blocks, change func(*update) error) (definitions, error) {
	d, slot, err := v.load(ctx)
	if err != nil {
		return d, err
	}
	both, err := readTables(ctx, v.b)
	if err != nil {
		return d, err
	}
	t, stale, err := both.use()
	if err != nil {
		return d, err
	}
	// Remnants of updates that died are dropped. Their table may not be durable, and this update
	// may make the same.
	before := *t
	d.readPlaces(v.id, t)
	was := d.partitions(v.id)
	t.show(was)
	stale = stale || *t != before
	spool, err := v.Spool(ctx)
	if err != nil {
		return d, err
	}
	u := &update{definitions: d, volume: v.id, arbiterLBA: v.ArbiterLBA, table: t, spool: spool}
	if err := change(u); err != nil {
		return d, err
	}
	u.prune()
	v.keepSpool(u, spool)
	why := u.beyondGPT(t)
	if u.extended = why != nil; u.extended && !d.extended && !v.extentsAllowed() {
		return d, fmt.Errorf("%w; %w", why, ErrOldFormat)
	}
	for _, one := range u.blocks {
		if err := writeDurably(ctx, b, one.lba, one.content); err != nil {
			return d, err
		}
	}
	// Definitions that depend on the GPT find their partitions there, before and after the commit.
	now := u.partitions(v.id)
	switch {
	case u.extended:
	case d.extended:
		t.show(now)
		stale = true
	default:
		leaving := slices.DeleteFunc(was, func(p partition) bool {
			return slices.ContainsFunc(now, func(q partition) bool { return q.id == p.id })
		})
		t.show(append(leaving, now...))
	}
	if stale || u.rewrite || *t != before {
		if err := writeTable(ctx, b, t); err != nil {
			return d, err
		}
		v.repairedTable(u, both)
	}
	if err := v.commit(ctx, b, &u.definitions, slot); err != nil {
		return u.definitions, err
	}
	before = *t
	if t.show(now); *t == before {
		return u.definitions, nil
	}
	return u.definitions, writeTable(ctx, b, t)
}

// repairedTable tells of the damage that a write of the GPT has repaired.
func (v *Volume) repairedTable(u *update, both tables) {
	v.repaired("GPT", both.firstErr)
	if !both.enlarged() {
		v.repaired("GPT backup", both.backupErr)
		v.repaired("protective MBR", u.mbrFault)
	}
	v.repaired("superblock", u.superFault)
}
