package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Retention says which backups of a VM to keep. Each rule counts only periods that have a backup,
// and keeps the newest of each; a backup stays if any rule keeps it. All 0: all stay.
type Retention struct {
	Last, Daily, Weekly, Monthly int
	// After, unless it is zero, keeps all that are later. No number of forged backups displaces those.
	After time.Time
	// Location is where days begin; nil: UTC. Weeks begin on Monday.
	Location *time.Location
}

// Keep says which backups the rules keep. times are in the order in which the backups were made,
// whatever the clock said. The last one always stays.
func (r Retention) Keep(times []time.Time) []bool {
	keep := make([]bool, len(times))
	rules := []struct {
		count  int
		period func(i int, t time.Time) int
	}{
		{max(1, r.Last), func(i int, _ time.Time) int { return i }},
		{r.Daily, func(_ int, t time.Time) int { return day(t) }},
		{r.Weekly, func(_ int, t time.Time) int { return week(t) }},
		{r.Monthly, func(_ int, t time.Time) int { return month(t) }},
	}
	if r.KeepsAll() {
		rules[0].count = len(times)
	}
	for _, rule := range rules {
		seen := map[int]bool{}
		for i, t := range slices.Backward(times) {
			if p := rule.period(i, t.In(cmp.Or(r.Location, time.UTC))); !seen[p] && len(seen) < rule.count {
				seen[p], keep[i] = true, true
			}
		}
	}
	for i, t := range times {
		keep[i] = keep[i] || !r.After.IsZero() && t.After(r.After)
	}
	return keep
}

func day(t time.Time) int   { return t.Year()*1000 + t.YearDay() }
func month(t time.Time) int { return t.Year()*100 + int(t.Month()) }

func week(t time.Time) int {
	year, week := t.ISOWeek()
	return year*100 + week
}

// KeepsAll reports whether it has no rule.
func (r Retention) KeepsAll() bool {
	return max(r.Last, r.Daily, r.Weekly, r.Monthly) <= 0 && r.After.IsZero()
}

// Prune removes an origin's backups of a VM that the rules don't keep and no kept one builds on,
// and returns their IDs, also with an error. VMs that had the same name are counted apart. A
// damaged backup takes no sound one's place, and goes when it would have gone anyway. An unreadable
// one stays, and so does all that it may build on.
func Prune(ctx context.Context, dest Destination, vm, origin string, r Retention) (removed []string, err error) {
	c, err := scan(ctx, dest, vm)
	if err != nil {
		return nil, err
	}
	expired := c.expired(origin, r)
	if len(expired) > 0 {
		if c, err = scan(ctx, dest, vm); err != nil { // see the package's comment
			return nil, err
		}
	}
	if c.hasNewer() {
		return nil, fmt.Errorf("the backups of %s aren't pruned: a newer release of Duet has written some", vm)
	}
	doubt := c.doubt(origin)
	maps.DeleteFunc(expired, func(id string, _ bool) bool { return id <= doubt })
	needed, borrowed := c.parents(expired), c.borrowed()
	for _, s := range slices.Backward(c) { // children first, so that an interruption leaves no orphan
		if !expired[s.id] || needed[s.id] || borrowed[s.id] != nil || c.mayBeBorrowed(s, needed) && s.files.has(checkpointName(1)) {
			continue
		}
		var names []string
		if s.m != nil {
			for _, f := range s.m.Files {
				names = append(names, f.Name)
			}
		}
		if err := remove(ctx, dest, vm+"/"+s.id, names); err != nil {
			return removed, fmt.Errorf("backup %s of %s can't be removed: %w", s.id, vm, err)
		}
		removed = append(removed, s.id)
	}
	c = slices.DeleteFunc(c, func(s *stored) bool { return slices.Contains(removed, s.id) })
	return removed, c.clean(ctx, dest, vm, origin, false, nil)
}

// doubt returns the ID of an origin's newest unreadable backup, which may need any older one.
func (c catalog) doubt(origin string) (id string) {
	for _, s := range c {
		if s.unreadable && hasOrigin(s.id, origin) {
			id = max(id, s.id)
		}
	}
	return id
}

// hasNewer reports whether there are backups whose needs are unknown.
func (c catalog) hasNewer() bool {
	return slices.ContainsFunc(c, func(s *stored) bool { return s.newer })
}

// undecided reports whether a backup's writer may still give it up. Once a later one is finished,
// it is taken to have died.
func (c catalog) undecided(s *stored) bool {
	if !s.inProgress {
		return false
	}
	last := c.newest(s.m.Origin, s.m.UUID)
	return last == nil || last.m.Sequence <= s.m.Sequence
}

// expired returns the IDs of the backups that the rules don't keep.
func (c catalog) expired(origin string, r Retention) map[string]bool {
	byVM, expired := map[string][]*stored{}, map[string]bool{}
	for _, s := range c {
		if s.m != nil && s.m.Origin == origin && !c.undecided(s) {
			uuid := strings.ToLower(s.m.UUID)
			byVM[uuid], expired[s.id] = append(byVM[uuid], s), true
		}
	}
	var kept []string
	for _, all := range byVM {
		sound := slices.DeleteFunc(slices.Clone(all), func(s *stored) bool { return !s.sound() })
		for _, list := range [][]*stored{all, sound} {
			var times []time.Time
			for _, s := range list {
				times = append(times, s.m.Time)
			}
			for i, keep := range r.Keep(times) {
				if keep {
					delete(expired, list[i].id)
					kept = append(kept, list[i].id)
				}
			}
		}
	}
	// Where the manifest is damaged, only the ID tells the age.
	for _, s := range c {
		if s.hasManifest && s.m == nil && hasOrigin(s.id, origin) &&
			!r.KeepsAll() && len(kept) > 0 && s.id < slices.Min(kept) {
			expired[s.id] = true
		}
	}
	return expired
}

// parents returns the IDs of the backups that those which stay build on.
func (c catalog) parents(expired map[string]bool) map[string]bool {
	needed := map[string]bool{}
	for _, s := range c {
		if s.m != nil && !expired[s.id] {
			for _, id := range s.m.Chain {
				needed[id] = true
			}
		}
	}
	return needed
}
