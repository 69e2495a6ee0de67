package core

// These are the search's steps for disks that decay or are enlarged. The specification gains:
//
//	vouches   a disk from which a node would mend a chunk has its last flushed value, or a later one
//	spares    both copies of a disputed chunk stay until it is written, and then both get the write
//	grows     paired disks have the same size

// decayed is the value that one disk has in a disputed chunk.
const decayed = 7

// prepare sets up the first world's disks, before the nodes start.
func (s *search) prepare() {
	s.automaton.remembers, s.automaton.disputes = s.mends || s.bounds.disputes, s.bounds.disputes
	if s.grows {
		s.h[0].small, s.h[1].small = true, true
	}
	if s.bounds.disputes {
		s.h[1].cache[0], s.h[1].medium[0], s.lossy = decayed, decayed, true
	}
}

func (s *search) diskSteps(step stepper) {
	for i := range u8(2) {
		v := s.node(i).view
		step(s.bounds.disputes && s.h[i].marks == 0, i, "crashes after a write beside the chunk", func() {
			s.h[i].marks = 1
			s.crash(i)
		})
		step(s.grows && v.Role == Leading && v.Size < int64(s.chunks), i, "grows", func() { s.give(i, input{kind: inGrow}) })
	}
}

// noteFlush follows a flush that was answered. It promises nothing for writes before a restart.
func (s *search) noteFlush(x command) {
	for c, v := range x.covers {
		if s.automaton.remembers && v != s.inherited[c] {
			s.flushed[c] = max(s.flushed[c], v)
		}
	}
}

func (s *search) verifyDisks() {
	a, b := &s.h[0], &s.h[1]
	s.check(!s.idlePair() || a.small == b.small, "grows")
	if s.bounds.disputes {
		s.check(s.world.writes > 0 || a.cache[0] == 0 && b.cache[0] == decayed, "spares")
		s.check(!s.idlePair() || s.flushed[0] == 0 || a.cache[0] == b.cache[0], "spares")
	}
	for i := range u8(2) {
		n := s.node(i)
		for _, d := range []disk{s.h[1-i].disk, s.shelf} {
			for c := range s.chunks {
				stored := d.stored(int64(s.chunks))
				usable := s.mends && n.view.Serving && n.view.State == Sole && n.fallback.vouches(&stored, Extent{int64(c), 1}, n.view.Shared)
				s.check(!usable || d.medium[c] >= s.flushed[c], "vouches")
			}
		}
	}
}
