// Package cbt is changed block tracking: which parts of a guest's disks were written since a backup.
//
// # Place
//
// Pure. hvd/vdisk tells a Tracker of each write and discard as the guest makes it, on both hosts.
//
// # Marks
//
// Both replicas see the same changes in the same order, so they give them the same numbers. A Mark
// is such a number, and each block has the number of its last change. A backup therefore leaves no
// state here: its mark also holds on the secondary, without a message, and backups to several
// destinations don't disturb each other.
//
// A secondary starts at the primary's number, and knows nothing of the blocks before that. A guest
// that boots gets a new series of numbers, as its disks may have been changed while it was off.
package cbt

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
)

const (
	// minBlock is the size of a block in bytes, unless the disks would have more than maxBlocks of
	// them. So the numbers take 32 MiB at most, and a disk of 4 TiB has blocks of 512 KiB.
	minBlock   = 64 << 10
	maxBlocks  = 8 << 20
	pageBlocks = 1024
)

// Mark is a point in a guest's changes. The zero value is none.
type Mark struct {
	Series  uint64 // random, for each boot
	Changes uint64
}

// String is the form that Parse reads; it is empty for the zero value.
func (m Mark) String() string {
	if m.Series == 0 {
		return ""
	}
	return fmt.Sprintf("%x-%x", m.Series, m.Changes)
}

// Parse returns the zero value for text that String didn't make.
func Parse(text string) (m Mark) {
	if _, err := fmt.Sscanf(text, "%x-%x", &m.Series, &m.Changes); err != nil || m.String() != text {
		return Mark{}
	}
	return m
}

// Tracker follows the disks of one guest.
type Tracker struct {
	now   Mark
	known uint64 // the oldest mark that Since can answer for
	base  uint64 // the blocks' numbers count from here; 0 means that or earlier
	block uint64
	disks map[int]map[uint64]*[pageBlocks]uint32
}

// New returns a tracker that starts at a mark, for disks of so many bytes in all.
func New(at Mark, bytes uint64) *Tracker {
	t := &Tracker{now: at, known: at.Changes, base: at.Changes, block: minBlock}
	t.disks = map[int]map[uint64]*[pageBlocks]uint32{}
	for bytes/t.block > maxBlocks {
		t.block *= 2
	}
	return t
}

// Now is the mark behind the last change.
func (t *Tracker) Now() Mark { return t.now }

// Before is the mark before the last n changes; the zero value if Since couldn't answer for it.
func (t *Tracker) Before(n uint64) Mark {
	if t.now.Changes < t.known || t.now.Changes-t.known < n {
		return Mark{}
	}
	return Mark{t.now.Series, t.now.Changes - n}
}

// Change notes a write or a discard of n bytes.
func (t *Tracker) Change(disk int, offset, n uint64) {
	if t.now.Changes-t.base == math.MaxUint32 {
		t.rebase()
	}
	t.now.Changes++
	pages := t.disks[disk]
	if pages == nil {
		pages = map[uint64]*[pageBlocks]uint32{}
		t.disks[disk] = pages
	}
	for b := offset / t.block; b*t.block < offset+n; b++ {
		page := pages[b/pageBlocks]
		if page == nil {
			page = new([pageBlocks]uint32)
			pages[b/pageBlocks] = page
		}
		page[b%pageBlocks] = uint32(t.now.Changes - t.base)
	}
}

// rebase makes room in the blocks' numbers, by forgetting the older half of the changes.
func (t *Tracker) rebase() {
	const half = 1 << 31
	for _, pages := range t.disks {
		for _, page := range pages {
			for i, n := range page {
				page[i] = max(n, half) - half
			}
		}
	}
	t.base += half
	t.known = max(t.known, t.base)
}

// Forget invalidates all marks up to the present one: the disks may change in a way that Change
// isn't told of.
func (t *Tracker) Forget() { t.known = t.now.Changes + 1 }

// Knows reports whether Since can answer for a mark.
func (t *Tracker) Knows(m Mark) bool {
	return m.Series != 0 && m.Series == t.now.Series && t.known <= m.Changes && m.Changes <= t.now.Changes
}

// Since yields offset and length of the blocks of a disk that have changed since a known mark.
func (t *Tracker) Since(m Mark, disk int) iter.Seq2[uint64, uint64] {
	return func(yield func(offset, n uint64) bool) {
		pages, after := t.disks[disk], uint32(m.Changes-t.base)
		for _, p := range slices.Sorted(maps.Keys(pages)) {
			page := pages[p]
			for i := 0; i < pageBlocks; i++ {
				first := i
				for i < pageBlocks && page[i] > after {
					i++
				}
				if i > first && !yield((p*pageBlocks+uint64(first))*t.block, uint64(i-first)*t.block) {
					return
				}
			}
		}
	}
}
