package mirror

import (
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	maxWeak = 64
	// A read that failed slowly isn't repeated for this many times as long as it took, since a drive
	// may answer nothing else meanwhile.
	weakRest = 30
)

// weak is a range of the data that the disk has read slowly, or not at all.
type weak struct {
	core.Extent
	until time.Time // it counts as unreadable
}

// weakRanges are waiting to be rewritten. The list outlives a node, so that a disk which was
// dropped over a bad sector doesn't read that again. A scrub finds what falls out of the list.
type weakRanges []weak

func (list weakRanges) add(w weak) weakRanges {
	list = slices.DeleteFunc(list, func(old weak) bool { return old.Extent == w.Extent })
	return append(list[max(0, len(list)+1-maxWeak):], w)
}

// refuses reports whether a read is to fail at once. One that the partner can't make up for does so
// only if it would certainly fail.
func (list weakRanges) refuses(e core.Extent, optional bool, now time.Time) bool {
	return slices.ContainsFunc(list, func(w weak) bool {
		return optional && w.Overlaps(e) || w.Union(e) == e && now.Before(w.until)
	})
}

// without removes a range that has been written or read. The rest of a range that it overlaps may
// be readable now.
func (list weakRanges) without(e core.Extent) (rest weakRanges) {
	if !list.refuses(e, true, time.Time{}) {
		return list
	}
	for _, w := range list {
		if !w.Overlaps(e) {
			rest = rest.add(w)
			continue
		}
		if w.Off < e.Off {
			rest = rest.add(weak{Extent: core.Extent{Off: w.Off, Len: e.Off - w.Off}})
		}
		if end := e.Off + e.Len; end < w.Off+w.Len {
			rest = rest.add(weak{Extent: core.Extent{Off: end, Len: w.Off + w.Len - end}})
		}
	}
	return rest
}
