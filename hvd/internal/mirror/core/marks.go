package core

import (
	"iter"
	"math/bits"
	"slices"
)

// Geometry says how finely changes are tracked. Only tests use another one than Usual.
type Geometry struct {
	Sector int64 // bytes that a drive loses, and can rewrite, at a time
	Block  int64 // bytes for each bit of the map in memory
	Blocks int64 // of them for each chunk, which is a bit of the map on disk; at most 64
	Run    int64 // blocks that a resync compares at a time
	Page   int64 // bytes of the map on disk that are written at a time
}

// Usual has chunks of 4 MiB. It is part of the disk's format.
var Usual = Geometry{Sector: 4096, Block: 64 << 10, Blocks: 64, Run: 16, Page: 4096}

// Chunk is the size of a chunk in bytes.
func (g Geometry) Chunk() int64 { return g.Block * g.Blocks }

// MapSize is the size of the map on disk for so many bytes of data.
func (g Geometry) MapSize(size int64) int64 {
	return divideUp(divideUp(size, g.Chunk()), 8*g.Page) * g.Page
}

func divideUp(a, b int64) int64 { return (a + b - 1) / b }

// Masks yields each chunk that a range touches, with a bit for each of its blocks there.
func (g Geometry) Masks(off, n int64) iter.Seq2[int64, uint64] {
	return func(yield func(int64, uint64) bool) {
		for b, end := off/g.Block, divideUp(off+n, g.Block); n > 0 && b < end; {
			first := b % g.Blocks
			count := min(end-b, g.Blocks-first)
			if !yield(b/g.Blocks, ^uint64(0)>>(64-count)<<first) {
				return
			}
			b += count
		}
	}
}

// marks says where the two disks may differ.
type marks struct {
	Geometry
	size   int64
	want   []byte   // the map on disk, as it is to be
	safe   []byte   // those of its bits that are durable, and that no write under way removes
	fine   []uint64 // for each marked chunk, the blocks that may differ
	count  int64    // of marked chunks
	stale  []int64  // pages whose content in want hasn't been sent to the disk, in order
	saving []int64  // pages that are being written

	// touched has the blocks whose writes the running flush of both disks may not cover.
	touched map[int64]uint64
}

// newMarks takes over the stored map. Which blocks of a marked chunk differ isn't known.
func newMarks(g Geometry, size int64, stored []byte) marks {
	m := marks{Geometry: g}
	m.grow(size)
	m.merge(stored)
	m.safe, m.stale = slices.Clone(m.want), nil
	return m
}

// grow makes room for data of that size. The new part is unmarked.
func (m *marks) grow(size int64) {
	m.size = size
	more := make([]byte, m.MapSize(size)-int64(len(m.want)))
	m.want, m.safe = append(m.want, more...), append(m.safe, more...)
	m.fine = append(m.fine, make([]uint64, divideUp(size, m.Chunk())-int64(len(m.fine)))...)
}

// chunks yields the chunks whose bits are set in a map.
func (m *marks) chunks(bitmap []byte) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for i, b := range bitmap {
			for ; b != 0; b &= b - 1 {
				c := int64(8*i + bits.TrailingZeros8(b))
				if c >= int64(len(m.fine)) || !yield(c) {
					return
				}
			}
		}
	}
}

// merge marks the chunks of another map whole.
func (m *marks) merge(bitmap []byte) {
	for c := range m.chunks(bitmap) {
		off := c * m.Chunk()
		m.add(off, min(m.Chunk(), m.size-off))
	}
}

func (m *marks) add(off, n int64) {
	for c, blocks := range m.Masks(off, n) {
		m.fine[c] |= blocks
		m.touch(c, blocks)
		if m.want[c/8]&(1<<(c%8)) == 0 {
			m.flip(c)
			m.count++
		}
	}
}

// touch keeps the running flush of both disks from clearing these blocks' marks.
func (m *marks) touch(c int64, blocks uint64) {
	if m.touched != nil {
		m.touched[c] |= blocks
	}
}

func (m *marks) flip(c int64) {
	m.want[c/8] ^= 1 << (c % 8)
	m.safe[c/8] &^= 1 << (c % 8)
	m.outdate(c / 8 / m.Page)
}

func (m *marks) outdate(page int64) {
	if i, found := slices.BinarySearch(m.stale, page); !found {
		m.stale = slices.Insert(m.stale, i, page)
	}
}

// durable reports whether a range may be written.
func (m *marks) durable(off, n int64) bool {
	for c := range m.Masks(off, n) {
		if m.safe[c/8]&(1<<(c%8)) == 0 {
			return false
		}
	}
	return true
}

// holds reports whether the chunks of another map are durably marked.
func (m *marks) holds(bitmap []byte) bool {
	for c := range m.chunks(bitmap) {
		if !m.durable(c*m.Chunk(), 1) {
			return false
		}
	}
	return true
}

// sweep follows a flush of both disks. A chunk that was written since the sweep before keeps its
// mark unless all is set, which saves the next write there from waiting for the map. Todo is nil,
// or has the blocks that a resync has yet to compare.
func (m *marks) sweep(all bool, todo []uint64) {
	for c := range m.chunks(m.want) {
		rested := m.fine[c] == 0
		m.fine[c] = m.touched[c]
		if todo != nil {
			m.fine[c] |= todo[c]
		}
		if m.fine[c] == 0 && (all || rested) {
			m.flip(c)
			m.count--
		}
	}
}

// jobs returns writes for the stale pages. A page has one write at a time, so none overtakes.
func (m *marks) jobs() (jobs []*Job) {
	m.stale = slices.DeleteFunc(m.stale, func(page int64) bool {
		if slices.Contains(m.saving, page) {
			return false
		}
		m.saving = append(m.saving, page)
		data := slices.Clone(m.want[page*m.Page:][:m.Page])
		jobs = append(jobs, &Job{Kind: Write, Durable: true, Off: MapOffset + page*m.Page, Len: m.Page, Data: data})
		return true
	})
	return jobs
}

// saved takes the result of such a write.
func (m *marks) saved(j *Job, ok bool) {
	at := j.Off - MapOffset
	m.saving = slices.DeleteFunc(m.saving, func(page int64) bool { return page == at/m.Page })
	if !ok {
		m.outdate(at / m.Page)
		return
	}
	for i, b := range j.Data {
		m.safe[at+int64(i)] = b & m.want[at+int64(i)]
	}
}

// settled reports whether the disk has the map as it is to be.
func (m *marks) settled() bool { return len(m.stale)+len(m.saving) == 0 }
