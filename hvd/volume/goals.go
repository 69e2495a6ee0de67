package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Growth is the Goal of a larger disk. Its VM may run.
type Growth struct {
	VM    Definition
	Disk  string
	Bytes uint64 // the new size
}

// plan returns the disk's area, what that lacks, and the blocks that the disk gains.
func (g Growth) plan(u *update) (area, added, gained []Extent, err error) {
	i, k, err := u.disk(g.VM, g.Disk)
	if err != nil {
		return nil, nil, nil, err
	}
	d, old := u.vms[i], u.vms[i].Disks[k]
	if g.Bytes < old.SizeBytes {
		return nil, nil, nil, fmt.Errorf("%w: disk %q of VM %q has %s already; disks can't be made smaller", ErrInvalid, g.Disk, d.Name, size(old.SizeBytes))
	}
	d.Disks = slices.Clone(d.Disks)
	d.Disks[k].SizeBytes = g.Bytes
	_, err = u.areasOf(d).place(d.Name, old, u.table.blockSize)
	if err = cmp.Or(d.check(), err, u.undrafted(d)); err != nil {
		return nil, nil, nil, err
	}
	area = u.areasOf(d)[g.Disk]
	if added, err = u.allocate(area, g.Bytes); err != nil {
		return nil, nil, nil, fmt.Errorf("disk %q of VM %q: %w", g.Disk, d.Name, err)
	}
	bs := uint64(u.table.blockSize)
	return area, added, cut(join(area, added...), old.SizeBytes/bs, (g.Bytes-old.SizeBytes)/bs), nil
}

func (g Growth) reserve(u *update, d *Draft) (err error) {
	_, d.Extents[g.Disk], d.blank, err = g.plan(u)
	d.Changes, d.Disk = g.VM.UUID, g.Disk
	return err
}

func (g Growth) commit(u *update, d Draft) (areas, error) {
	if i := u.byUUID(g.VM.UUID); i >= 0 {
		g.VM = u.vms[i] // it may have a new name
	}
	i, k, err := u.disk(g.VM, g.Disk)
	if err != nil {
		return nil, err
	}
	a := u.areasOf(g.VM)
	a[g.Disk], u.vms[i].Disks[k].SizeBytes = join(a[g.Disk], d.Extents[g.Disk]...), g.Bytes
	return nil, nil
}

// Copy is the Goal of a whole VM. It becomes a snapshot, takes the place of a VM, or is a new VM.
type Copy struct {
	// Definition is that of the original, with the name that the copy gets. It may be updated
	// until Draft.Fill, if its disks stay. Commit replaces it by what it has stored.
	Definition Definition
	// Snapshot, if not nil, is what it becomes. ID, Definition and Extents are filled in.
	Snapshot *Snapshot
	// Replaces is the UUID of the VM whose place it takes. That keeps its UUID, slot, snapshots,
	// notes and protection switch. The caller keeps hosts from starting it.
	Replaces string
	// Clone gives a new VM its own UUID, MAC addresses and CID. Else it keeps those that are free.
	Clone bool
	// From is the ID of the snapshot that is copied, if any. Commit fails if that was deleted.
	From string
	// Lacking names the disks of Definition that its source lacks. If the replaced VM has a disk of
	// such a name, that stays as it is, and Commit lists it in Kept. The others are empty.
	Lacking, Kept []string
	// Added names the replaced VM's disks that Definition doesn't know. They stay as they are, behind
	// the others. Commit fills it in.
	Added []string
	// Arbiter makes the arbiter block of a new VM, as for Create.
	Arbiter func(Definition) ([]byte, error)
	// DropsPending is set by Commit if the replaced VM had pending changes, which go with it.
	DropsPending bool
}

// settle returns the definition that the copy would have now, or why it can't be stored.
func (c *Copy) settle(u *update) (d Definition, err error) {
	if c.From != "" && !slices.ContainsFunc(u.snapshots, func(s Snapshot) bool { return s.ID == c.From }) {
		return d, fmt.Errorf("the snapshot was deleted while it was copied: %w", ErrNotFound)
	}
	d = c.Definition
	d.Disks, c.Kept, c.Added = disksBut(d.Disks, c.Added), nil, nil
	for i := range d.Disks {
		d.Disks[i].State = ""
	}
	d.Pending = nil
	if c.Snapshot != nil {
		i := u.byUUID(d.UUID)
		if i < 0 {
			return d, fmt.Errorf("VM %.40q %w on the volume", d.Name, ErrNotFound)
		}
		d.Name = u.vms[i].Name
		return d, cmp.Or(d.check(), u.admitSnapshot(d, c.Snapshot.Name))
	}
	others := slices.Clone(u.vms)
	d.Slot, d.RouterUndecided = AutoSlot, false
	if c.Replaces != "" {
		i, err := u.index(d.Name, c.Replaces)
		if err == nil {
			err = cmp.Or(u.vms[i].MayLose(""), u.undrafted(u.vms[i]))
		}
		if err != nil {
			return d, err
		}
		old := u.vms[i]
		d.UUID, d.Slot, d.Unprotected, d.RouterUndecided = old.UUID, old.Slot, old.Unprotected, old.RouterUndecided && !d.Router
		d.Notes, d.Locked = old.Notes, false
		others = slices.Delete(others, i, i+1)
		if err := c.keep(&d, old); err != nil {
			return d, err
		}
	}
	d.yield(withNext(others...), c.Clone)
	if d, err = d.complete(others); err != nil {
		return d, err
	}
	// It may wait for VMs that are yet to be restored. An order that is impossible here is dropped.
	if d.checkOrder(others, d.After()) != nil {
		d.Start = nil
	}
	err = d.check()
	for _, o := range others {
		err = cmp.Or(err, d.conflict(o))
	}
	return d, err
}

// yield gives up the UUID, MAC addresses and CID that other VMs have, or with all each of them.
func (d *Definition) yield(others []Definition, all bool) {
	taken := func(has func(Definition) bool) bool { return all || slices.ContainsFunc(others, has) }
	if taken(func(o Definition) bool { return strings.EqualFold(o.UUID, d.UUID) }) {
		d.UUID, d.Locked = "", false // The lock is for the original.
	}
	if taken(func(o Definition) bool { return o.CID == d.CID }) {
		d.CID = 0
	}
	d.MoreNICs = slices.Clone(d.MoreNICs)
	macs := []*string{&d.MAC}
	for i := range d.MoreNICs {
		macs = append(macs, &d.MoreNICs[i].MAC)
	}
	for _, mac := range macs {
		if taken(func(o Definition) bool { return o.hasMAC(*mac) }) {
			*mac = derivedMAC(randomGUID().String())
		}
	}
}

func (c *Copy) reserve(u *update, draft *Draft) error {
	d, err := c.settle(u)
	if err == nil {
		d, draft.empty = c.drafted(d)
		err = u.addAreas(draft.Extents, d)
	}
	if err != nil {
		return err
	}
	disks, err := areas(draft.Extents).placeAll(d, u.table.blockSize)
	draft.Changes, draft.shape, draft.blank = c.Replaces, d, slices.Concat(disks...)
	return err
}

func (c *Copy) commit(u *update, draft Draft) (old areas, err error) {
	d, err := c.settle(u)
	shape, _ := c.drafted(d)
	switch {
	case err != nil:
		return nil, err
	case !slices.Equal(shape.Disks, draft.shape.Disks) || d.hasExtras() != draft.shape.hasExtras():
		return nil, fmt.Errorf("VM %s %w", d.Name, ErrChanged)
	case c.Snapshot != nil:
		s := *c.Snapshot
		s.ID, s.Definition, s.Extents = draft.ID, d, draft.Extents
		u.snapshots, c.Definition = append(u.snapshots, s), d
		return nil, nil
	case c.Replaces != "":
		c.DropsPending = u.vms[u.byUUID(d.UUID)].Pending != nil
		u.vms[u.byUUID(d.UUID)] = d
	default:
		block, err := c.Arbiter(d)
		if err != nil {
			return nil, err
		}
		u.write(u.arbiterLBA(d.Slot), block)
		u.vms = append(u.vms, d)
	}
	has, old := c.exchange(draft.Extents, u.areasOf(d))
	u.places[strings.ToLower(d.UUID)], c.Definition = has, d
	return old, nil
}
