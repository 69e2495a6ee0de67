package core

// These are the search's steps for what owners do on a bad day: they put back an earlier image of a
// disk or of the witness, or force a start. The specification gains:
//
//	calm      without a put-back no disk is stale, and no resync compares everything
//	outlasts  a disk that has lost a conflict never serves again
//
// "equal" holds after each put-back that anybody has evidence of, and "durable" unless the image
// has served before that evidence could reach it. "single" holds when the witness is put back
// while a Sole host polls it.

// evidence is who knows that an image is old.
type evidence u8

const (
	noImages  evidence = iota
	byHost             // its host remembers a later generation
	byDisk             // the partner's disk has been cleaned or paired since
	byPartner          // the partner has been running since, however young the image is
)

// repairs is what the world remembers for these steps. Hosts count from 1 here, so that 0 is none.
type repairs struct {
	image                    disk
	imaged                   u8 // whose image it is
	cleaner                  u8 // has begun a clean since the image
	proven                   bool
	putBack                  u8 // whose disk was put back
	unmet                    bool
	waits                    bool // that host meets its partner before it acts, after each start
	spares                   bool // the partner doesn't crash any more
	lossy                    bool // acknowledged data may be lost
	restores, forces, beaten u8
	streams                  u8 // since the start or the put-back
}

// watch follows each input of a host.
func (s *search) watch(i u8, in input) {
	n := s.node(i)
	if s.cleaner == i+1 && !n.cleaning {
		s.cleaner, s.proven = 0, s.proven || n.view.Role == Leading || n.view.Role == Resyncing
	}
	if in.kind == inBoot && s.imaged == 2-i && s.images == byPartner {
		s.image, s.imaged = disk{}, 0 // another one may be taken
	}
	if s.putBack == i+1 && s.waits {
		heard := in.kind == inReceive && s.unmet
		s.unmet = in.kind == inBoot || s.unmet && !heard
		if heard && n.view.Serving {
			s.serve(i)
		}
	}
	if s.world.forces > 0 && in.kind == inReceive && s.h[i].state == Sole && !n.view.Serving && n.view.Saving {
		s.beaten = i + 1
	}
	s.check(!n.view.Stale || !n.claim, "survives") // the vote would be lost to the current disk
	s.check(s.putBack != 0 || !n.view.Stale && (!n.uncovered || s.world.swaps+s.world.forces > 0), "calm")
}

// holdsBack reports whether a host still waits for its partner, as a new process does.
func (s *search) holdsBack(i u8) bool { return s.putBack == i+1 && s.unmet }

func (s *search) repairSteps(step stepper) {
	deciding := false
	for i := range u8(2) {
		h, n, other := &s.h[i], s.node(i), &s.h[1-i]
		deciding = deciding || h.claim.granted || n.view.Saving
		// To save states, the image lacks the write, and comes back after it.
		step(s.images != noImages && s.imaged+s.putBack == 0 && h.medium[0] == 0 && (s.images != byPartner || n.view.Role != Detached), i, "is imaged", func() {
			s.image, s.imaged = h.disk, i+1
			s.image.cache = s.image.medium
			if s.images == byPartner {
				s.proven = true
			}
		})
		paired := s.images == byDisk && !s.image.partial && s.image.term < other.term
		ready := s.imaged == i+1 && s.world.writes > 0 && (s.proven || paired)
		step(ready, i, "is put back", func() { s.putImageBack(i, true) })
		step(ready && s.images != byHost, i, "is put back, and doesn't wait", func() { s.putImageBack(i, false) })
		step(s.generations > 0 && s.images != byDisk && n.view.Serving && s.mayCount(i, 1), i, "ticks", func() { s.give(i, input{kind: inTick}) })
		step(s.world.forces < s.bounds.forces && !h.up && !other.up && !n.view.Serving, i, "is forced", func() {
			s.world.forces++
			s.lossy = true
			s.give(i, input{kind: inForce})
		})
	}
	step(s.world.restores < s.bounds.restores && !deciding, 0, "(the witness is put back, and polled)", func() {
		s.world.restores++
		s.term, s.owner = 0, 0
		for i := range u8(2) {
			if c := s.node(i).holds; s.stored().Lacks(c) {
				s.vote(claim{disk: c.Disk[0], term: u8(c.Term), voter: c.Voter[0]})
			}
		}
	})
}

// mayCount reports whether the bounds leave room for so many generations.
func (s *search) mayCount(i, rounds u8) bool {
	return !s.node(i).cleaning && s.putBack == 0 && (s.generations == 0 || max(s.h[0].shared, s.h[1].shared)+rounds <= s.generations)
}

func (s *search) putImageBack(i u8, waits bool) {
	h := &s.h[i]
	// An image that only the running partner knows of does go back unnoticed if the disk has been
	// Sole since, or is about to be. So does one that gets the vote before the hosts meet.
	alone := h.state == Sole || s.node(1-i).view.State == Behind || s.owner == h.disk.disk && s.term >= s.image.term
	h.disk, s.h[1-i].inbox = s.image, [8]uint16{} // the host has been off for a while
	s.repairs = repairs{
		putBack: i + 1, waits: waits && s.images != byHost, spares: s.images == byPartner,
		lossy: !waits || s.images == byPartner && alone, restores: s.world.restores,
	}
	if s.images != byHost {
		s.crash(i)
		return
	}
	*h = host{disk: h.disk}
	s.give(i, input{kind: inBoot, header: h.header, value: 1})
}
