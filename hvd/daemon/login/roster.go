package login

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// maxTokens bounds a roster: two hosts that were apart may each have MaxUsers.
	maxTokens = 2 * MaxUsers
	// maxRemoved is how many tombstones are kept. The largest file still fits into a backup.
	maxRemoved = 400
)

// entry is one token of a user, or the tombstone of a removed user, which has no role and no token.
// A name has several tokens if each host added it on its own.
type entry struct {
	Name string `json:"name"`
	Role string `json:"role,omitempty"`
	// Added is never before that of an entry that this one replaced, whatever the clocks said.
	Added  time.Time `json:"added,omitzero"`
	SHA256 string    `json:"token_sha256,omitempty"`
	// Generation counts how often the name was removed and added again. It orders the changes of a
	// name, so no clock does.
	Generation uint64 `json:"generation,omitempty"`
}

func (e entry) removed() bool { return e.Role == "" }

func (e entry) user() api.User { return api.User{Name: e.Name, Role: e.Role, Added: e.Added} }

func byNameAndToken(a, b entry) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.SHA256, b.SHA256))
}

// roster is the state that both hosts keep and merge. It is immutable.
type roster struct {
	entries []entry // sorted byNameAndToken
	// forgotten is the time of the newest tombstone that was dropped. A token up to that age which
	// the roster lacks counts as removed.
	forgotten time.Time
}

// usersFile is a roster in users.json and on the link. Older releases read only Users, and refuse
// more than MaxUsers there.
type usersFile struct {
	Users     []entry   `json:"users"`
	More      []entry   `json:"more_users,omitempty"`
	Removed   []entry   `json:"removed,omitempty"`
	Forgotten time.Time `json:"forgotten,omitzero"`
}

func parseRoster(file []byte) (roster, error) {
	if len(file) == 0 {
		return roster{}, nil
	}
	if len(file) > MaxUsersFile {
		return roster{}, fmt.Errorf("it has %d bytes, and may have %d", len(file), MaxUsersFile)
	}
	var f usersFile
	if err := json.Unmarshal(file, &f); err != nil {
		return roster{}, err
	}
	all := append(f.Users, f.More...)
	if len(all) > maxTokens {
		return roster{}, fmt.Errorf("it has %d users, and may have %d", len(all), maxTokens)
	}
	for _, e := range all {
		if err := cmp.Or(checkName(e.Name), checkRole(e.Role)); err != nil {
			return roster{}, err
		}
	}
	for _, e := range f.Removed {
		if err := checkName(e.Name); err != nil {
			return roster{}, err
		}
		all = append(all, entry{Name: e.Name, Added: e.Added, Generation: e.Generation})
	}
	for i := range all {
		all[i].Added = all[i].Added.UTC()
	}
	return resolve(all, f.Forgotten.UTC()), nil
}

// encode gives the same bytes for equal rosters.
func (r roster) encode() ([]byte, error) {
	tokens := r.tokens()
	n := min(len(tokens), MaxUsers)
	removed := slices.DeleteFunc(slices.Clone(r.entries), func(e entry) bool { return !e.removed() })
	return json.Marshal(usersFile{tokens[:n], tokens[n:], removed, r.forgotten})
}

// tokens are the entries without the tombstones.
func (r roster) tokens() []entry {
	return slices.DeleteFunc(append([]entry{}, r.entries...), entry.removed)
}

// knows reports whether there is a user of that name.
func (r roster) knows(name string) bool {
	return slices.ContainsFunc(r.entries, func(e entry) bool { return e.Name == name && !e.removed() })
}

func (r roster) has(e entry) bool {
	_, found := slices.BinarySearchFunc(r.entries, e, byNameAndToken)
	return found
}

// with returns the roster in which e replaces all entries of its name.
func (r roster) with(e entry) roster {
	e.Added = later(e.Added.UTC().Truncate(time.Second), r.forgotten.Add(time.Second))
	for _, old := range r.entries {
		if old.Name == e.Name {
			e.Generation = old.Generation + 1
		}
	}
	return resolve(append(slices.Clone(r.entries), e), r.forgotten)
}

// merge returns what two rosters know together. Their order makes no difference.
func merge(a, b roster) roster {
	unforgotten := func(r, by roster) []entry {
		return slices.DeleteFunc(slices.Clone(r.entries), func(e entry) bool {
			return !e.removed() && by.forgot(e) && !by.has(e)
		})
	}
	return resolve(append(unforgotten(a, b), unforgotten(b, a)...), later(a.forgotten, b.forgotten))
}

func (r roster) forgot(e entry) bool { return !r.forgotten.IsZero() && !e.Added.After(r.forgotten) }

// resolve makes a roster of entries in any order: of each name it keeps the newest generation.
func resolve(all []entry, forgotten time.Time) roster {
	slices.SortFunc(all, func(a, b entry) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(b.Generation, a.Generation), byNameAndToken(a, b))
	})
	var kept []entry
	first := 0 // of the present name in kept
	for _, e := range all {
		if len(kept) == 0 || kept[first].Name != e.Name {
			first, kept = len(kept), append(kept, e)
			continue
		}
		switch last := &kept[len(kept)-1]; {
		case e.Generation < last.Generation || last.removed():
			for i := first; i < len(kept); i++ {
				kept[i].Added = later(kept[i].Added, e.Added)
			}
		case e.SHA256 != last.SHA256:
			kept = append(kept, e)
		default: // the same token twice, which must not gain rights
			if last.Added = later(last.Added, e.Added); e.Role == api.RoleViewer {
				last.Role = e.Role
			}
		}
	}
	return roster{kept, forgotten}.pruned()
}

// pruned drops the oldest tombstones beyond maxRemoved.
func (r roster) pruned() roster {
	var times []time.Time
	for _, e := range r.entries {
		if e.removed() {
			times = append(times, e.Added)
		}
	}
	if extra := len(times) - maxRemoved; extra > 0 {
		slices.SortFunc(times, time.Time.Compare)
		r.forgotten = later(r.forgotten, later(times[extra-1], time.Unix(0, 0).UTC()))
	}
	r.entries = slices.DeleteFunc(r.entries, func(e entry) bool { return e.removed() && r.forgot(e) })
	return r
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
