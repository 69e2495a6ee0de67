package mem

import (
	"math/bits"
	"slices"
)

// Mark adds page n, which must be below Pages, to the dirty pages.
func (m *Memory) Mark(n int) {
	w := &m.dirty[n/64]
	if *w == 0 {
		m.touched = append(m.touched, int32(n/64))
	}
	m.marked += ^*w >> (n % 64) & 1
	*w |= 1 << (n % 64)
}

// Marked is the number of dirty pages.
func (m *Memory) Marked() uint64 { return m.marked }

// TakeDirty merges the dirty pages into set, one bit a page of the mapping, and forgets them. set
// holds at least (Pages()+63)/64 words.
func (m *Memory) TakeDirty(set []uint64) {
	for _, i := range m.touched {
		set[i] |= m.dirty[i]
	}
	m.ForgetDirty()
}

// TakePages appends the dirty pages in rising order, and forgets them. Its time depends on their
// number, not on the size of the memory.
func (m *Memory) TakePages(pages []int) []int {
	slices.Sort(m.touched)
	for _, i := range m.touched {
		for w := m.dirty[i]; w != 0; w &= w - 1 {
			pages = append(pages, int(i)*64+bits.TrailingZeros64(w))
		}
	}
	m.ForgetDirty()
	return pages
}

// ForgetDirty makes all pages clean.
func (m *Memory) ForgetDirty() {
	for _, i := range m.touched {
		m.dirty[i] = 0
	}
	m.touched, m.marked = m.touched[:0], 0
}

// PageSet lists the pages in a bitmap in rising order.
func PageSet(set []uint64) []int {
	n := 0
	for _, w := range set {
		n += bits.OnesCount64(w)
	}
	pages := make([]int, 0, n)
	for i, w := range set {
		for ; w != 0; w &= w - 1 {
			pages = append(pages, i*64+bits.TrailingZeros64(w))
		}
	}
	return pages
}
