package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Deletion is backups that a user wants removed, whatever the retention rules say.
type Deletion struct{ folders []deletion }

type deletion struct {
	folder string
	going  catalog
}

// ErrNeeded says that other backups read from one that was to be deleted.
var ErrNeeded = errors.New("nothing is deleted")

// FindDeletion returns one backup or, for an empty id, all that an origin has under a VM's name.
// Backups that read from it are included with dependents, and otherwise cause an ErrNeeded. Expired
// parents that can't be restored, and that nothing else needs, go too.
func FindDeletion(ctx context.Context, dest Destination, vm, origin, id string, dependents bool) (d Deletion, err error) {
	folders, err := scanNamed(ctx, dest, vm)
	if err != nil {
		return d, err
	}
	for _, f := range folders {
		if f.hasNewer() {
			return Deletion{}, fmt.Errorf("the backups of %s aren't deleted: a newer release of Duet has written some", vm)
		}
		going := f.withDependents(vm, origin, id)
		others := slices.DeleteFunc(slices.Clone(going), func(s *stored) bool { return s.id == id || s.partial })
		if n := len(others); n > 0 && id != "" && !dependents {
			return Deletion{}, fmt.Errorf("%w, because later backups need %s: %d in all, up to %s", ErrNeeded, id, n, others[n-1].id)
		}
		if len(going) > 0 {
			d.folders = append(d.folders, deletion{f.name, going})
		}
	}
	if len(d.folders) == 0 {
		return d, notFound(dest, vm, id)
	}
	return d, nil
}

func (c catalog) withDependents(vm, origin, id string) catalog {
	going := map[string]bool{}
	for _, s := range c {
		ours := s.name == vm && hasOrigin(s.id, origin) && (s.m == nil || s.m.Origin == origin)
		if s.hasManifest && (s.id == id || id == "" && ours) {
			going[s.id] = true
		}
	}
	// Parents come first, so one pass also finds what reads from a dependent.
	for _, s := range c {
		if s.m != nil && !s.partial && slices.ContainsFunc(s.m.sources(), func(id string) bool { return going[id] }) {
			going[s.id] = true
		}
	}
	needed := c.needed(going)
	return slices.DeleteFunc(slices.Clone(c), func(s *stored) bool {
		return !going[s.id] && !(s.partial && len(going) > 0 && s.name == vm && !needed[s.id])
	})
}

// Run removes the backups, and returns their IDs, also with an error. It needs no free space to do
// that. It removes nothing if another backup has come to depend on them since they were found.
func (d Deletion) Run(ctx context.Context, dest Destination) (removed []string, err error) {
	for _, f := range d.folders {
		ids, err := f.run(ctx, dest)
		if removed = append(removed, ids...); err != nil {
			return removed, err
		}
	}
	return removed, nil
}

func (d deletion) run(ctx context.Context, dest Destination) (removed []string, err error) {
	c, err := scan(ctx, dest, d.folder)
	if err != nil {
		return nil, err
	}
	going, origins := map[string]bool{}, map[string]bool{}
	for _, s := range d.going {
		going[s.id] = true
		if s.m != nil {
			origins[s.m.Origin] = true
		}
	}
	needed, borrowed := c.needed(going), slices.DeleteFunc(slices.Clone(c), func(s *stored) bool { return going[s.id] }).borrowed()
	for id := range going {
		if needed[id] || borrowed[id] != nil {
			return nil, fmt.Errorf("%w, because a later backup needs %s", ErrNeeded, id)
		}
	}
	if removed, err = d.going.removeAll(ctx, dest); err != nil {
		return removed, err
	}
	if c, err = scan(ctx, dest, d.folder); err != nil {
		return removed, err
	}
	for origin := range origins {
		// The layers that they took over from interrupted backups are of no use any more.
		err = errors.Join(err, c.clean(ctx, dest, d.folder, origin, nil, nil), c.writeLinks(ctx, dest, origin))
	}
	return removed, err
}
