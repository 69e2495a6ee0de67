package core

import (
	"slices"
	"testing"
)

// These are the simulator's updates and rollbacks, and what owners do on a bad day. An image may be
// of any age, and the host may have forgotten its disk. Who has evidence that the image is old is
// judged from the events, and not from the nodes' records.

// badDay is the state of a history in which one disk or the witness may be put back.
type badDay struct {
	enabled  bool
	mixed    bool // a host has run release 0.3.0
	image    *image
	snapshot *Witness
	putBack  *simHost
	waits    bool  // that host meets its partner before it acts, after each start
	watcher  *Node // the partner, if only its memory has evidence
	lossy    bool  // acknowledged data may be lost, and two disks may be Sole
	blind    bool  // nobody has evidence, so the disks may differ
	repaired bool  // an owner has changed something
}

type image struct {
	simDisk
	of                 *simHost
	header             Header // the node's at that moment
	witness            *Node  // the partner then
	proof              *op    // a tick or clean that has begun since
	prover             *simHost
	ticked, remembered bool // the disk has gone on, and its host has noted that
	cleaned, wasSole   bool
}

// release030 changes a job to what release 0.3.0 does: it writes no record and no trailer.
func release030(j *Job) *Job {
	old := *j
	switch {
	case j.record != nil:
		old.Kind, old.Off, old.Len = Zero, StoreOffset, 0
	case j.Durable && j.Off < MapOffset:
		old.Data = slices.Clone(j.Data)
		clear(old.Data[len(magic)+headerSize+4:])
	}
	return &old
}

// withoutProof is a message as release 0.3.0 sends and understands it.
func withoutProof(m Message) Message {
	switch m.Kind {
	case tick, DurableWrite:
		panic("release 0.3.0 gets a message that it doesn't know")
	case state:
		m.Data, m.Tag = m.side().marks, 0
	}
	return m
}

func (h *simHost) holdsBack() bool { return h.putBack == h && h.waits && !h.met }

// prove watches the tick or clean that has just been started, if it is the only one.
func (h *simHost) prove(start func()) {
	idle := !h.node.Cleaning()
	start()
	if i := slices.IndexFunc(h.node.ops, (*op).counts); idle && i >= 0 && h.image != nil && h.image.proof == nil {
		h.image.proof, h.image.prover = h.node.ops[i], h
	}
}

// observe follows each step.
func (s *simulation) observe() {
	for _, h := range s.hosts {
		v := h.node.View()
		switch {
		case v.Stale && s.putBack != h:
			panic("a disk that was never put back is stale")
		case v.Role == inviting && !h.node.link.covered && !s.repaired && h.node.link.partner == v.Partner &&
			!(s.mixed && h.node.link.term < v.Term):
			panic("a resync compares everything without need")
		case h.beaten && v.Serving:
			panic("the loser of a conflict serves")
		}
		h.beaten = h.beaten || v.Conflict && !v.Saving && h.other.node.h.Disk == v.Partner
		h.met = h.met || h.state != nil && !v.Saving
		if h.starting && !h.holdsBack() {
			if h.starting = false; v.Serving {
				h.restart()
			}
		}
	}
	if s.image != nil {
		s.image.observe()
	}
	if s.watcher != nil {
		partner := s.putBack.other.node
		s.blind = s.blind || partner != s.watcher
		s.lossy = s.lossy || s.blind || partner.h.State == Behind || partner.faulty
		if partner.link.role.Mirrored() && s.putBack.node.link.role.Mirrored() && s.putBack.up && s.putBack.other.up {
			s.watcher = nil
		}
	}
}

func (m *image) observe() {
	n := m.of.node
	m.wasSole = m.wasSole || n.h.State == Sole || n.next != nil && n.next.State == Sole
	m.ticked = m.ticked || n.next == nil && n.h != m.header
	if o := m.proof; o != nil && !slices.Contains(m.prover.node.ops, o) {
		l, done := m.prover.node.link, o.phase == finishing && o.local == 0
		joint := l.role == Leading || l.role == Resyncing && l.covered
		m.ticked = m.ticked || done && m.prover == m.of
		m.cleaned, m.proof = m.cleaned || done && joint && o.Kind == clean, nil
	}
}

func (h *simHost) takeImage() {
	d := h.disk
	h.image = &image{of: h, header: h.node.h, witness: h.other.node, simDisk: simDisk{
		headers: d.headers, record: slices.Clone(d.record), marks: slices.Clone(d.marks),
		cache: slices.Clone(d.medium), medium: slices.Clone(d.medium), bad: slices.Clone(d.bad), wasBad: d.wasBad,
	}}
	if next := h.node.next; next != nil { // the image may have either
		h.image.header = *next
		h.image.wasSole = h.node.h.State == Sole
	}
}

func (h *simHost) putImageBack() {
	m := h.image
	h.image, h.putBack, h.repaired, h.waits = nil, h, true, h.IntN(4) > 0
	forgets := h.IntN(2) == 0
	if forgets {
		h.memory = 0
	}
	switch {
	case m.remembered && !forgets:
		h.counts["put-backs that the host knows of"]++
	case m.cleaned:
		h.counts["put-backs that the other disk knows of"]++
		h.lossy = h.lossy || !h.waits
	case m.witness == h.other.node:
		h.counts["put-backs that the running partner knows of"]++
		h.watcher, h.lossy = m.witness, h.lossy || !h.waits || m.wasSole
	default:
		h.lossy, h.blind = true, true
	}
	h.jobs, h.claims, h.other.inbox, h.disk, h.beaten = nil, nil, nil, &m.simDisk, false
	h.crash(false)
}

func (h *simHost) force() {
	if h.node.Force(true) == nil {
		h.lossy, h.repaired, h.beaten, h.image, h.met = true, true, false, nil, true
	}
}

func (h *simHost) pollWitness() {
	if c := h.node.Holds(); !h.old && h.witness.Lacks(c) {
		h.witness, _ = h.witness.Vote(c)
	}
}

func (h *simHost) putWitnessBack() {
	h.witness, h.snapshot, h.image = *h.snapshot, nil, nil
	polled := h.IntN(2) == 0
	for _, h := range h.hosts {
		h.lossy = h.lossy || !polled || h.old || len(h.grants) > 0 || h.node.View().Saving || h.putBack != nil
		if polled {
			h.pollWitness()
		}
	}
	h.repaired = true
}

var repairActions = []action{
	{"ticks", 1, false, func(h *simHost, v View) bool { return v.Serving && !h.old }, func(h *simHost) {
		h.prove(func() { h.node.Tick(0) })
	}},
	{"remembers its disk", 0.5, false, func(h *simHost, v View) bool { return !v.Saving && !v.Stale && !h.old }, func(h *simHost) {
		if h.memory = h.node.View().Gen; h.image != nil && h.image.of == h {
			h.image.remembered = h.image.ticked
		}
	}},
	{"polls the witness", 0.2, false, func(_ *simHost, v View) bool { return v.State == Sole }, (*simHost).pollWitness},
	{"is updated or rolled back", 0.01, true, func(h *simHost, _ View) bool { return h.old || !h.enabled }, func(h *simHost) {
		h.old, h.mixed = !h.old, true
		h.crash(false)
	}},
	{"is imaged", 0.3, false, func(h *simHost, _ View) bool { return h.enabled && !h.repaired && h.image == nil }, (*simHost).takeImage},
	{"is put back", 0.03, true, func(h *simHost, _ View) bool { return h.image != nil && h.image.of == h }, (*simHost).putImageBack},
	{"is forced", 0.003, true, func(h *simHost, v View) bool { return h.enabled && !h.up && !v.Serving }, (*simHost).force},
	{"(a snapshot of the witness)", 0.1, false, func(h *simHost, _ View) bool { return h.enabled && h.snapshot == nil }, func(h *simHost) {
		h.snapshot = new(h.witness)
	}},
	{"(the witness is put back)", 0.003, true, func(h *simHost, _ View) bool { return h.snapshot != nil }, (*simHost).putWitnessBack},
}

// mend does what the status asks of an owner, until one disk serves and the other can follow it.
func (s *simulation) mend() {
	for range 8 {
		s.rest()
		a, b := s.hosts[0], s.hosts[1]
		if b.leads() || !a.leads() && (a.node.h.Partial || !b.node.h.Partial && b.node.h.Term > a.node.h.Term) {
			a, b = b, a
		}
		switch {
		case a.node.link.role == Leading:
			return
		case a.leads() && b.leads():
			panic("both hosts serve")
		case a.leads() && !b.node.h.Conflict:
			panic("the other disk neither follows nor reports a conflict")
		case a.leads():
			b.replaceDisk()
		case a.claim() || b.claim():
		case !a.node.h.Partial && !b.node.h.Partial && !a.node.h.Stale && !b.node.h.Stale && !a.node.h.Conflict && !b.node.h.Conflict:
			panic("nobody serves, and no disk reports why")
		case b.node.h.Term > a.node.h.Term: // it is partial, and would win
			a.force()
			b.replaceDisk()
		default:
			a.force()
		}
	}
	panic("the owner can't mend the pair")
}

func (h *simHost) leads() bool {
	return h.node.serving && (h.node.h.State == Sole || h.node.link.role == Leading)
}

// claim gets the vote at once, if the disk needs it and the witness grants it.
func (h *simHost) claim() (granted bool) {
	c, needed := h.node.Claim()
	if needed {
		h.witness, granted = h.witness.Vote(c)
	}
	if granted {
		h.node.Granted(c)
	}
	return granted
}

// TestYoungestImage takes the leader's image when its record is on the medium, and the node hasn't
// heard so yet. A write that follows is sent before the tick, and the image has no mark for it.
func TestYoungestImage(t *testing.T) {
	s := newSimulation(1, func(string, ...any) {}, map[string]int{})
	h := s.heal()
	h.node.Tick(0)
	record := h.jobs[0]
	h.jobs = nil
	h.disk.execute(h.Geometry, record, nil)
	h.takeImage()
	h.request(Write, 0, 1)
	s.rest()
	h.jobs = append(h.jobs, record)
	s.rest()
	h.disk, h.memory = &h.image.simDisk, 0
	h.crash(false)
	s.heal() // it compares the disks
}
