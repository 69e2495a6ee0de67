package core

import "slices"

const (
	// maxUnflushed bounds fallback.unflushed, for initiators that never flush.
	maxUnflushed = 1 << 16
	// maxWords bounds a sectorSet to about 20 MB.
	maxWords = 1 << 19
)

// Extent is a range of the mirrored data.
type Extent struct{ Off, Len int64 }

// Overlaps reports whether both ranges have a byte in common.
func (e Extent) Overlaps(other Extent) bool {
	return e.Off < other.Off+other.Len && other.Off < e.Off+e.Len
}

// Union returns the smallest range that includes both. An empty one adds nothing.
func (e Extent) Union(other Extent) Extent {
	switch {
	case e.Len == 0:
		return other
	case other.Len == 0:
		return e
	}
	off := min(e.Off, other.Off)
	return Extent{off, max(e.Off+e.Len, other.Off+other.Len) - off}
}

// sectorSet is a sparse set of ranges. When it is full it becomes coarser, so it only ever errs by
// containing too much.
type sectorSet struct {
	grain int64 // bytes for each bit
	words map[int64]uint64
}

func (s *sectorSet) geometry() Geometry { return Geometry{Block: s.grain, Blocks: 64} }

func (s *sectorSet) add(e Extent) {
	if s.words == nil {
		s.words = map[int64]uint64{}
	}
	for i, bits := range s.geometry().Masks(e.Off, e.Len) {
		s.words[i] |= bits
		if len(s.words) > maxWords {
			s.coarsen()
			s.add(e)
			return
		}
	}
}

func (s *sectorSet) coarsen() {
	words := make(map[int64]uint64, len(s.words)/2)
	for i, fine := range s.words {
		var coarse uint64
		for bit := range 32 {
			coarse |= min(fine>>(2*bit)&3, 1) << bit
		}
		words[i/2] |= coarse << (32 * (i % 2))
	}
	s.grain, s.words = 2*s.grain, words
}

func (s *sectorSet) overlaps(e Extent) bool {
	for i, bits := range s.geometry().Masks(e.Off, e.Len) {
		if s.words[i]&bits != 0 {
			return true
		}
	}
	return false
}

// fallback is rule R12: it knows where the disk that this one was last Paired with is still right.
// The marks can't show that, since they also cover what may merely differ, and in whole chunks.
type fallback struct {
	// parted is this disk when it left that pairing as Sole. It is nil if the node didn't see that.
	parted    *side
	ahead     sectorSet // written without the partner
	unflushed []Extent  // written with the partner, which hasn't flushed them, the oldest first
	dropped   int       // from the front of unflushed, so far
}

func newFallback(g Geometry) fallback { return fallback{ahead: sectorSet{grain: g.Sector}} }

// wrote notes a write that is over.
func (f *fallback) wrote(e Extent, paired bool) {
	if !paired {
		f.ahead.add(e)
		return
	}
	f.unflushed = append(f.unflushed, e)
	if len(f.unflushed) > maxUnflushed {
		f.ahead.add(f.unflushed[0])
		f.flushed(f.dropped + 1)
	}
}

// position counts the writes that a flush of the partner covers if it begins now.
func (f *fallback) position() int { return f.dropped + len(f.unflushed) }

func (f *fallback) flushed(position int) {
	if position > f.dropped {
		f.unflushed, f.dropped = f.unflushed[position-f.dropped:], position
	}
}

// follows reports whether this knows what the disk lacks.
func (f *fallback) follows(disk ID) bool { return f.parted != nil && f.parted.Partner == disk }

// lacks reports whether the partner may lack a write of the range.
func (f *fallback) lacks(e Extent) bool {
	return f.ahead.overlaps(e) || slices.ContainsFunc(f.unflushed, e.Overlaps)
}

// covers reports whether neither disk has gone back since they parted. Shared is this one's present
// Record.Shared, since a resync advances what the other one has seen of it.
func (f *fallback) covers(other *side, shared uint64) bool {
	own := *f.parted
	own.Shared = shared
	return own.covers(other)
}

// vouches reports whether a disk has each flushed write of the range, whatever it is used for now.
func (f *fallback) vouches(d *Stored, e Extent, shared uint64) bool {
	if !f.follows(d.Disk) || f.lacks(e) || d.State == Sole || d.Stale || d.Term != f.parted.Term {
		return false
	}
	return f.covers(&side{Header: d.Header, proof: proof{Record: d.Record, Counts: true}}, shared)
}

// Dispute sets the ranges in which a scrub has found that the disks differ: rule R14.
func (n *Node) Dispute(list []Extent) { n.disputes = list }

func (n *Node) disputed(e Extent) bool { return slices.ContainsFunc(n.disputes, e.Overlaps) }
