package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Deletion is backups that a user wants removed, whatever the retention rules say.
type Deletion struct{ folders []deletion }

type deletion struct {
	folder string
	going  catalog
}

// ErrNeeded means that other backups read from one that was to be deleted.
var ErrNeeded = errors.New("nothing is deleted")

// Unwanted names backups to delete: one by its ID, or all that an origin has under a VM's name.
type Unwanted struct {
	ID string // empty: all
	// Dependents includes the backups that read from it, which otherwise cause an ErrNeeded.
	Dependents bool
	Origin     string
	// UUID restricts all to one VM. Without it, they must be of one VM.
	UUID string
	// Living are the UUIDs, in lower case, of the VMs that exist under other names. Until its next
	// backup, a renamed VM's backups are listed under its old name, but aren't meant by it.
	Living []string
}

func (u Unwanted) includes(s *stored, vm string) bool {
	switch {
	case !s.hasManifest || u.ID != "":
		return s.hasManifest && s.id == u.ID
	case s.name != vm || !hasOrigin(s.id, u.Origin):
		return false
	case s.m == nil: // only its label shows whose it is
		return !slices.ContainsFunc(u.Living, func(uuid string) bool { return s.label.vm == vmTag(uuid) })
	}
	uuid := strings.ToLower(s.m.UUID)
	return s.m.Origin == u.Origin && !slices.Contains(u.Living, uuid) && (u.UUID == "" || strings.EqualFold(uuid, u.UUID))
}

// FindDeletion returns the unwanted backups. Expired parents that can't be restored, and that
// nothing else needs, go too.
func FindDeletion(ctx context.Context, dest Destination, vm string, u Unwanted) (d Deletion, err error) {
	id, uuids := u.ID, map[string]bool{}
	folders, err := scanNamed(ctx, dest, vm)
	if err != nil {
		return d, err
	}
	for _, f := range folders {
		if f.hasNewer() {
			return Deletion{}, fmt.Errorf("the backups of %s aren't deleted: a newer release of Duet has written some", vm)
		}
		going := f.withDependents(vm, u)
		others := slices.DeleteFunc(slices.Clone(going), func(s *stored) bool { return s.id == id || s.partial })
		if n := len(others); n > 0 && id != "" && !u.Dependents {
			return Deletion{}, fmt.Errorf("%w, because later backups need %s: %d in all, up to %s", ErrNeeded, id, n, others[n-1].id)
		}
		for _, s := range going {
			if s.m != nil {
				uuids[strings.ToLower(s.m.UUID)] = true
			}
		}
		if len(going) > 0 {
			d.folders = append(d.folders, deletion{f.name, going})
		}
	}
	if len(uuids) > 1 && id == "" {
		return Deletion{}, fmt.Errorf("several VMs have backups under this name, and one may have been renamed, so %w", ErrAmbiguous)
	}
	if len(d.folders) == 0 {
		return d, notFound(dest, vm, id)
	}
	return d, nil
}

func (c catalog) withDependents(vm string, u Unwanted) catalog {
	going := map[string]bool{}
	for _, s := range c {
		if u.includes(s, vm) {
			going[s.id] = true
		}
	}
	// Parents come first, so one pass also finds what reads from a dependent.
	for _, s := range c {
		if s.m != nil && !s.partial && slices.ContainsFunc(s.m.Sources(), func(id string) bool { return going[id] }) {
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
