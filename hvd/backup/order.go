package backup

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// The order of a folder's backups comes from their sequence numbers, since IDs and dates are only
// as right as a host's clock. A folder without a usable manifest is placed by its label, or by the
// manifests that name it. Where neither helps, it may be the newest.

const (
	// maxAfter bounds Manifest.After. Later backups name the rest, once these folders are gone.
	maxAfter = 256
	// placeUnknown is behind every sequence number.
	placeUnknown = math.MaxUint32 + 1
)

// label is the name of an empty file, which can be listed even where no file can be read.
type label struct {
	sequence uint32
	vm       uint32 // stands for the UUID; 0: the folder has no label
	renamed  bool   // the VM's name wasn't that of the folder
}

func vmTag(uuid string) uint32 { return uint32(xxh3.HashString(strings.ToLower(uuid))) | 1 }

func (m *Manifest) label() label { return label{m.Sequence, vmTag(m.UUID), m.Renamed != ""} }

func (l label) String() string {
	renamed := 0
	if l.renamed {
		renamed = 1
	}
	return fmt.Sprintf("%s.%d.%d.%d", numberName, l.sequence, l.vm, renamed)
}

func (list files) label() label {
	for name := range list {
		var l label
		_, err := fmt.Sscanf(name, numberName+".%d.%d.%t", &l.sequence, &l.vm, &l.renamed)
		if err == nil && l.String() == name {
			return l
		}
	}
	return label{}
}

// rivals reports whether two backups can't both be under way: they are of one VM, or of one name.
func (l label) rivals(other label) bool { return l.vm == other.vm || !l.renamed && !other.renamed }

// sort orders the catalog, and sets each folder's place.
func (c catalog) sort() {
	bySequence := func(a, b *stored) int { return cmp.Compare(a.sequence(), b.sequence()) }
	slices.SortFunc(c, func(a, b *stored) int { return cmp.Or(bySequence(a, b), cmp.Compare(a.id, b.id)) })
	before := map[string]int64{} // the lowest number of a backup that began later
	for _, s := range slices.Backward(c) {
		if s.m != nil {
			for _, id := range slices.Concat(s.m.Chain, s.m.After) {
				before[id] = s.sequence()
			}
		}
	}
	c.placeFormat1(before)
	slices.SortStableFunc(c, func(a, b *stored) int { return cmp.Or(bySequence(a, b), cmp.Compare(b.format(), a.format())) })
	for _, s := range c {
		switch later, named := before[s.id]; {
		case s.m != nil:
			s.place = s.sequence()
		case s.label.vm != 0:
			s.place = int64(s.label.sequence)
		case named:
			s.place = later - 1
		default:
			s.place = placeUnknown
		}
	}
}

// placeFormat1 renumbers what release 0.2.0 has added to a folder with backups of format 2, which
// it counts as if they weren't there. Only the dates show how the two formats alternate. They are
// used as far as nothing contradicts them, and a backup that they have placed is marked as
// unordered, so that pruning doesn't rely on them.
func (c catalog) placeFormat1(before map[string]int64) {
	newer := slices.DeleteFunc(slices.Clone(c), func(s *stored) bool { return s.format() < 2 })
	limit := int64(placeUnknown)
	for _, s := range slices.Backward(c) {
		if s.format() != 1 {
			continue
		}
		if later, named := before[s.id]; named {
			limit = min(limit, later)
		}
		for _, other := range newer {
			earlier := other.m.Time.Before(s.m.Time) && sameClock(other.m.Time, s.m.Time)
			if other.sequence() >= limit || other.sequence() > s.sequence() && !earlier {
				break
			}
			s.m.Sequence, s.unordered = max(s.m.Sequence, other.m.Sequence), limit == placeUnknown
		}
		limit = min(limit, s.sequence()+1)
	}
}

func (s *stored) sequence() int64 {
	if s.m == nil {
		return -1
	}
	return int64(s.m.Sequence)
}

func (s *stored) format() int {
	if s.m == nil {
		return 0
	}
	return s.m.Format
}

// number gives a new manifest its place behind all that the catalog has.
func (c catalog) number(m *Manifest) {
	m.Sequence = 1
	var unplaced, unfinished []string
	lastOfFormat1, linked := "", c.linked(nil)
	for _, s := range c {
		if s.place < math.MaxUint32 {
			m.Sequence = max(m.Sequence, uint32(s.place+1))
		}
		switch {
		case s.format() == 1:
			lastOfFormat1 = s.id
		case s.m != nil, linked[s.id] != nil:
		case s.hasManifest && s.label.vm == 0:
			unplaced = append(unplaced, s.id)
		case !s.hasManifest && hasOrigin(s.id, m.Origin) && m.label().rivals(s.label):
			unfinished = append(unfinished, s.id)
		}
	}
	if lastOfFormat1 != "" {
		m.After = []string{lastOfFormat1}
	}
	m.After = slices.Concat(m.After, unplaced, unfinished)
	m.After = m.After[:min(len(m.After), maxAfter)]
}

// overtaken returns the IDs of the folders that existed before a finished backup of an origin began.
func (c catalog) overtaken(origin string) map[string]bool {
	ids := map[string]bool{}
	for _, s := range c {
		if s.m != nil && !s.inProgress && s.m.Origin == origin {
			for _, id := range s.m.After {
				ids[id] = true
			}
		}
	}
	return ids
}

// newest returns the last finished backup of an origin's VM, or nil. An empty uuid is any.
func (c catalog) newest(origin, uuid string) *stored {
	for _, s := range slices.Backward(c) {
		if s.m != nil && !s.inProgress && s.m.Origin == origin && (uuid == "" || strings.EqualFold(s.m.UUID, uuid)) {
			return s
		}
	}
	return nil
}

// latest returns the backup that may be the newest, even if it is damaged: restoring an older one
// is the user's decision.
func (c catalog) latest() (latest *stored) {
	for _, s := range slices.Backward(c) {
		if s.hasManifest && (latest == nil || s.m == nil && s.place >= latest.place) {
			latest = s
		}
	}
	return latest
}
