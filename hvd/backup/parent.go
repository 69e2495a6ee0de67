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
	// maxRun is how many times the size of a full backup the incremental ones of one level may add
	// up to. The last of them keeps them all, so this bounds the space that parents take.
	maxRun = 2
	// maxResumed bounds the files that attempts hand on to each other.
	maxResumed = 4096
	// trustFor is how long backups build on a full one that nobody verifies.
	trustFor = 365 * 24 * time.Hour
)

// basis is what a new backup builds on.
type basis struct {
	parent *stored // nil: it is a full one
	level  int
	// interim means that it is a full one only because the chain has become too large.
	interim bool
	// attempt, if not nil, is an interrupted backup on that parent, whose layers are used.
	attempt *Manifest
}

// mark is the one since which a stream has all that differs from the basis, or "".
func (b basis) mark() string {
	if b.parent == nil || b.attempt != nil && b.attempt.Since == "" {
		return ""
	}
	return cmp.Or(b.parent.m.Mark, b.parent.m.GapMark)
}

// basis chooses one for a VM. fits says whether its disks allow building on a manifest.
func (c catalog) basis(attempts []*Manifest, uuid string, o Options, fits func(m *Manifest, exactly bool) bool) basis {
	newest := c.newest(o.Origin, uuid)
	usable := func(m *Manifest, exactly bool) bool {
		return m.KeyID == keyID(indexKey(m.Salt, o.Recipients)) && fits(m, exactly) &&
			m.ID != o.Distrust && !slices.Contains(m.Chain, o.Distrust)
	}
	var line []*stored // what it may build on, up to the newest
	if !o.Full && newest != nil && newest.sound() && usable(newest.m, false) {
		for _, id := range append(slices.Clip(newest.m.Chain), newest.id) {
			s := c.find(id)
			if s == newest || s != nil && s.sound() && descends(newest.m, s.m) && c.lasting(s.chainIDs(), newest) {
				line = append(line, s)
			}
		}
	}
	for _, a := range attempts {
		i := slices.IndexFunc(line, func(s *stored) bool { return s.id == a.Parent() && descends(a, s.m) })
		switch {
		case uuid != "" && !strings.EqualFold(a.UUID, uuid), newest != nil && newest.m.Sequence >= a.Sequence, !usable(a, true):
		case uint64(a.API().StoredBytes) > 2*a.diskBytes()+minLayer, len(a.Files) > maxResumed: // most of it is outdated
		case a.Parent() == "":
			return basis{level: a.Level, interim: a.Interim, attempt: a}
		case i >= 0:
			return basis{parent: line[i], level: a.Level, attempt: a}
		}
	}
	if len(line) == 0 {
		return basis{}
	}
	now, next := c.times(newest, o)
	return sizesOf(line).parentIn(line, o.Keep.level(now, next), now)
}

// lasting reports whether no pruning can be about to remove any of these backups. It never removes
// what the newest backup reads from, and marks the others first.
func (c catalog) lasting(ids []string, newest *stored) bool {
	safe := newest.chainIDs()
	return !slices.ContainsFunc(ids, func(id string) bool {
		s := c.find(id)
		return s != nil && s.expired && !slices.Contains(safe, id)
	})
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

// sizes estimates the size of the next backup from the newest one.
type sizes struct {
	newest *Manifest
	whole  int64 // of a full backup
	step   int64 // of one that builds on the newest
}

func sizesOf(line []*stored) sizes {
	z := sizes{newest: line[len(line)-1].m}
	for _, n := range z.newest.Reads {
		z.whole += n
	}
	if z.newest.Reads == nil {
		z.whole = line[0].m.ownBytes()
	}
	// One large change, such as an upgrade, doesn't predict the next day's.
	if n := len(line); n > 1 && line[n-2].m.Parent() != "" {
		z.step = min(z.newest.ownBytes(), line[n-2].m.ownBytes())
	}
	return z
}

// on estimates the size of a backup that builds on a member of the newest one's chain.
func (z sizes) on(parent *stored) (n int64) {
	if z.newest.Reads != nil {
		for _, read := range z.newest.Reads[len(parent.m.Chain)+1:] {
			n += read
		}
	}
	return max(n, z.step)
}

// parentIn chooses from a chain.
func (z sizes) parentIn(line []*stored, level int, now time.Time) basis {
	full := basis{level: level, interim: level < lastOfMonth}
	// The first backup has no level. Like any full one that wasn't planned, it serves all levels.
	outlives := func(s *stored, level int) bool { return s.m.Level >= level || s.m.Parent() == "" && !s.m.Interim }
	for len(line) > 0 && !outlives(line[len(line)-1], level) {
		line = line[:len(line)-1]
	}
	if len(line) == 0 {
		return full
	}
	first, last := line[0], line[len(line)-1]
	base, run := len(line)-1, z.step // the last backup of a higher level, and the bytes since then
	for ; base > 0 && !outlives(line[base], level+1); base-- {
		run += line[base].m.ownBytes()
	}
	tooLong := len(last.m.Chain)+1 >= maxChain || mostLayers(line) > maxLayers
	restart := func(s *stored) basis {
		if z.on(s) > z.whole/2 { // the disks have little in common with it any more
			return full
		}
		return basis{parent: s, level: level}
	}
	switch {
	case level < lastOfMonth && tooLong:
		return z.parentIn(line, lastOfMonth, now)
	case level == lastOfMonth && now.Sub(first.m.Time) > trustFor && now.Sub(first.checked) > trustFor:
		return full
	case level == lastOfMonth && (tooLong || len(last.m.Chain) >= monthsInARow) && first.m.Parent() != "":
		return full
	case level == lastOfMonth && (tooLong || len(last.m.Chain) >= monthsInARow):
		return restart(first)
	case (level == lastOfMonth || last.m != z.newest) && z.on(last) > z.whole/4*3:
		return full
	case level < lastOfMonth && run > maxRun*z.whole:
		return restart(line[base])
	}
	return basis{parent: last, level: level}
}

// mostLayers returns how many layers the incremental backups of a chain have of any one disk.
func mostLayers(line []*stored) (most int) {
	for disk := range line[0].m.Disks {
		n := 0
		for _, s := range line {
			if s.m.Parent() != "" {
				n += len(s.m.layers(disk))
			}
		}
		most = max(most, n)
	}
	return most
}

// attempts returns the last checkpoints of an origin's interrupted backups, the newest first.
// One that can't be read is of no use, and no obstacle.
func (c catalog) attempts(ctx context.Context, dest Destination, origin string) (list []*Manifest) {
	for _, s := range slices.Backward(c) {
		marked := s.files.has(damagedName) || !s.files.lastDay(failedName).IsZero()
		if s.hasManifest || !s.inProgress || marked || !hasOrigin(s.id, origin) {
			continue
		}
		n := 0
		for s.files.has(checkpointName(n + 1)) {
			n++
		}
		for ; n > 0 && len(list) < scanners; n-- {
			b, err := s.files.read(ctx, dest, s.dir(), checkpointName(n), maxManifest)
			m, invalid := parseCheckpoint(b, s.folder, s.id)
			if err == nil && invalid == nil && m.Origin == origin && c.lack(m) == "" && c.stillOffers(m) {
				list = append(list, m)
				break
			}
		}
	}
	slices.SortStableFunc(list, func(a, b *Manifest) int { return cmp.Compare(b.Sequence, a.Sequence) })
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
