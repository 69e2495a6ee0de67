package hostset

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Version orders the changes of one path.
type Version struct {
	At int64  `json:"at"` // Unix time in ms, forced past all versions that the host knew
	By string `json:"by"` // breaks a tie
}

func (v Version) after(o Version) bool {
	return cmp.Or(cmp.Compare(v.At, o.At), cmp.Compare(v.By, o.By)) > 0
}

// Entry is a shared path's version and value, as sent to the partner.
type Entry struct {
	Version
	Value string `json:"value,omitempty"` // empty: the path was removed
}

// Meet records the partner's key. Changes of volume and mirror aren't sent to a new partner:
// pairing gives it the volume if it has none, and must not take away one that it has.
func (s *Store) Meet(key string) error {
	if key == s.Partner {
		return nil
	}
	next := s.state
	next.Partner, next.Versions = key, maps.Clone(s.Versions)
	maps.DeleteFunc(next.Versions, func(path string, _ Version) bool { return field(path) == "volume" || field(path) == "mirror" })
	if len(s.Versions) == 0 { // no versions were dropped, so avoid a write
		s.state = next
		return nil
	}
	return s.save(next)
}

// lost reports whether a path's value was lost because its file is damaged. Such a value must not
// be mistaken for a removed one, and the partner's replaces it.
func (s *Store) lost(path string) bool {
	section, ok := sections[field(path)]
	if !ok {
		return false
	}
	_, err := section.load(s.files.Config)
	return err != nil
}

// Entries returns the shared paths to send to the partner.
func (s *Store) Entries() map[string]Entry {
	values := s.Wanted()
	if !s.Adopted { // a change of the volume is shared only once it is confirmed
		values = values.without("volume").with(s.Active().with(s.Old).only("volume"))
	}
	entries := map[string]Entry{UpdateKey: {Value: values[UpdateKey]}}
	for path, v := range s.Versions {
		if !s.lost(path) {
			entries[path] = Entry{v, values[path]}
		}
	}
	return entries
}

// Adopt takes over what is newer at the partner, and returns the paths that changed. A field that
// this host can't take now doesn't hold up the others, and is tried again the next time.
func (s *Store) Adopt(theirs map[string]Entry, f Facts) (changed Values, errs error) {
	changed = Values{}
	for _, name := range Shared {
		diff, versions := Values{}, map[string]Version{}
		maps.Copy(versions, s.Versions)
		for path, e := range theirs {
			if field(path) == name && (e.after(s.Versions[path]) || e.Value != "" && s.lost(path)) {
				diff[path], versions[path] = e.Value, e.Version
			}
		}
		if name == UpdateKey { // it is set once, so any key is newer than none
			diff = Values{}
			if s.Active()[name] == "" && theirs[name].Value != "" {
				diff[name] = theirs[name].Value
			}
		}
		if len(diff) == 0 {
			continue
		}
		paths, err := s.adopt(diff, versions, f)
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", name, err))
		}
		maps.Copy(changed, paths)
	}
	return changed, errs
}

// adopt takes over one field, or stages it.
func (s *Store) adopt(diff Values, versions map[string]Version, f Facts) (Values, error) {
	// Check this first: with the volume removed on trial, a new one would apply at once.
	if diff.Has("volume") && s.Old.Has("volume") {
		return nil, ErrOnTrial
	}
	p, err := s.plan(s.Wanted().with(diff), f)
	if err != nil {
		return nil, err
	}
	stages := !slices.Contains(live, field(diff.Paths()[0]))
	if stages && len(s.Staged) > 0 && !s.Adopted && risky(s.Staged) {
		return nil, errors.New("a change of network or storage waits for the host's restart")
	}
	if err := s.Commit(p, Terms{NeedsVolume: p.Next.Has("volume"), Adopted: true}, f.Now); err != nil {
		return nil, err
	}
	next := s.state
	if diff.Has(Backup) { // The partner's list means the present names, even if it looks the same.
		next.Excluded = exclusions{}
	}
	next.Versions = versions // saved last, so that a power cut makes the host adopt them again
	return p.Changed, s.save(next)
}
