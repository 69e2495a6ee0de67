package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Pruning removes the backups of a VM that its rules don't keep, and that no kept one reads from.
// VMs that had the same name are counted apart. A damaged backup takes no sound one's place, and
// goes when it would have gone anyway. An unreadable one stays, and so does all that it may need.
type Pruning struct {
	Origin string // whose backups
	Keep   Retention
	// WholeChains also keeps the parents that nothing reads from. Release 0.3.0 can't restore a
	// backup without them.
	WholeChains bool
}

// Pruned is the result of a Pruning, also of one that has failed.
type Pruned struct {
	Removed []string // IDs
	// Notes explain why more backups stay than the rules ask for.
	Notes []string
}

// Prune runs a Pruning, and returns the IDs of the removed backups, also with an error.
func Prune(ctx context.Context, dest Destination, vm, origin string, r Retention) (removed []string, err error) {
	done, err := Pruning{Origin: origin, Keep: r}.Run(ctx, dest, vm)
	return done.Removed, err
}

// Run prunes the backups that are listed under a VM's name.
func (p Pruning) Run(ctx context.Context, dest Destination, vm string) (done Pruned, err error) {
	folders, err := scanNamed(ctx, dest, vm)
	for _, f := range folders {
		err = errors.Join(err, p.prune(ctx, dest, f, vm, &done))
	}
	return done, err
}

func (p Pruning) prune(ctx context.Context, dest Destination, f vmFolder, vm string, done *Pruned) (err error) {
	c := f.catalog
	expired, notes := c.expired(p.Origin, vm, p.Keep)
	done.Notes = append(done.Notes, notes...)
	if len(expired) > 0 && !c.hasNewer() {
		// A login that can't write can't leave links either. A full destination will have room for them.
		unmarked := c.markExpired(ctx, dest, expired)
		if unmarked != nil && !errors.Is(unmarked, ErrFull) {
			p.WholeChains = true
			done.Notes = append(done.Notes, "all parents are kept, because "+unmarked.Error())
		}
		if c, err = scan(ctx, dest, f.name); err != nil { // see the package's comment
			return err
		}
	}
	if c.hasNewer() {
		return fmt.Errorf("the backups of %s aren't pruned: a newer release of Duet has written some", vm)
	}
	c.spareInDoubt(p.Origin, expired)
	needed, borrowed, unknown := c.needed(expired), c.borrowed(), c.needed(nil)
	if p.WholeChains {
		for id := range c.linked(expired) {
			needed[id] = true
		}
	}
	going := slices.DeleteFunc(slices.Clone(c), func(s *stored) bool {
		return !expired[s.id] || needed[s.id] || borrowed[s.id] != nil ||
			s.files.has(checkpointName(1)) && c.mayBeBorrowed(s, unknown)
	})
	removed, err := going.removeAll(ctx, dest)
	if done.Removed = append(done.Removed, removed...); err != nil {
		return err
	}
	if len(removed) > 0 {
		if c, err = scan(ctx, dest, f.name); err != nil {
			return err
		}
	}
	if len(removed) > 0 && !p.WholeChains {
		err = c.markExpired(ctx, dest, expired)
	}
	return errors.Join(
		err, c.unmark(ctx, dest, p.Origin, vm, expired),
		c.writeLinks(ctx, dest, p.Origin), c.clean(ctx, dest, f.name, p.Origin, nil, nil),
	)
}

// removeAll removes backups, children first, so that an interruption leaves no orphan.
func (c catalog) removeAll(ctx context.Context, dest Destination) (removed []string, err error) {
	for _, s := range slices.Backward(c) {
		if err := s.remove(ctx, dest); err != nil {
			return removed, fmt.Errorf("backup %s of %s can't be removed: %w", s.id, s.name, err)
		}
		removed = append(removed, s.id)
	}
	return removed, nil
}

// markExpired marks the expired backups that others build on. The mark shows them as parents in a
// listing, and warns writers that they may go.
func (c catalog) markExpired(ctx context.Context, dest Destination, expired map[string]bool) error {
	linked := c.linked(expired)
	for _, s := range c {
		if expired[s.id] && linked[s.id] != nil && s.hasManifest && !s.expired {
			if err := dest.Put(ctx, s.dir()+"/"+expiredName, nil); err != nil {
				return fmt.Errorf("backup %s of %s can't be marked as expired: %w", s.id, s.name, err)
			}
			s.expired = true
		}
	}
	c.judge()
	return nil
}

// unmark removes the mark from the backups that the rules want again.
func (c catalog) unmark(ctx context.Context, dest Destination, origin, vm string, expired map[string]bool) (err error) {
	for _, s := range c {
		if s.expired && s.complete && !expired[s.id] && s.name == vm && s.m.Origin == origin {
			err = errors.Join(err, dest.Remove(ctx, s.dir()+"/"+expiredName))
		}
	}
	return err
}

// spareInDoubt takes from expired what an origin's unreadable backups may need: all that isn't
// known to be later. It returns the newest of these, if that has spared anything.
func (c catalog) spareInDoubt(origin string, expired map[string]bool) (cause *stored) {
	var last *stored
	for _, s := range c {
		if s.unreadable && hasOrigin(s.id, origin) && (last == nil || s.place > last.place) {
			last = s
		}
	}
	for _, s := range c {
		if last != nil && expired[s.id] && s.place <= last.place {
			delete(expired, s.id)
			cause = last
		}
	}
	return cause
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

// expired returns the IDs of those backups of a name that the rules don't keep, and why more stay.
func (c catalog) expired(origin, vm string, r Retention) (expired map[string]bool, notes []string) {
	byVM, expired := map[string][]*stored{}, map[string]bool{}
	for _, s := range c {
		if s.m == nil || s.m.Origin != origin || s.name != vm || c.undecided(s) {
			continue
		}
		expired[s.id] = true
		if !s.partial {
			uuid := strings.ToLower(s.m.UUID)
			byVM[uuid] = append(byVM[uuid], s)
		}
	}
	var places []int64
	for _, uuid := range slices.Sorted(maps.Keys(byVM)) {
		kept := r.keep(byVM[uuid])
		for _, s := range kept {
			delete(expired, s.id)
			places = append(places, s.place)
		}
		// A backup that is kept only as a parent shows no disagreement that still has an effect.
		all := byVM[uuid]
		if note := disagreement(all[slices.Index(all, kept[0]):]); note != "" && max(r.Daily, r.Weekly, r.Monthly) > 0 {
			notes = append(notes, note)
		}
	}
	for _, s := range c {
		if s.hasManifest && s.m == nil && hasOrigin(s.id, origin) && s.name == vm &&
			!r.KeepsAll() && len(places) > 0 && s.place < slices.Min(places) {
			expired[s.id] = true
		}
	}
	if cause := c.spareInDoubt(origin, expired); cause != nil {
		notes = append(notes, fmt.Sprintf("more backups are kept, because backup %s can't be read and may need them", cause.id))
	}
	return expired, notes
}

// keep returns those of one VM's backups that stay, in their order.
func (r Retention) keep(all []*stored) []*stored {
	where := func(is func(*stored) bool) []*stored {
		return slices.DeleteFunc(slices.Clone(all), func(s *stored) bool { return !is(s) })
	}
	lists := [][]*stored{all, where((*stored).sound)}
	if slices.ContainsFunc(all, func(s *stored) bool { return s.unordered }) {
		for f := 1; f <= format; f++ {
			lists = append(lists, where(func(s *stored) bool { return s.m.Format == f }))
		}
	}
	kept := map[*stored]bool{}
	for _, list := range lists {
		for i, keep := range r.Keep(timesOf(list)) {
			kept[list[i]] = kept[list[i]] || keep
		}
	}
	return where(func(s *stored) bool { return kept[s] })
}

func timesOf(list []*stored) (times []time.Time) {
	for _, s := range list {
		times = append(times, s.m.Time)
	}
	return times
}

// needed returns the IDs of the backups that those which stay read from.
func (c catalog) needed(expired map[string]bool) map[string]bool {
	needed := map[string]bool{}
	for _, s := range c {
		if s.m != nil && !expired[s.id] && !s.partial {
			for _, id := range s.m.Sources() {
				needed[id] = true
			}
		}
	}
	return needed
}

// linked returns the IDs in the chains of the backups that stay, each with one of those backups.
func (c catalog) linked(expired map[string]bool) map[string]*Manifest {
	linked := map[string]*Manifest{}
	for _, s := range c {
		if s.m != nil && !expired[s.id] {
			for _, id := range s.m.Chain {
				linked[id] = s.m
			}
		}
	}
	return linked
}
