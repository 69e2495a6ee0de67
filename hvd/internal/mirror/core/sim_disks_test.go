package core

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// These are the simulator's slow and unreadable sectors, and its growth.

// spare is the room that each disk has beyond the first size of the data.
const spare = 5

var diskActions = []action{
	{"gives up a slow read", 0.3, true, func(h *simHost, _ View) bool { return h.optional() >= 0 }, func(h *simHost) {
		i := h.optional()
		j := h.jobs[i].asked
		h.jobs, j.Slow = slices.Delete(h.jobs, i, i+1), true
		h.disk.wasBad = true // the partner may fail to make up for it
		h.node.Done(j, false)
	}},
	{"repairs a range", 0.05, true, func(_ *simHost, v View) bool { return v.Role == Leading }, func(h *simHost) {
		h.node.Repair(Extent{h.Int64N(h.size), 1 + h.Int64N(4)})
	}},
	{"mends a sector", 1, true, func(h *simHost, v View) bool {
		return v.Serving && v.State == Sole && h.open < 5 && !h.starting && !h.repaired && slices.Contains(h.disk.bad[:v.Size], true)
	}, (*simHost).mendSector},
	{"is distrusted", 0.02, true, func(_ *simHost, v View) bool { return v.State == Behind }, func(h *simHost) { h.node.Distrust() }},
	{"grows", 0.05, true, func(h *simHost, v View) bool { return v.Role == Leading && v.Size < h.size && !h.old && !h.other.old }, func(h *simHost) {
		size := h.node.h.Size
		for _, d := range []*simDisk{h.disk, h.other.disk} {
			clear(d.cache[size:])
			clear(d.medium[size:])
		}
		h.node.Grow(h.size)
	}},
}

// optional returns a job that may be given up, or -1.
func (h *simHost) optional() int {
	return slices.IndexFunc(h.jobs, func(j *simJob) bool { return j.Optional })
}

// mendSector offers the node an unreadable sector from the partner's disk or a replaced one.
func (h *simHost) mendSector() {
	from, at := h.other.disk, int64(slices.Index(h.disk.bad, true))
	if h.replaced != nil && h.IntN(2) == 0 {
		from = h.replaced
	}
	r := &Request{Kind: Swap, Off: at, Len: 1, Data: []byte{from.cache[at]}, From: new(from.header())}
	r.Caller, r.Over = &call{Request: r}, func() { h.open-- }
	h.open++
	h.node.Submit(r)
}

// mended checks a sector that is about to be mended. Only a write that a restart has left unflushed
// may make the copies differ, and the history can't be checked after that.
func (h *simHost) mended(j *Job) {
	at := j.Off - StoreOffset
	h.counts["mended sectors"]++
	if j.Data[0] == h.disk.cache[at] || h.lossy {
		return
	}
	unflushed := func(w *call) bool {
		durable := w.Kind == DurableWrite && w.ended != 0 && w.Err == nil
		return w.writes() && !durable && w.extent().Overlaps(Extent{at, 1}) && w.period < h.period && !slices.ContainsFunc(h.calls, func(f *call) bool {
			return f.Kind == Flush && f.period == w.period && f.ended != 0 && f.Err == nil && w.ended != 0 && f.began > w.ended
		})
	}
	if !slices.ContainsFunc(h.calls, unflushed) {
		panic("a sector is mended with old data")
	}
	h.lossy = true
}

// TestSectorSet: it contains what was added however coarse it gets, and keeps its bound.
func TestSectorSet(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 0)), sectorSet{grain: Usual.Sector}
	var added []Extent
	for range maxWords + 1000 {
		added = append(added, Extent{r.Int64N(4<<40) &^ 511, 8192})
		s.add(added[len(added)-1])
	}
	if len(s.words) > maxWords || s.grain == Usual.Sector || s.overlaps(Extent{5 << 40, 1 << 30}) {
		t.Errorf("%d words for sectors of %d bytes", len(s.words), s.grain)
	}
	for _, e := range added {
		if !s.overlaps(Extent{e.Off, 1}) || !s.overlaps(Extent{e.Off + e.Len - 1, 1}) {
			t.Fatalf("it lacks %v", e)
		}
	}
}

// quietPair returns a working pair with a chunk for each sector.
func quietPair() (s *simulation, leader, follower *simHost) {
	for seed := uint64(1); s == nil || s.Geometry != tiny; seed++ {
		s = newSimulation(seed, func(string, ...any) {}, map[string]int{})
	}
	h := s.heal()
	return s, h, h.other
}

// settle runs without faults, and without the steps of a resync.
func (s *simulation) settle() {
	for s.step(slices.Delete(slices.Clone(duties), 2, 3), [2]float64{1, 1}, 0) {
	}
}

// part ends the stream, and gives the other host the vote.
func (h *simHost) part() {
	loseStream(h)
	loseStream(h.other)
	h.other.claim()
	for len(h.other.jobs) > 0 {
		h.other.work(false)
	}
}

// compareAllButOne takes a resync to its last run, and records that.
func (h *simHost) compareAllButOne() (left int64) {
	for h.settle(); h.node.link.pass.Left > h.Run*h.Block; h.settle() {
		h.node.Compare()
	}
	h.node.Clean(true)
	h.settle()
	return h.node.link.pass.Left
}

// TestResyncIsResumed: a new disk keeps what it has got through a broken stream and a power cut.
func TestResyncIsResumed(t *testing.T) {
	s, a, b := quietPair()
	b.part()
	b.replaceDisk()
	b.disk.marks[0] = 0xff // as a stale disk has them
	b.crash(false)
	left := a.compareAllButOne()
	for _, interrupt := range []func(){func() { loseStream(b) }, func() { a.crash(true); b.crash(true) }} {
		interrupt()
		s.settle()
		if p, _ := a.node.Progress(); p.Left == 0 || p.Left >= left+s.Chunk() {
			t.Errorf("unexpected: %d of %d bytes were left, and now %d are", left, a.node.h.Size, p.Left)
		}
	}
	s.heal()
}

// TestFormerPartnerReturnsDuringResync: the marks that were cleared for a new disk don't cover the
// old one, also to release 0.3.0, which knows only its ID.
func TestFormerPartnerReturnsDuringResync(t *testing.T) {
	s, a, b := quietPair()
	b.part()
	a.request(Write, 0, 1)
	b.replaceDisk()
	a.compareAllButOne()
	b.disk, a.old, s.mixed, s.repaired = b.replaced, true, true, true
	b.crash(false)
	a.crash(false)
	s.heal() // it compares the disks
}

// TestOldFollowerKeepsAllMarks: release 0.3.0 has no generations, so nothing would show that its
// disk was put back after marks were cleared.
func TestOldFollowerKeepsAllMarks(t *testing.T) {
	s, a, b := quietPair()
	b.part()
	b.old, s.mixed = true, true
	b.replaceDisk()
	a.compareAllButOne()
	if v := a.node.View(); v.Marked < v.Size {
		t.Errorf("unexpected: %d of %d bytes are marked", v.Marked, v.Size)
	}
}

// TestCurrentDiskReturnsDuringResync: an image is resynced for a while, and then the disk itself is
// put back. The marks that were cleared for the image don't cover it.
func TestCurrentDiskReturnsDuringResync(t *testing.T) {
	for _, variant := range []string{"it has followed", "it has led", "it has a later term", "its ticks were lost"} {
		s, a, b := quietPair()
		if variant == "it has led" || variant == "its ticks were lost" {
			a, b = b, a
		}
		b.takeImage()
		for range 3 {
			s.heal().node.Clean(true)
		}
		switch leader := s.heal(); variant {
		case "it has a later term":
			leader.node.NewTerm()
		case "its ticks were lost":
			leader.other.part()
			leader.node.record.Shared += 9
		}
		s.heal().node.Tick(0)
		for len(b.jobs) > 0 && b.leads() {
			b.work(false)
		}
		current := b.disk
		s.putBack, s.repaired, s.lossy = b, true, true
		a.inbox, b.disk = nil, &b.image.simDisk
		b.crash(false)
		loseStream(a)
		a.claim()
		s.settle()
		a.request(Write, 0, 1)
		a.compareAllButOne()
		b.disk = current
		b.crash(false)
		a.crash(false) // so that only what its record has counts
		s.heal()
		if !bytes.Equal(a.disk.cache[:1], []byte{1}) {
			t.Errorf("if %s, the write is lost", variant)
		}
	}
}

// TestVouches has the disks that the search lacks: an image, and the partner of a forced disk.
func TestVouches(t *testing.T) {
	want := func(what string, h *simHost, want bool) {
		if got := h.node.fallback.vouches(new(h.other.disk.header()), Extent{0, 1}, h.node.record.Shared); got != want {
			t.Errorf("unexpected: %s vouches: %t", what, got)
		}
	}
	s, a, b := quietPair()
	b.takeImage()
	a.node.Clean(true)
	s.heal()
	b.part()
	want("the partner", a, true)
	s.settle()
	a.node.Clean(true)
	s.settle()
	want("the partner in a resync", a, true)
	s.putBack, s.repaired, b.disk = b, true, &b.image.simDisk
	b.crash(false)
	want("its image", a, false)
	s.settle()
	a.node.Clean(true)
	s.settle()
	h := b.node.h
	h.Stale = false // as if release 0.3.0 had dropped that
	b.disk.headers[0] = h.Block()
	want("its image in a resync", a, false)

	s, a, b = quietPair()
	b.node.Leave(true)
	for b.node.h.State != Behind {
		s.step(duties[:2], [2]float64{1, 1}, 0)
	}
	a.inbox = nil
	loseStream(b)
	b.force()
	want("the partner of a forced disk", b, false)
}
