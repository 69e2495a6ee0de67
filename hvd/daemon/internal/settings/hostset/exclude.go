package hostset

import (
	"encoding/json"
	"maps"
	"slices"
)

const excludePath = Backup + ".exclude"

// Excluded returns the entries of backup.exclude.
func (v Values) Excluded() (list []string) {
	_ = json.Unmarshal([]byte(v[excludePath]), &list) // A missing path gives none.
	return list
}

// Names are the names of the VMs, by UUID.
type Names map[string]string

// exclusions is backup.exclude with the names that the VMs had when it was last checked. From these
// a host learns of a rename, also of one that was made while it was off.
type exclusions struct {
	List  []string `json:"list"`
	Names Names    `json:"names"`
}

// renamed returns the list for the VMs' present names. A new VM is excluded by the name that it is
// created with, whereas a renamed one takes only its own entry along.
func (e exclusions) renamed(now Names) []string {
	list := slices.Clone(e.List)
	var moved []string
	for uuid, name := range now {
		was, known := e.Names[uuid]
		if !known || was == name {
			continue
		}
		list = slices.DeleteFunc(list, func(entry string) bool { return entry == was || entry == name })
		if slices.Contains(e.List, was) {
			moved = append(moved, name)
		}
	}
	return slices.Sorted(slices.Values(append(list, moved...)))
}

// exclusions returns no names with a list that was set since the last check: that means the
// present ones.
func (s *Store) exclusions() (e exclusions) {
	e.List = s.Active().Excluded()
	if slices.Equal(e.List, s.Excluded.List) {
		e.Names = s.Excluded.Names
	}
	return e
}

// Follows reports whether FollowRenames has nothing to do for these names.
func (s *Store) Follows(now Names) bool {
	e := s.exclusions()
	return len(e.List)+len(s.Excluded.List) == 0 || len(e.List) > 0 && maps.Equal(e.Names, now)
}

// FollowRenames adapts backup.exclude to the VMs' present names, and returns what has changed.
// Without share the change gets no version, so it can't replace settings that the partner has and
// this host hasn't heard of.
func (s *Store) FollowRenames(now Names, share bool, f Facts) (changed Values, err error) {
	e := s.exclusions()
	list := e.renamed(now)
	if !slices.Equal(list, e.List) {
		patch, _ := json.Marshal(map[string]any{Backup: map[string]any{"exclude": list}})
		p, err := s.Plan(patch, f)
		if err == nil {
			err = s.Commit(p, Terms{Adopted: !share}, f.Now)
		}
		if err != nil {
			return nil, err
		}
		changed = p.Changed
	}
	next := s.state
	next.Excluded = exclusions{}
	if len(list) > 0 {
		next.Excluded = exclusions{list, now}
	}
	return changed, s.save(next) // This comes last, so that a power cut makes the host do it again.
}

// ExcludeVersion changes with each shared change of backup.exclude.
func (s *Store) ExcludeVersion() Version { return s.Versions[excludePath] }
