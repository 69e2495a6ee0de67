package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// clean removes what an origin's interrupted work has left behind, but for the folders of spare.
// A backup in progress is removed if a later one is finished, or if it is a rival of the one that
// is beginning, which may be nil.
func (c catalog) clean(ctx context.Context, dest Destination, vm, origin string, beginning *label, spare map[string]bool) (err error) {
	if c.hasNewer() {
		return nil
	}
	needed, linked, borrowed, overtaken := c.needed(nil), c.linked(nil), c.borrowed(), c.overtaken(origin)
	var unfinished []string
	for _, s := range c {
		switch {
		case !hasOrigin(s.id, origin) || spare[s.id]:
		case s.m != nil && !c.undecided(s):
			err = cmp.Or(err, s.tidy(ctx, dest, vm))
		case s.hasManifest || linked[s.id] != nil || c.mayBeBorrowed(s, needed):
		case borrowed[s.id] != nil && len(s.files) <= len(borrowed[s.id])+1: // and its inventory
		case len(s.files) == 0:
			// MinIO lists a pruned folder until its old versions expire. Removing files from it
			// again would add delete markers every night, so it would never go.
			err = cmp.Or(err, removeDir(ctx, dest, vm+"/"+s.id))
		case !s.inProgress && !s.justBegun() || overtaken[s.id] || beginning != nil && beginning.rivals(s.label):
			unfinished = append(unfinished, s.id)
		}
	}
	if err = cmp.Or(err, sweep(ctx, dest, vm, unfinished, nil)); err != nil {
		return fmt.Errorf("an unfinished backup of %s can't be removed: %w", vm, err)
	}
	return nil
}

// justBegun reports whether the folder has only what a writer stores before it is in progress.
func (s *stored) justBegun() bool {
	for name := range s.files {
		if kind := kindOf(name); kind != numberName && kind != progressName {
			return false
		}
	}
	return true
}

// tidy removes what a backup needed only while it was written.
func (s *stored) tidy(ctx context.Context, dest Destination, vm string) error {
	for name := range s.files {
		if name == progressName || name == finishedName+TempSuffix || kindOf(name) == kindOf(checkpointName(1)) {
			if err := dest.Remove(ctx, vm+"/"+s.id+"/"+name); err != nil {
				return err
			}
		}
	}
	return nil
}

// sweep removes unfinished backups, but for the layers that a backup has taken over. It spares one
// that has a manifest once it can no longer succeed (see the package's comment).
func sweep(ctx context.Context, dest Destination, vm string, ids, names []string) (err error) {
	if len(ids) == 0 {
		return nil
	}
	for _, id := range ids {
		if err := dest.Remove(ctx, vm+"/"+id+"/"+progressName); err != nil {
			return err
		}
	}
	c, err := scan(ctx, dest, vm)
	if err != nil {
		return err
	}
	needed, borrowed := c.needed(nil), c.borrowed()
	for _, id := range ids {
		if s := cmp.Or(c.find(id), &stored{}); !s.hasManifest && !s.inProgress && !c.mayBeBorrowed(s, needed) {
			err = cmp.Or(err, removeFiles(ctx, dest, vm+"/"+id, s.files, names, borrowed[id]))
		}
	}
	return err
}

// mayBeBorrowed reports whether a folder has layers, and a backup that may be later has no usable
// manifest that would show whether it needs them.
func (c catalog) mayBeBorrowed(s *stored, needed map[string]bool) bool {
	earliest := max(s.sequence(), int64(s.label.sequence))
	for name := range s.files {
		if strings.HasSuffix(name, indexSuffix) && !s.files.has(linkName) {
			return slices.ContainsFunc(c, func(later *stored) bool {
				return later != s && later.m == nil && (later.hasManifest || needed[later.id]) && later.place >= earliest
			})
		}
	}
	return false
}

// borrowed returns the files that backups have taken over from interrupted ones, by folder.
func (c catalog) borrowed() map[string]map[string]bool {
	folders := map[string]map[string]bool{}
	for _, s := range c {
		if s.m == nil {
			continue
		}
		for _, f := range s.m.Files {
			if f.From == "" {
				continue
			}
			if folders[f.From] == nil {
				folders[f.From] = map[string]bool{}
			}
			for name := range f.pieces() {
				folders[f.From][name] = true
			}
		}
	}
	return folders
}

var errNotRemoved = errors.New("the server reports its files as removed, but still lists them")

// remove removes a backup, which is no longer listed once its manifest is gone. Some servers
// answer "no such file" to every removal, so only the folder's listing counts.
func (s *stored) remove(ctx context.Context, dest Destination) error {
	for _, name := range []string{manifestName, progressName} {
		if err := dest.Remove(ctx, s.dir()+"/"+name); err != nil {
			return err
		}
	}
	var names []string
	if s.m != nil {
		for _, f := range s.m.Files {
			names = append(names, f.Name)
		}
	}
	list, err := listFiles(ctx, dest, s.dir())
	switch {
	case err != nil:
		return err
	case list.has(manifestName):
		return errNotRemoved
	}
	if err := removeFiles(ctx, dest, s.dir(), list, names, nil); err != nil {
		return err
	}
	list, err = listFiles(ctx, dest, s.dir())
	if slices.ContainsFunc(names, func(name string) bool { return s.m.file(name).Name != "" && list.lack(s.m.file(name)) == "" }) {
		return errNotRemoved
	}
	return err
}

var numbers = regexp.MustCompile(`(\.\d+)+(\.|$)`)

// kindOf is a file's name without the numbers of its layer and piece.
func kindOf(name string) string {
	return numbers.ReplaceAllString(strings.TrimSuffix(name, TempSuffix), "$2")
}

// removeFiles removes the named files and those of the inventory, with their layers and pieces.
// The folder stays if some are to be kept, or if the user has put anything else in it.
func removeFiles(ctx context.Context, dest Destination, dir string, list files, names []string, keep map[string]bool) error {
	inventory := inventoryName
	if list.has(inventoryName1) {
		inventory = inventoryName1
	}
	text, err := list.read(ctx, dest, dir, inventory, maxManifest)
	if err != nil {
		return err
	}
	ours := map[string]bool{}
	for _, name := range slices.Concat(names, strings.Fields(string(text)), []string{
		manifestName, progressName, finishedName, damagedName, checkedName, checkpointName(1), inventoryName, inventoryName1,
		failedName, numberName, expiredName, linkName,
	}) {
		ours[kindOf(name)] = true
	}
	for _, name := range slices.Sorted(maps.Keys(list)) {
		if name != inventory && !keep[name] && ours[kindOf(name)] {
			if err := dest.Remove(ctx, dir+"/"+name); err != nil {
				return err
			}
		}
	}
	if list.has(inventory) && len(keep) == 0 { // else it may be that of a writer who has only just begun
		if err := dest.Remove(ctx, dir+"/"+inventory); err != nil {
			return err
		}
	}
	return removeDir(ctx, dest, dir)
}

// removeDir removes a folder. One that stays because it isn't empty is no error.
func removeDir(ctx context.Context, dest Destination, dir string) error {
	if err := dest.RemoveDir(ctx, dir); err != nil {
		if left, _ := dest.List(ctx, dir); len(left) == 0 {
			return err
		}
	}
	return nil
}
