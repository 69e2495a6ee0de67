package stream

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxGaps is how many gaps are named. It exceeds maxDisks, so two can always be joined.
	MaxGaps = 64

	sectorSize = 512
)

// Gap is a range of a disk that the volume couldn't read, and that has zeros in its place.
type Gap struct {
	Disk   string `json:"disk"`
	Offset uint64 `json:"offset"` // in bytes
	Bytes  uint64 `json:"bytes"`
	// Partly says that it stands for several gaps. What lies between those is intact.
	Partly bool `json:"partly,omitempty"`
}

func (g Gap) end() uint64 { return g.Offset + g.Bytes }

// String counts in sectors of 512 bytes, as a guest's kernel does.
func (g Gap) String() string {
	first, last := g.Offset/sectorSize, (g.end()-1)/sectorSize
	switch {
	case first == last:
		return fmt.Sprintf("sector %d of disk %s", first, g.Disk)
	case g.Partly:
		return fmt.Sprintf("some of sectors %d to %d of disk %s", first, last, g.Disk)
	}
	return fmt.Sprintf("sectors %d to %d of disk %s", first, last, g.Disk)
}

// JoinGaps returns the gaps of all lists in order, and at most MaxGaps of them. Beyond that, it
// joins those that are closest to each other.
func JoinGaps(lists ...[]Gap) (joined []Gap) {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b Gap) int { return cmp.Or(cmp.Compare(a.Disk, b.Disk), cmp.Compare(a.Offset, b.Offset)) })
	for _, g := range all {
		joined = append(joined, g)
		i, distance := closest(joined)
		if i < 0 || distance > 0 && len(joined) <= MaxGaps {
			continue
		}
		a, b := &joined[i], joined[i+1]
		a.Bytes, a.Partly = max(a.end(), b.end())-a.Offset, a.Partly || b.Partly || distance > 0
		joined = slices.Delete(joined, i+1, i+2)
	}
	return joined
}

// closest returns the gap that is closest to the next one of its disk, or -1.
func closest(sorted []Gap) (at int, distance uint64) {
	at = -1
	for i := range len(sorted) - 1 {
		a, b := sorted[i], sorted[i+1]
		between := b.Offset - min(a.end(), b.Offset)
		if a.Disk == b.Disk && (at < 0 || between < distance) {
			at, distance = i, between
		}
	}
	return at, distance
}

// GapsText names the first few gaps, for an outcome or a listing. It is empty if there are none.
func GapsText(gaps []Gap) string {
	const few = 4
	if len(gaps) == 0 {
		return ""
	}
	var names []string
	for _, g := range gaps[:min(len(gaps), few)] {
		names = append(names, g.String())
	}
	if more := len(gaps) - few; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return "UNREADABLE, and replaced by zeros: " + strings.Join(names, ", ")
}

// checkLacks fails unless the gaps lie in the disks, and the names of left-out disks are valid.
func (h *Header) checkLacks() error {
	if len(h.Gaps) > MaxGaps || len(h.LeftOut) > maxDisks {
		return fmt.Errorf("%w: %d gaps, and %d disks that are left out", ErrFormat, len(h.Gaps), len(h.LeftOut))
	}
	for _, g := range h.Gaps {
		holds := func(d Disk) bool { return d.Name == g.Disk && g.Offset < d.Size && g.Bytes <= d.Size-g.Offset }
		if g.Bytes == 0 || !slices.ContainsFunc(h.Disks, holds) {
			return fmt.Errorf("%w: a gap of %d bytes at %d of disk %.40q", ErrFormat, g.Bytes, g.Offset, g.Disk)
		}
	}
	for _, name := range h.LeftOut {
		if !validName.MatchString(name) {
			return fmt.Errorf("%w: disk %.40q is left out", ErrFormat, name)
		}
	}
	return nil
}
