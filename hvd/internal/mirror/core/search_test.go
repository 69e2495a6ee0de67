package core

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

// This is an exhaustive, breadth-first search of two real nodes. Each has a disk with a volatile
// cache. They share an ordered stream, whose loss each end notices separately, and a witness whose
// requests and answers are delayed or lost. Crashes, power losses and lost streams are unlimited.
// There is no clock: a host that takes no steps is frozen or off, and any suspicion may be false.
//
// The specification is one target with a write cache that may restart:
//
//	durable   a host starts to serve with the last flushed value of each chunk, or a later one,
//	          and never with a value that an earlier restart has lost
//	deposed   no command is answered that arrived after the other host started to serve, nor a
//	          flush of data that the other host lacked
//	single    at most one disk is Sole
//	equal     disks that are paired and idle hold the same
//	heals     the two original disks pair again from any state, without the witness
//	survives  either disk of a pair serves alone with the witness, unless the other has asked first
//
// Reads and writes of data end at once here, except durable ones. The simulator has them overtake
// each other, tear and fail. States are compared by 64-bit hashes.

type bounds struct {
	chunks, writes, depth, terms, swaps, wipes u8
	generations, restores, forces              u8 // see search_repairs_test.go
	streams                                    u8 // new ones before and after a put-back; 0 is unlimited
	images                                     evidence

	ownVote    bool // terms may have a disk as their voter
	lateVotes  bool // otherwise a vote is over, or lost, before anything else happens
	slowHeader bool // otherwise the header is written at once
	slowMap    bool // the same for the dirty map
	stops      bool // planned stops
	faults     bool // disks are taken out of service
	steady     bool // no host crashes

	mends, disputes, grows bool // see search_disks_test.go
	durables               bool // see search_durable_test.go
}

// searches are the sets of bounds. Those of mutations_test.go refer to them.
var searches = map[string]bounds{
	"votes":   {chunks: 1, terms: 3, wipes: 1, ownVote: true, lateVotes: true, stops: true},
	"saves":   {chunks: 1, terms: 2, lateVotes: true, slowHeader: true, stops: true, faults: true},
	"swaps":   {chunks: 1, terms: 3, swaps: 2},
	"flush":   {chunks: 1, writes: 1, depth: 1, terms: 2, lateVotes: true},
	"slow":    {chunks: 1, writes: 1, depth: 1, terms: 2, slowHeader: true, slowMap: true},
	"queue":   {chunks: 1, writes: 2, depth: 2, terms: 2},
	"shelf":   {chunks: 1, writes: 1, depth: 1, terms: 3, swaps: 1},
	"chunks":  {chunks: 2, writes: 2, depth: 1, terms: 2},
	"stops":   {chunks: 1, writes: 1, depth: 1, terms: 2, stops: true},
	"host":    {chunks: 1, writes: 1, depth: 1, terms: 2, streams: 1, images: byHost},
	"disk":    {chunks: 1, writes: 1, depth: 1, terms: 2, generations: 2, streams: 1, images: byDisk},
	"partner": {chunks: 1, writes: 1, depth: 1, terms: 2, generations: 1, streams: 1, images: byPartner},
	"counts":  {chunks: 1, terms: 2, generations: 4, slowHeader: true},
	"owner":   {chunks: 1, terms: 3, lateVotes: true, restores: 1, forces: 1},
	"resume":  {chunks: 2, writes: 1, depth: 1, terms: 2, swaps: 1},
	"mends":   {chunks: 1, writes: 1, depth: 1, terms: 2, swaps: 1, mends: true},
	"dispute": {chunks: 1, writes: 1, depth: 1, terms: 2, disputes: true},
	"growth":  {chunks: 2, writes: 1, depth: 1, terms: 2, grows: true},
	"durable": {chunks: 1, writes: 1, depth: 1, terms: 2, lateVotes: true, stops: true, faults: true, streams: 1, durables: true},
	"early":   {chunks: 1, writes: 2, depth: 2, terms: 1, streams: 1, durables: true, steady: true},
	"vouched": {chunks: 1, writes: 1, depth: 1, terms: 2, streams: 1, mends: true, durables: true},
	"quick":   {chunks: 1, writes: 1, depth: 1, terms: 2},
	"relayed": {chunks: 1, writes: 1, depth: 1, terms: 1, streams: 1, durables: true},
}

// Disks have the IDs 1 to 3, and witnesses those from firstWitness on.
const firstWitness = 10

type disk struct {
	header
	cache, medium [2]u8
}

type command struct {
	kind         Kind
	chunk, value u8
	covers       [2]u8 // a flush: the values that were acknowledged when it arrived
	stale        bool  // it must not be answered
	relayed      bool  // it came from the other host,
	orphaned     bool  // on a stream that has ended
	after        u8    // see Request.After
}

type claim struct {
	disk, term, voter u8
	granted           bool
}

type host struct {
	disk
	node    uint32
	up      bool
	inbox   [8]uint16
	pending [2]command
	acked   [2]u8
	claim   claim // in the network; it outlives a crash
	holding
}

type world struct {
	h                    [2]host
	shelf                disk // blank at first
	witness, term, owner u8
	writes, swaps, wipes u8
	server               u8    // the host that started to serve last
	allowed              [2]u8 // the values that a restart may show, as bits
	inherited            [2]u8 // the values at the last restart
	flushed              [2]u8 // the last value that a flush has covered
	repairs
}

type search struct {
	bounds
	*automaton
	world
	chunks  u8
	failure string
}

func (s *search) check(ok bool, what string) {
	if !ok && s.failure == "" {
		s.failure = what
	}
}

func (s *search) node(i u8) *nodeState { return s.states[s.h[i].node] }

// give hands a node an input, and finishes the jobs that take no time.
func (s *search) give(i u8, in input) {
	s.apply(i, in)
	for {
		k := slices.IndexFunc(s.node(i).jobs, func(j pendingJob) bool {
			return !j.durable && (!j.meta || j.isMap && !s.slowMap || !j.isMap && !s.slowHeader)
		})
		if k < 0 {
			return
		}
		s.apply(i, s.execute(i, k))
	}
}

// execute has the disk do a job.
func (s *search) execute(i u8, k int) input {
	h, j, done := &s.h[i], s.node(i).jobs[k], input{kind: inDone, index: u8(k)}
	switch {
	case j.isMap:
		h.marks = j.value
	case j.isRecord:
		h.record = j.header.record
		s.proven = s.proven || s.images == byHost && s.imaged == i+1
	case j.meta:
		j.header.marks, j.header.record = h.marks, h.record
		h.header = j.header
	case j.durable:
		h.cache[j.chunk], h.medium[j.chunk] = j.value, j.value
	case j.kind == Write:
		h.cache[j.chunk] = j.value
	case j.kind == Flush:
		h.medium = h.cache
	default:
		done.value = h.cache[j.chunk]
	}
	return done
}

// finishSaves completes the slow jobs of one kind. Both copies of the header take one step.
func (s *search) finishSaves(i u8, isMap bool) {
	for {
		k := slices.IndexFunc(s.node(i).jobs, func(j pendingJob) bool { return j.meta && j.isMap == isMap })
		if k < 0 {
			return
		}
		before := s.node(i).view.Header
		if s.give(i, s.execute(i, k)); isMap || s.node(i).view.Header != before {
			return
		}
	}
}

func (s *search) apply(i u8, in input) {
	h, other := &s.h[i], &s.h[1-i]
	t := s.step(h.node, in)
	h.node = t.to
	s.watch(i, in)
	for _, o := range t.out {
		switch {
		case o.hangUp:
			h.hangUp()
		case o.released != 0:
			h.released = o.released
			s.release(i)
		case o.serve && o.ok && !s.holdsBack(i):
			s.serve(i)
		case o.answer:
			s.answer(i, o)
		case o.message != 0 && h.up && other.up:
			other.inbox[slices.Index(other.inbox[:], 0)] = o.message
		}
	}
	if !s.node(i).view.Serving {
		h.acked = [2]u8{}
	}
}

// serve is a restart of the target, as initiators see it. In a lossy world it may show any data.
func (s *search) serve(i u8) {
	h, other := &s.h[i], &s.h[1-i]
	s.check(s.beaten != i+1, "outlasts")
	s.server, h.acked = i, h.cache
	if s.automaton.remembers {
		s.inherited = h.cache
	}
	for c, v := range h.cache {
		s.check(s.lossy || s.allowed[c]>>v&1 == 1, "durable")
		s.allowed[c] = 1 << v
		for k, x := range other.pending {
			other.pending[k].stale = x.stale || x.covers[c] > v
			for _, held := range []*command{&h.held[k], &other.held[k]} {
				held.stale = held.stale || held.covers[c] > v
			}
		}
	}
}

func (s *search) request(i u8, kind Kind, chunk u8, relayed bool) {
	h := &s.h[i]
	x := command{kind: kind, stale: s.server != i, relayed: relayed}
	switch kind {
	case Write, DurableWrite:
		s.world.writes++
		if x.chunk, x.value = chunk, s.world.writes; !x.stale {
			s.allowed[chunk] |= 1 << x.value
		}
		if kind == DurableWrite {
			x.covers[chunk] = x.value
		}
	case Flush:
		x.covers = h.acked
	}
	slot := u8(slices.Index(h.pending[:], command{}))
	h.pending[slot] = x
	s.give(i, input{kind: inSubmit, request: kind, index: x.chunk, value: x.value, slot: slot, relayed: relayed})
}

func (s *search) answer(i u8, o output) {
	h := &s.h[i]
	x := h.pending[o.slot]
	if h.pending[o.slot] = (command{}); !o.ok {
		return
	}
	if x.after = o.after; x.relayed {
		s.relay(1-i, x)
		return
	}
	s.deliver(i, x)
}

// deliver gives an initiator the answer of host i.
func (s *search) deliver(i u8, x command) {
	s.check(s.lossy || !x.stale, "deposed")
	if x.kind == Write {
		s.h[i].acked[x.chunk] = x.value
	}
	s.noteFlush(x)
	for c, v := range x.covers {
		if s.server == i {
			s.allowed[c] &^= 1<<v - 1
		}
	}
}

func (s *search) crash(i u8) {
	h := &s.h[i]
	*h = host{disk: h.disk, claim: h.claim}
	s.give(i, input{kind: inBoot, header: h.header})
	s.finishSaves(i, false) // it writes the same header
}

func (s *search) connect() {
	s.h[0].up, s.h[1].up = true, true
	s.give(0, input{kind: inConnected})
	s.give(1, input{kind: inConnected})
}

func (s *search) receive(i u8) {
	h := &s.h[i]
	m := h.inbox[0]
	copy(h.inbox[:], h.inbox[1:])
	h.inbox[len(h.inbox)-1] = 0
	s.give(i, input{kind: inReceive, message: m})
}

func (s *search) stored() Witness {
	return Witness{ID: ID{s.witness}, Disk: ID{s.owner}, Term: uint64(s.term)}
}

func (s *search) vote(c claim) bool {
	if c.voter < firstWitness {
		return c.voter == c.disk
	}
	w, granted := s.stored().Vote(Claim{Disk: ID{c.disk}, Voter: ID{c.voter}, Term: uint64(c.term)})
	s.term, s.owner = u8(w.Term), w.Disk[0]
	return granted
}

// stepper takes a step on a copy of the world, if the step is enabled.
type stepper func(enabled bool, host u8, name string, do func())

// duties are the steps that a healthy host takes by itself, without the witness.
func (s *search) duties(i, terms u8, step stepper) {
	h, n := &s.h[i], s.node(i)
	step(h.inbox[0] != 0, i, "receives", func() { s.receive(i) })
	for k, j := range n.jobs {
		step(j.durable, i, "writes durably", func() { s.give(i, s.execute(i, k)) })
		step(j.isMap, i, "writes its map", func() { s.finishSaves(i, true) })
		step(j.meta && !j.isMap, i, "writes its header", func() { s.finishSaves(i, false) })
	}
	resyncing := n.view.Role == Resyncing
	step(resyncing && n.pass.Left > 0 && !n.summing, i, "compares a chunk", func() { s.give(i, input{kind: inCompare}) })
	ready := resyncing && n.pass.Left == 0 && u8(n.view.Term) < terms
	step(ready, i, "pairs", func() { s.give(i, input{kind: inPair, value: s.witness}) })
	for k := range s.h {
		step(ready && s.ownVote, i, "pairs without a witness", func() { s.give(i, input{kind: inPair, value: s.h[k].disk.disk}) })
	}
}

func (s *search) votes(step stepper) (urgent bool) {
	for i := range u8(2) {
		h := &s.h[i]
		step(h.claim.disk != 0 && !h.claim.granted, i, "(the vote)", func() {
			if h.claim.granted = s.vote(h.claim); !h.claim.granted {
				h.claim = claim{}
				s.give(i, input{kind: inRefused})
			}
		})
		step(h.claim.granted, i, "gets the grant", func() {
			c := h.claim
			h.claim = claim{}
			s.give(i, input{kind: inGranted, header: header{disk: c.disk, term: c.term, voter: c.voter}})
		})
		step(h.claim.disk != 0, i, "loses its claim", func() { h.claim = claim{} })
		urgent = urgent || h.claim.disk != 0 && !s.lateVotes
	}
	return urgent
}

func (s *search) steps(step stepper) {
	if s.votes(step) {
		return
	}
	step(!s.h[0].up && !s.h[1].up && (s.bounds.streams == 0 || s.world.streams < s.bounds.streams), 0, "connects", func() {
		s.world.streams += min(1, s.bounds.streams)
		s.connect()
	})
	step(s.world.wipes < s.bounds.wipes, 0, "(the witness is reinstalled)", func() {
		s.world.wipes++
		s.witness, s.term, s.owner = s.witness+1, 0, 0
	})
	s.repairSteps(step)
	s.diskSteps(step)
	for i := range u8(2) {
		h, n := &s.h[i], s.node(i)
		mortal := !s.steady && (!s.spares || s.putBack == i+1)
		give := func(in input) func() { return func() { s.give(i, in) } }
		s.duties(i, s.terms, step)
		open := n.view.Serving && !s.holdsBack(i) && slices.Contains(h.pending[:s.depth], command{})
		for c := range s.chunks {
			writable := open && s.world.writes < s.bounds.writes && int64(c) < n.view.Size
			step(writable, i, "gets a write", func() { s.request(i, Write, c, false) })
			s.durableSteps(i, c, writable, step)
			step(h.cache[c] != h.medium[c], i, "destages", func() { h.medium[c] = h.cache[c] })
		}
		step(open, i, "gets a flush", func() { s.request(i, Flush, 0, false) })
		// A read changes nothing, so only those of a deposed leader matter.
		step(open && s.server != i, i, "gets a read", func() { s.request(i, Read, 0, false) })
		step(n.view.Marked > 0 && s.mayCount(i, 2), i, "cleans", func() {
			if s.images == byDisk && s.imaged != 0 {
				s.cleaner = i + 1
			}
			s.give(i, input{kind: inClean})
		})

		step(n.claim && h.claim.disk == 0 && !s.holdsBack(i), i, "claims", func() {
			h.claim = claim{disk: n.view.Disk[0], term: u8(n.view.Term), voter: n.view.Voter[0]}
		})
		step(s.stops && !n.view.Leaving, i, "wants to stop", give(input{kind: inLeave, value: 1}))
		step(s.stops && n.view.Role == Leading, i, "wants a new term", give(input{kind: inNewTerm}))
		step(s.faults && !n.view.Faulty, i, "gives up its disk", give(input{kind: inFail}))

		step(h.up, i, "loses the stream", func() {
			h.hangUp()
			s.give(i, input{kind: inDisconnected})
		})
		step(mortal, i, "crashes", func() { s.crash(i) })
		step(mortal && h.cache != h.medium, i, "loses power", func() {
			h.cache = h.medium
			s.crash(i)
		})
		step(s.world.swaps < s.bounds.swaps, i, "gets the disk from the shelf", func() {
			h.cache = h.medium
			s.world.swaps++
			h.disk, s.shelf = s.shelf, h.disk
			s.crash(i)
		})
	}
}

func (s *search) idlePair() bool {
	a, b := s.node(0), s.node(1)
	writing := slices.ContainsFunc(a.jobs, pendingJob.isDurable) || slices.ContainsFunc(b.jobs, pendingJob.isDurable)
	return !writing && a.view.Role.Mirrored() && b.view.Role.Mirrored() && s.h[0].up && s.h[1].up && s.h[0].inbox[0]+s.h[1].inbox[0] == 0
}

// verify may change the world. Any state can lose its stream, so recovery is tried from those that
// have.
func (s *search) verify() {
	a, b := &s.h[0], &s.h[1]
	whole := s.putBack+s.world.forces == 0 // no owner has interfered
	s.check(!whole || a.state/Sole+b.state/Sole+s.shelf.state/Sole <= 1, "single")
	s.check(!s.idlePair() || a.cache == b.cache || s.bounds.disputes, "equal")
	s.verifyDisks()
	s.verifyHeld()
	if a.up || b.up {
		return
	}
	if whole && a.state == Paired && b.state == Paired && a.term == b.term && a.voter == s.witness {
		for i, before := 0, s.world; i < 2; i, s.world = i+1, before {
			if id := s.h[i].disk.disk; s.term < a.term || s.owner == id {
				s.check(s.vote(claim{disk: id, term: a.term, voter: a.voter}), "survives")
			}
		}
	}
	if s.world.swaps == 0 && !s.bounds.disputes { // a resync may wait for the owner
		s.heal()
		s.verifyDisks()
		s.check(!whole || s.idlePair(), "heals")
		s.check(!s.idlePair() || a.cache == b.cache, "equal")
	}
}

// heal lets both hosts work without further faults. A host that wanted to stop, or whose disk was
// out of service, starts again.
func (s *search) heal() {
	for i := range u8(2) {
		if v := s.node(i).view; v.Leaving || v.Faulty {
			s.crash(i)
		}
	}
	s.connect()
	for moved := true; moved; {
		moved = false
		for i := range u8(2) {
			s.duties(i, 255, func(enabled bool, _ u8, _ string, do func()) {
				if enabled && !moved {
					moved = true
					do()
				}
			})
		}
	}
}

// explore returns the number of states and, after a failure, a shortest counterexample.
func explore(b bounds) (states int, failure string, trace []string) {
	s := &search{bounds: b, automaton: newAutomaton(b.chunks, b.generations == 0), chunks: b.chunks}
	s.world = world{witness: firstWitness, allowed: [2]u8{1, 1}, shelf: disk{header: header{disk: 3, partial: true}}}
	for i := range u8(2) {
		s.h[i].header = header{disk: i + 1, state: Paired, partner: 2 - i, voter: firstWitness}
	}
	s.prepare()
	s.crash(0)
	s.crash(1)
	s.heal() // into term 1
	type origin struct {
		from       uint32
		host, name u8
	}
	seed := maphash.MakeSeed()
	seen := map[uint64]struct{}{maphash.Comparable(seed, s.world): {}}
	origins, names := []origin{{}}, []string{}
	for queue, at := []world{s.world}, uint32(0); len(queue) > 0 && s.failure == ""; queue, at = queue[1:], at+1 {
		s.world = queue[0]
		s.steps(func(enabled bool, i u8, name string, do func()) {
			if !enabled || s.failure != "" {
				return
			}
			do()
			key := maphash.Comparable(seed, s.world)
			if _, old := seen[key]; !old || s.failure != "" {
				if !slices.Contains(names, name) {
					names = append(names, name)
				}
				seen[key], queue = struct{}{}, append(queue, s.world)
				origins = append(origins, origin{at, i, u8(slices.Index(names, name))})
				s.verify()
			}
			s.world = queue[0]
		})
	}
	for n := uint32(len(origins) - 1); s.failure != "" && n != 0; n = origins[n].from {
		trace = slices.Insert(trace, 0, fmt.Sprintf("%c %s", 'a'+origins[n].host, names[origins[n].name]))
	}
	return len(seen), s.failure, trace
}

func runSearch(t *testing.T, name string) {
	states, failure, trace := explore(searches[name])
	if t.Logf("%d states", states); failure != "" {
		t.Errorf("violates %q: %s", failure, strings.Join(trace, "; "))
	}
}

func TestQuickSearch(t *testing.T) {
	tier.OneGoroutine(t)
	runSearch(t, "quick")
	runSearch(t, "relayed")
}

func TestSearch(t *testing.T) {
	tier.In(t, "nightly")
	for name := range searches {
		t.Run(name, func(t *testing.T) { runSearch(t, name) })
	}
}
