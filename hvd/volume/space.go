package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// areas is the space of one VM, snapshot or draft: by the name of a disk, extrasName or trashName.
// An area is a multiple of the alignment, so it may be a little larger than its disk.
type areas map[string][]Extent

// trashName is the area of a VM under deletion that its snapshots had.
const trashName = "-"

// all returns the extents of all areas.
func (a areas) all() (list []Extent) {
	for _, name := range slices.Sorted(maps.Keys(a)) {
		list = append(list, a[name]...)
	}
	return list
}

// areasOf returns a VM's, which may be changed.
func (d *definitions) areasOf(vm Definition) areas {
	key := strings.ToLower(vm.UUID)
	if d.places == nil {
		d.places = map[string]areas{}
	}
	if d.places[key] == nil {
		d.places[key] = areas{}
	}
	return d.places[key]
}

// areaNames are the areas that a VM needs, now or at its next start.
func (d Definition) areaNames() (names []string) {
	for _, d := range withNext(d) {
		if d.hasExtras() {
			names = append(names, extrasName)
		}
		for _, k := range d.Disks {
			names = append(names, k.Name)
		}
	}
	return names
}

// readPlaces takes the VMs' areas from the GPT, unless the definitions have them. It reports
// whether all were found. Partitions that no VM owns are remnants of updates that died.
func (d *definitions) readPlaces(volume GUID, t *table) (complete bool) {
	if d.extended {
		return true
	}
	complete = true
	for _, vm := range d.vms {
		for _, name := range vm.areaNames() {
			if p := t.find(partitionID(volume, vm.UUID, name)); p != nil {
				d.areasOf(vm)[name] = []Extent{{p.first, p.blocks()}}
			} else {
				complete = false
			}
		}
	}
	return complete
}

// state reads the definitions with the places of all disks. It takes no lock, so the GPT may be
// that of a later update.
func (v *Volume) state(ctx context.Context) (d definitions, t *table, err error) {
	for before := uint64(0); ; before = d.generation {
		if d, _, err = v.load(ctx); err != nil {
			return definitions{}, nil, err
		}
		if t, err = readTable(ctx, v.b); err != nil {
			return d, nil, err
		}
		if d.readPlaces(v.id, t) || d.generation == before {
			return d, t, nil
		}
	}
}

// prune drops the space and the snapshots of what isn't defined any more.
func (d *definitions) prune() {
	places := map[string]areas{}
	for _, vm := range d.vms {
		a, names := d.areasOf(vm), vm.areaNames()
		if vm.Ready() != nil {
			names = append(names, trashName)
		}
		maps.DeleteFunc(a, func(name string, _ []Extent) bool { return !slices.Contains(names, name) })
		places[strings.ToLower(vm.UUID)] = a
	}
	d.places = places
	d.snapshots = slices.DeleteFunc(d.snapshots, func(s Snapshot) bool { return d.byUUID(s.Definition.UUID) < 0 })
}

// byUUID is the index of a VM, or -1.
func (d *definitions) byUUID(uuid string) int {
	return slices.IndexFunc(d.vms, func(vm Definition) bool { return strings.EqualFold(vm.UUID, uuid) })
}

// partitions returns one for each extent that is in use, in the order of their blocks.
func (d *definitions) partitions(volume GUID) (list []partition) {
	add := func(owner, label string, a areas) {
		for name, extents := range a {
			for i, e := range extents {
				p := partition{typ: TypeDisk, first: e.FirstLBA, last: e.end() - 1}
				piece := name
				if i > 0 {
					piece = fmt.Sprintf("%s#%d", name, i+1)
				}
				p.id, p.name = partitionID(volume, owner, piece), "duet:"+label+":"+piece
				p.name = p.name[:min(len(p.name), gptNameLen)]
				list = append(list, p)
			}
		}
	}
	for uuid, a := range d.places {
		label := ""
		if i := d.byUUID(uuid); i >= 0 {
			label = d.vms[i].Name
		}
		add(uuid, label, a)
	}
	for _, s := range d.snapshots {
		add(s.ID, s.Definition.Name+"@"+s.Name, s.Extents)
	}
	for _, draft := range d.drafts {
		add(draft.ID, draft.VM+"~"+draft.Job, draft.Extents)
	}
	return sorted(list)
}

func sorted(list []partition) []partition {
	slices.SortFunc(list, func(a, b partition) int { return cmp.Compare(a.first, b.first) })
	return list
}

// taken is all space that is in use: by the definitions, the metadata and other people.
func (d *definitions) taken(volume GUID, t *table) []partition {
	return sorted(append(d.partitions(volume), t.others()...))
}

// checkPlaces fails if the extents of extended definitions are invalid or overlap.
func (d *definitions) checkPlaces() error {
	list := d.partitions(GUID{})
	for i, p := range list {
		if p.first == 0 || p.first > p.last || p.last >= 1<<62 || i > 0 && p.first <= list[i-1].last {
			return fmt.Errorf("%w: the extent %q, blocks %d to %d, is empty or overlaps another", ErrInvalid, p.name, p.first, p.last)
		}
	}
	return nil
}

// beyondGPT says why the GPT alone can't describe the space; nil if it can.
func (d *definitions) beyondGPT(t *table) error {
	if len(d.snapshots)+len(d.drafts) > 0 {
		return errors.New("snapshots, clones and restores reserve space of their own")
	}
	n := len(t.others())
	for _, vm := range d.vms {
		for name, list := range d.areasOf(vm) {
			if n++; len(list) > 1 || name == trashName {
				return fmt.Errorf("%w: disk %q of VM %q fits only in several pieces", ErrFull, name, vm.Name)
			}
		}
	}
	if n > gptEntries {
		return fmt.Errorf("%w: its partition table has %d entries", ErrFull, gptEntries)
	}
	return nil
}

// free returns the gaps, cut to multiples of the alignment.
func (u *update) free() (list []Extent) {
	unit := alignment / uint64(u.table.blockSize)
	for _, g := range u.table.gaps(u.taken(u.volume, u.table)) {
		if g.Blocks >= unit {
			list = append(list, Extent{g.FirstLBA, g.Blocks / unit * unit})
		}
	}
	return list
}

// allocate finds what an area lacks to hold n bytes, in as few pieces as it can: right behind the
// area, else in the first gap that is large enough, else in the largest ones. It takes of the
// spool only what the other gaps lack. The caller enters the result before it allocates again.
func (u *update) allocate(area []Extent, n uint64) (added []Extent, err error) {
	bs := uint64(u.table.blockSize)
	need := roundUp(n, alignment) / bs
	if need -= min(need, blocksOf(area)); need == 0 {
		return nil, nil
	}
	gaps := u.free()
	if free := blocksOf(gaps); free < need {
		return nil, fmt.Errorf("%w: %s wanted, %s are free; delete a disk or a snapshot, or get more space: grow the LUN, or for a mirror run duet volume grow",
			ErrFull, size(need*bs), size(free*bs))
	}
	others := u.unplanned()
	gaps = merge(others, cut(within(gaps, u.spool.extents), 0, need-min(need, blocksOf(others))))
	fits := func(g Extent) bool { return g.Blocks >= need }
	i := slices.IndexFunc(gaps, func(g Extent) bool { return fits(g) && len(area) > 0 && g.FirstLBA == area[len(area)-1].end() })
	if i < 0 {
		i = slices.IndexFunc(gaps, fits)
	}
	if i < 0 {
		slices.SortStableFunc(gaps, func(a, b Extent) int { return cmp.Compare(b.Blocks, a.Blocks) })
	}
	return cut(gaps[max(i, 0):], 0, need), nil
}

// addDisk allocates a new disk's area.
func (u *update) addDisk(a areas, vm string, k DiskDef) (err error) {
	if a[k.Name], err = u.allocate(nil, k.SizeBytes); err != nil {
		return fmt.Errorf("disk %q of VM %q: %w", k.Name, vm, err)
	}
	return nil
}

// place returns the blocks of a disk in an area.
func (a areas) place(vm string, k DiskDef, blockSize int) ([]Extent, error) {
	n := k.SizeBytes / uint64(blockSize)
	switch has := blocksOf(a[k.Name]); {
	case has == 0:
		return nil, fmt.Errorf("partition of disk %q of VM %q %w in the volume's GPT: %w", k.Name, vm, ErrNotFound, ErrDamaged)
	case has < n:
		return nil, fmt.Errorf("partition of disk %q of VM %q is smaller than the disk: %w", k.Name, vm, ErrDamaged)
	}
	return cut(a[k.Name], 0, n), nil
}

// placeAll returns the blocks of all disks of a definition.
func (a areas) placeAll(d Definition, blockSize int) (disks [][]Extent, err error) {
	for _, k := range d.Disks {
		list, err := a.place(d.Name, k, blockSize)
		if err != nil {
			return nil, err
		}
		disks = append(disks, list)
	}
	return disks, nil
}

// Contents is all that a volume holds.
type Contents struct {
	VMs       []Definition // by name
	Snapshots []Snapshot   // oldest first
	Drafts    []Draft
	// Places are the extents of the VMs' disks, by the VM's name. A VM is missing if its
	// partitions are damaged.
	Places map[string][][]Extent
}

// Inventory is the contents with their place in the volume's history.
type Inventory struct {
	Contents
	// Generation counts the updates of the definitions. Unless Durable, a power cut may undo the last.
	Generation uint64
	Durable    bool
	// Shares has one for each VM. It has no disks if the VM's partitions are damaged.
	Shares []Share
}

// Contents reads them. It also notices that the volume was enlarged.
func (v *Volume) Contents(ctx context.Context) (Contents, error) {
	i, err := v.Inventory(ctx)
	return i.Contents, err
}

// Inventory is Contents with more detail.
func (v *Volume) Inventory(ctx context.Context) (Inventory, error) {
	d, _, err := v.state(ctx)
	if err != nil && (d.generation == 0 || isIOError(err)) { // else only the GPT is damaged
		return Inventory{}, err
	}
	c := Inventory{Contents: Contents{d.vms, d.snapshots, d.drafts, map[string][][]Extent{}}, Generation: d.generation, Durable: d.durable}
	_, bs := v.b.Capacity()
	for _, vm := range d.vms {
		if disks, err := d.areasOf(vm).placeAll(vm, bs); err == nil {
			c.Places[vm.Name] = disks
		}
		share, _ := v.shareOf(d, vm)
		c.Shares = append(c.Shares, share)
	}
	return c, nil
}
