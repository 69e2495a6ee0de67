package volume

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// BackedUp returns the disks that backups have.
func (d Definition) BackedUp() []DiskDef { return disksBut(d.Disks, d.NoBackup) }

func disksBut(disks []DiskDef, names []string) []DiskDef {
	return slices.DeleteFunc(slices.Clone(disks), func(k DiskDef) bool { return slices.Contains(names, k.Name) })
}

// tidyNoBackup gives the list one form, so that equal settings compare as equal.
func (d *Definition) tidyNoBackup() {
	var names []string
	for _, name := range d.NoBackup {
		names = append(names, strings.ToLower(strings.TrimSpace(name)))
	}
	slices.Sort(names)
	d.NoBackup = slices.Compact(names)
}

func (d Definition) checkNoBackup() error {
	for _, name := range d.NoBackup {
		if d.find(name) < 0 {
			return fmt.Errorf("no_backup %.40q: expected the name of one of its disks", name)
		}
	}
	if len(d.NoBackup) > 0 && len(d.BackedUp()) == 0 {
		return fmt.Errorf("no_backup: a backup needs at least one disk; to skip the whole VM, use duet host set backup.exclude=%s", d.Name)
	}
	return nil
}

// keep gives a copy the replaced VM's own disks in the place of those that its source lacks, and
// behind them those that its source doesn't know. So no disk is deleted that wasn't saved, and the
// guest finds the saved ones in the order that it knows.
func (c *Copy) keep(d *Definition, old Definition) error {
	for i, k := range d.Disks {
		if at := old.find(k.Name); at >= 0 && slices.Contains(c.Lacking, k.Name) {
			d.Disks[i], c.Kept = old.Disks[at], append(c.Kept, k.Name)
		}
	}
	for _, k := range old.Disks {
		if d.find(k.Name) >= 0 {
			continue
		}
		k.Bus = old.Bus(k.Name)
		d.Disks, c.Added = append(d.Disks, k), append(c.Added, k.Name)
		if slices.Contains(old.NoBackup, k.Name) {
			d.NoBackup = append(slices.Clip(d.NoBackup), k.Name)
			d.tidyNoBackup()
		}
		if k.Name == old.CD && d.CD == "" && d.OwnLoader() {
			d.CD = k.Name
		}
	}
	room := maxDisks
	if d.CloudInit != nil {
		room--
	}
	if over := len(d.Disks) - room; over > 0 && len(c.Added) > 0 {
		return fmt.Errorf("%w: VM %s would have %d disks, and may have %d: restore or clone under another name, or first delete %d of the disks that were added since: %s",
			ErrInvalid, d.Name, len(d.Disks), room, over, strings.Join(c.Added, ", "))
	}
	return nil
}

// drafted returns the copy with only the disks that need new space: first those of the source, in
// its order, and then as many as stay empty.
func (c *Copy) drafted(d Definition) (_ Definition, empty int) {
	d.Disks = disksBut(d.Disks, c.Added)
	filled := disksBut(d.Disks, c.Lacking)
	blank := slices.DeleteFunc(disksBut(d.Disks, c.Kept), func(k DiskDef) bool { return slices.Contains(filled, k) })
	d.Disks = append(filled, blank...)
	return d, len(blank)
}

// exchange returns the space that the copy has, and the space that it frees.
func (c *Copy) exchange(drafted, old areas) (has, freed areas) {
	has, freed = maps.Clone(drafted), maps.Clone(old)
	for _, name := range slices.Concat(c.Kept, c.Added) {
		has[name] = old[name]
		delete(freed, name)
	}
	return has, freed
}
