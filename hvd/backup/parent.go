package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// Retention keeps the last backup of a day, a week or a month. If that built on all the backups
// before it, they would have to stay too. So a backup has a level, and builds on the last one of
// at least that level.
const (
	lastOfDay = 1 + iota
	lastOfWeek
	lastOfMonth
)

const (
	// monthsInARow is how many monthly backups build on each other. The next one builds on their
	// full one again, so that they can go when they expire.
	monthsInARow = 3
	// maxLayers is how many layers a disk's incremental backups may have in all, until a backup
	// counts as a monthly one.
	maxLayers = 192
	// maxResumed bounds the files that attempts hand on to each other.
	maxResumed = 4096
	// trustFor is how long backups build on a full one that nobody verifies.
	trustFor = 365 * 24 * time.Hour
)

// basis is what a new backup builds on.
type basis struct {
	parent *stored // nil: it is a full one
	level  int
	// attempt, if not nil, is an interrupted backup on that parent, whose layers are used.
	attempt *Manifest
}

// mark is the one since which a stream has all that differs from the basis, or "".
func (b basis) mark() string {
	if b.parent == nil || b.attempt != nil && b.attempt.Since == "" {
		return ""
	}
	return b.parent.m.Mark
}

// basis chooses one for a VM. fits says whether its disks allow building on a manifest.
func (c catalog) basis(attempts []*Manifest, uuid string, o Options, fits func(m *Manifest, exactly bool) bool) basis {
	newest := c.newest(o.Origin, uuid)
	usable := func(m *Manifest, exactly bool) bool {
		return m.KeyID == keyID(indexKey(m.Salt, o.Recipients)) && fits(m, exactly) &&
			m.ID != o.Distrust && !slices.Contains(m.Chain, o.Distrust)
	}
	var line []*stored // from a full backup to the newest
	if !o.Full && newest != nil && newest.sound() && usable(newest.m, false) {
		for _, id := range newest.chainIDs() {
			line = append(line, c.find(id))
		}
	}
	for _, a := range attempts {
		i := slices.IndexFunc(line, func(s *stored) bool { return s.id == a.Parent() && follows(a, s.m) })
		switch {
		case uuid != "" && !strings.EqualFold(a.UUID, uuid), newest != nil && newest.m.Sequence >= a.Sequence, !usable(a, true):
		case uint64(a.API().StoredBytes) > 2*a.diskBytes()+minLayer, len(a.Files) > maxResumed: // most of it is outdated
		case a.Parent() == "":
			return basis{attempt: a}
		case i >= 0:
			return basis{line[i], a.Level, a}
		}
	}
	if len(line) == 0 {
		return basis{}
	}
	now, next := c.times(newest, o)
	return parentIn(line, o.Keep.level(now, next), now)
}

// times returns when this backup and the next one are made. What the options don't say follows
// from the interval so far.
func (c catalog) times(newest *stored, o Options) (now, next time.Time) {
	last := newest.m.Time
	if now = o.Now; now.IsZero() {
		now = last
		if before := c[:slices.Index(c, newest)].newest(o.Origin, newest.m.UUID); before != nil {
			now = last.Add(last.Sub(before.m.Time))
		}
	}
	if next = o.Next; next.IsZero() {
		next = now.Add(max(0, now.Sub(last)))
	}
	return now, next
}

// level says of which period a backup is the last. Months count without a rule for them, too: that
// bounds the chains.
func (r Retention) level(now, next time.Time) int {
	zone := cmp.Or(r.Location, time.UTC)
	now, next = now.In(zone), next.In(zone)
	switch {
	case month(now) != month(next):
		return lastOfMonth
	case r.Weekly > 0 && week(now) != week(next):
		return lastOfWeek
	case r.Daily > 0 && day(now) != day(next):
		return lastOfDay
	}
	return 0
}

// parentIn chooses from a chain.
func parentIn(line []*stored, level int, now time.Time) basis {
	for len(line) > 1 && line[len(line)-1].m.Level < level {
		line = line[:len(line)-1]
	}
	most := 0
	for disk := range line[0].m.Disks {
		n := 0
		for _, s := range line[1:] {
			n += len(s.m.layers(disk))
		}
		most = max(most, n)
	}
	full := line[0]
	switch {
	case level < lastOfMonth && (len(line) >= maxChain || most > maxLayers):
		return parentIn(line, lastOfMonth, now)
	case level < lastOfMonth:
		return basis{parent: line[len(line)-1], level: level}
	case now.Sub(full.m.Time) > trustFor && now.Sub(full.checked) > trustFor:
		return basis{}
	case len(line) <= monthsInARow && most <= maxLayers:
		return basis{parent: line[len(line)-1], level: level}
	case line[1].m.API().StoredBytes > full.m.API().StoredBytes/2:
		return basis{} // the disk has little in common with it any more
	}
	return basis{parent: full, level: level}
}

// attempts returns the last checkpoints of an origin's interrupted backups, the newest first.
// One that can't be read is of no use, and no obstacle.
func (c catalog) attempts(ctx context.Context, dest Destination, vm, origin string) (list []*Manifest) {
	for _, s := range slices.Backward(c) {
		if s.hasManifest || !s.inProgress || s.files.has(damagedName) || !hasOrigin(s.id, origin) {
			continue
		}
		n := 0
		for s.files.has(checkpointName(n + 1)) {
			n++
		}
		for ; n > 0 && len(list) < scanners; n-- {
			b, err := s.files.read(ctx, dest, vm+"/"+s.id, checkpointName(n), maxManifest)
			m, invalid := parseCheckpoint(b, vm, s.id)
			if err == nil && invalid == nil && m.Origin == origin && c.lack(m) == "" && c.stillOffers(m) {
				list = append(list, m)
				break
			}
		}
	}
	return list
}

// stillOffers reports whether nobody has begun to remove the interrupted backups whose layers m uses.
func (c catalog) stillOffers(m *Manifest) bool {
	return !slices.ContainsFunc(m.Files, func(f StoredFile) bool {
		if f.From == "" {
			return false
		}
		s := c.find(f.From)
		return s == nil || !s.inProgress
	})
}
