package core

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

var (
	simFrom  = flag.Uint64("from", 1, "TestManySeeds: the first seed")
	simSeeds = flag.Uint64("seeds", 100_000, "TestManySeeds: their number; a single one prints its steps")
)

// simulation is two real nodes under random requests and faults. Unlike in the search, jobs
// overtake each other, writes tear, flushes fail, and sectors go bad.
type simulation struct {
	*rand.Rand
	Geometry
	history
	badDay
	size     int64 // of the disks, and of the data once it has grown
	replaced *simDisk
	hosts    [2]*simHost
	witness  Witness
	disks    byte
	value    byte
	trace    func(format string, args ...any)
	counts   map[string]int
}

type simHost struct {
	*simulation
	name   string
	other  *simHost
	disk   *simDisk
	node   *Node
	jobs   []*simJob
	up     bool
	inbox  [][]byte
	state  *Message // the latest of this stream
	claims []Claim  // on their way to the witness
	grants []Claim  // on their way back
	period int
	open   int // calls

	streams  int     // that have ended
	held     []*call // answered by the other host
	released uint64

	memory   uint64 // the generation of its disk that it has noted
	old      bool   // it runs release 0.3.0
	met      bool   // it has acted on the partner's state since its start
	starting bool   // it has begun to serve while it holds back
	beaten   bool   // its disk has lost a conflict
}

func (h *simHost) Start(j *Job) {
	if j.Kind == Write && j.op != nil && j.op.From != nil && j.op.wrote {
		h.mended(j)
	}
	h.jobs = append(h.jobs, h.disk.start(j, h.old))
}

func (h *simHost) HangUp() {
	h.counts["dropped answers"] += len(h.held)
	h.up, h.inbox, h.state, h.held, h.released = false, nil, nil, nil, 0
	h.streams++
}

func (h *simHost) Send(m Message) {
	if !h.up || !h.other.up {
		return
	}
	if h.old || h.other.old {
		m = withoutProof(m)
	}
	h.other.inbox = append(h.other.inbox, append(m.AppendHead(nil), m.Data...))
}

func (h *simHost) Serve(on bool) {
	if h.starting = on && h.putBack == h; on && !h.starting {
		h.restart()
	}
}

func (h *simHost) restart() {
	h.counts["restarts"]++
	content := slices.Clone(h.disk.cache)
	clear(content[h.node.h.Size:]) // as it will be when the data grows
	h.restarts, h.contents = append(h.restarts, h.tick()), append(h.contents, content)
	h.period = len(h.restarts)
}

// Answer relays an early answer at once, since the earliest promise is the hardest to keep.
func (h *simHost) Answer(r *Request) {
	switch c := r.Caller.(*call); {
	case r.After == 0 || !r.Relayed:
		h.deliver(c)
	case c.stream == h.streams && h.other.up:
		h.counts["early answers"]++
		h.other.held = append(h.other.held, c)
		h.other.Release(h.other.released)
	}
}

func (h *simHost) Release(upTo uint64) {
	h.released = upTo
	h.held = slices.DeleteFunc(h.held, func(c *call) bool {
		if c.After <= upTo {
			h.other.deliver(c)
		}
		return c.After <= upTo
	})
}

// deliver gives an initiator this host's answer.
func (h *simHost) deliver(c *call) {
	r := c.Request
	c.ended = cmp.Or(c.ended, h.tick())
	h.trace("    %s answers call %d: %v %v", h.name, c.began, r.Found, r.Err)
	switch v := h.node.View(); {
	case r.Err == ErrStopped || h.lossy || r.From != nil:
	case c.period < len(h.restarts) && c.began > h.restarts[c.period]:
		panic("a deposed leader has answered")
	case r.Err == ErrUnreadable && v.Role == Leading && v.Term == c.term && !h.other.disk.wasBad:
		panic("a block that the follower has is unreadable")
	default:
		h.counts["answers"]++
	}
}

func (h *simHost) request(kind Kind, off, n int64) {
	r := &Request{Kind: kind, Off: off, Len: n}
	if kind == Flush {
		r.Off, r.Len = 0, 0
	}
	if kind == DurableWrite {
		r.Relayed = h.up && h.IntN(3) > 0
	}
	if kind == Write || kind == DurableWrite || kind == Swap {
		h.value = h.value%255 + 1
		r.Data = bytes.Repeat([]byte{h.value}, int(n))
	}
	if kind == Swap {
		r.Old = slices.Clone(h.disk.cache[off : off+n])
	}
	c := &call{Request: r, period: h.period, term: h.node.View().Term, began: h.tick(), stream: h.streams}
	r.Caller, h.calls = c, append(h.calls, c)
	r.Over = func() {
		h.open--
		if r.After != 0 && h.node.serving { // others may see the write now, even if its answer is lost
			c.ended = cmp.Or(c.ended, h.tick())
		}
	}
	h.open++
	h.trace("    call %d: kind %d, %d at %d, %v", c.began, kind, r.Len, r.Off, r.Data)
	h.node.Submit(r)
}

// boot starts a node, as after a crash or for a disk that was out of service.
func (h *simHost) boot() {
	h.open, h.met, h.starting = 0, false, false
	stored, memory := h.disk.header(), h.memory
	if h.old {
		stored.Record, stored.Trailer, memory = Record{}, Trailer{}, 0
	}
	h.node = New(h, h.Geometry, stored, h.disk.marks[:h.MapSize(stored.Size)], memory)
	if h.up {
		h.node.Connected()
		if h.state != nil {
			h.node.Receive(*h.state)
		}
	}
}

// crash leaves the jobs that are under way partly done.
func (h *simHost) crash(power bool) {
	for _, j := range h.jobs {
		if !j.executed {
			h.disk.execute(h.Geometry, j, h.Rand)
		}
	}
	if h.jobs, h.grants = nil, nil; power {
		h.disk.loseCache(h.Rand)
	}
	h.HangUp()
	h.boot()
}

// work takes a random job a step further. A failure is reported at once.
func (h *simHost) work(fail bool) {
	i := h.IntN(len(h.jobs))
	j := h.jobs[i]
	switch {
	case j.executed:
	case fail && j.Kind != Read && j.Kind != Sum:
		if h.disk.execute(h.Geometry, j, h.Rand); j.Kind == Flush {
			h.disk.loseCache(h.Rand)
		}
	default:
		if h.disk.execute(h.Geometry, j, nil); h.IntN(2) == 0 {
			return
		}
	}
	h.jobs = slices.Delete(h.jobs, i, i+1)
	h.node.Done(j.asked, j.ok)
}

func (h *simHost) receive() {
	m, err := ParseMessage(h.inbox[0])
	if h.inbox = h.inbox[1:]; err != nil {
		panic(err)
	}
	if m.IsState() {
		h.state = &m
	}
	h.node.Receive(m)
}

// pass is the timers' part in a resync or scrub.
func (h *simHost) pass() {
	switch p, _ := h.node.Progress(); {
	case len(h.node.TakeFindings().Mismatches) > 0 && !h.blind:
		panic("a scrub has found a difference")
	case !p.Exhausted:
		h.node.Compare()
	case p.Running > 0:
	case p.Scrub:
		h.counts["scrubs"]++
		h.node.EndScrub()
	case p.Left > 0:
		h.node.Rewind()
	default:
		h.counts["resyncs"]++
		h.node.Pair(h.witness.ID, h.witness.Term)
	}
}

func (h *simHost) replaceDisk() {
	garbage := make([]byte, h.size)
	for i := range garbage {
		garbage[i] = byte(h.IntN(3))
	}
	h.crash(false)
	h.disks++
	h.memory, h.image, h.beaten, h.other.beaten, h.lossy = 0, nil, false, false, h.lossy || h.repaired
	h.replaced = h.disk
	h.jobs, h.disk = nil, newSimDisk(h.Geometry, Header{Disk: ID{h.disks}, Size: h.other.node.h.Size, BlockSize: 512, Partial: true}, garbage)
	h.boot()
}

type action struct {
	name   string
	weight float64
	fault  bool
	when   func(h *simHost, v View) bool
	do     func(h *simHost)
}

func always(*simHost, View) bool      { return true }
func hasJobs(h *simHost, _ View) bool { return len(h.jobs) > 0 }

// duties are what a pair needs to heal. They do without the witness.
var duties = []action{
	{"works", 30, false, hasJobs, func(h *simHost) { h.work(false) }},
	{"receives", 20, false, func(h *simHost, _ View) bool { return len(h.inbox) > 0 }, (*simHost).receive},
	{"resyncs or scrubs", 10, false, func(h *simHost, _ View) bool {
		p, running := h.node.Progress()
		return running && p.Running < 3
	}, (*simHost).pass},
	{"connects", 0.5, false, func(h *simHost, _ View) bool { return !h.up && !h.other.up }, func(h *simHost) {
		h.up, h.other.up = true, true
		h.node.Connected()
		h.other.node.Connected()
	}},
	{"notices the stream's end", 3, false, func(h *simHost, _ View) bool { return h.up && !h.other.up }, loseStream},
	{"opens its disk again", 0.5, false, func(h *simHost, v View) bool { return v.Faulty && len(h.jobs) == 0 }, (*simHost).boot},
	{"stays", 0.2, false, func(_ *simHost, v View) bool { return v.Leaving }, func(h *simHost) { h.node.Leave(false) }},
}

func loseStream(h *simHost) {
	h.HangUp()
	h.node.Disconnected()
}

var actions = slices.Concat([]action{
	{"gets a request", 8, false, func(h *simHost, v View) bool { return v.Serving && h.open < 5 && !h.starting }, func(h *simHost) {
		size := h.node.h.Size
		off := h.Int64N(size)
		h.request([]Kind{Read, Read, Write, Write, DurableWrite, DurableWrite, Zero, Swap, Flush}[h.IntN(9)], off, 1+h.Int64N(min(6, size-off)))
	}},
	{"destages", 1, false, always, func(h *simHost) { i := h.Int64N(h.size); h.disk.medium[i] = h.disk.cache[i] }},
	{"cleans", 1, false, func(_ *simHost, v View) bool { return v.Serving }, func(h *simHost) {
		h.prove(func() { h.node.Clean(h.IntN(2) == 0) })
	}},
	{"scrubs", 0.1, false, func(_ *simHost, v View) bool { return v.Role == Leading }, func(h *simHost) { h.node.Scrub(h.Int64N(h.size) / h.Block * h.Block) }},
	{"claims", 2, false, func(h *simHost, _ View) bool {
		_, needed := h.node.Claim()
		return needed && len(h.claims) < 2 && !h.holdsBack()
	}, func(h *simHost) {
		c, _ := h.node.Claim()
		h.claims = append(h.claims, c)
	}},
	{"(the vote)", 3, false, func(h *simHost, _ View) bool { return len(h.claims) > 0 }, func(h *simHost) {
		var granted bool
		if h.witness, granted = h.witness.Vote(h.claims[0]); granted {
			h.grants = append(h.grants, h.claims[0])
		}
		h.claims = h.claims[1:]
	}},
	{"gets a grant", 3, false, func(h *simHost, _ View) bool { return len(h.grants) > 0 }, func(h *simHost) {
		c := h.grants[0]
		h.grants = h.grants[1:]
		h.node.Granted(c)
	}},
	{"loses the stream", 0.03, true, func(h *simHost, _ View) bool { return h.up }, loseStream},
	{"crashes", 0.02, true, always, func(h *simHost) { h.crash(false) }},
	{"loses power", 0.03, true, always, func(h *simHost) { h.crash(true) }},
	{"(both lose power)", 0.01, true, always, func(h *simHost) { h.crash(true); h.other.crash(true) }},
	{"fails a write or flush", 0.06, true, hasJobs, func(h *simHost) { h.work(true) }},
	{"is slow", 0.01, true, always, func(h *simHost) { h.node.Fail() }},
	{"gets a bad sector", 0.05, true, always, func(h *simHost) { h.disk.bad[h.Int64N(h.size)], h.disk.wasBad = true, true }},
	{"wants to stop", 0.02, true, always, func(h *simHost) { h.node.Leave(true) }},
	{"wants a new term", 0.01, true, always, func(h *simHost) { h.node.NewTerm() }},
	{"gets a new disk", 0.05, true, func(h *simHost, _ View) bool {
		v := h.other.node.View()
		return v.State == Sole && v.Role == Detached && !v.Saving && h.disks < 255
	}, (*simHost).replaceDisk},
}, repairActions, diskActions, duties)

// step takes one of the enabled actions, each host at its own speed. It reports whether there is one.
func (s *simulation) step(list []action, speeds [2]float64, faults float64) bool {
	var total float64
	var chosen *action
	var by *simHost
	for i, h := range s.hosts {
		v := h.node.View()
		for k := range list {
			a, weight := &list[k], list[k].weight*speeds[i]
			if a.fault {
				weight = a.weight * faults
			}
			if weight > 0 && a.when(h, v) {
				if total += weight; s.Float64()*total < weight {
					chosen, by = a, h
				}
			}
		}
	}
	if chosen == nil {
		return false
	}
	if chosen.fault {
		s.counts[chosen.name]++
	}
	s.trace("%s %s", by.name, chosen.name)
	chosen.do(by)
	s.observe()
	if !s.lossy && s.putBack == nil && by.node.View().State == Sole && by.other.node.View().State == Sole {
		panic("both disks are Sole")
	}
	return true
}

// rest runs without faults until nothing is left to do.
func (s *simulation) rest() {
	for steps := 0; s.step(duties, [2]float64{1, 1}, 0); steps++ {
		if steps > 100_000 {
			panic("the pair doesn't come to rest")
		}
	}
}

// heal is rest, and returns the leader.
func (s *simulation) heal() *simHost {
	s.rest()
	for _, h := range s.hosts {
		if h.node.View().Role == Leading && h.other.node.View().Role == Following && h.open+len(h.other.held) == 0 {
			size := h.node.h.Size
			if !s.blind && (!bytes.Equal(h.disk.cache[:size], h.other.disk.cache[:size]) || size != h.other.node.h.Size && !s.repaired) {
				panic("the disks differ")
			}
			return h
		}
	}
	panic("the pair doesn't heal")
}

func newSimulation(seed uint64, trace func(string, ...any), counts map[string]int) *simulation {
	s := &simulation{Rand: rand.New(rand.NewPCG(seed, 0)), witness: Witness{ID: ID{0, 1}}, disks: 2, trace: trace, counts: counts}
	s.Geometry, s.size = Geometry{Sector: 1, Block: 1 + s.Int64N(2), Blocks: 1 + s.Int64N(4), Run: 1 + s.Int64N(3), Page: 1}, 4+spare+s.Int64N(13)
	s.hosts = [2]*simHost{{simulation: s, name: "a"}, {simulation: s, name: "b"}}
	for i, h := range s.hosts {
		header := Header{Disk: ID{byte(1 + i)}, Partner: ID{byte(2 - i)}, Voter: s.witness.ID, State: Paired, Term: 1, Size: s.size - spare, BlockSize: 512}
		h.other, h.disk = s.hosts[1-i], newSimDisk(s.Geometry, header, make([]byte, s.size))
		h.boot()
	}
	return s
}

func simulate(seed uint64, trace func(string, ...any), counts map[string]int) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("seed %d: %v", seed, r)
		}
	}()
	s := newSimulation(seed, trace, counts)
	s.enabled = seed%2 == 0
	for range 8 {
		speeds := [2]float64{1, 1}
		speeds[s.IntN(2)] = []float64{1, 1, 0.2, 0}[s.IntN(4)] // at 0 it is frozen
		for i, faults := 0, []float64{0, 0.3, 1, 5}[s.IntN(4)]; i < 150; i++ {
			s.step(actions, speeds, faults)
		}
	}
	for _, h := range s.hosts {
		clear(h.disk.bad)
	}
	if s.repaired {
		s.mend()
	}
	leader := s.heal()
	leader.request(Read, 0, leader.node.h.Size)
	s.heal().node.Clean(true)
	for _, h := range s.hosts {
		if s.heal(); h.node.View().Marked != 0 || len(bytes.Trim(h.disk.marks, "\x00")) > 0 {
			panic("marks are left after a clean")
		}
	}
	s.hosts[0].crash(true)
	s.hosts[1].crash(true)
	if c, _ := s.heal().node.Claim(); !s.witness.Lacks(c) {
		panic("the witness can't vote in the pair's term")
	}
	if s.lossy {
		return nil
	}
	s.counts["checked histories"]++
	if at := s.violation(s.hosts[0].node.h.Size); at >= 0 {
		return fmt.Errorf("seed %d: the history of sector %d is not linearizable", seed, at)
	}
	return nil
}

func runSeeds(t *testing.T, from, count uint64) {
	trace := func(string, ...any) {}
	if count == 1 {
		trace = t.Logf
	}
	defer debug.SetGCPercent(debug.SetGCPercent(2000)) // little lives long
	var next atomic.Uint64
	var workers sync.WaitGroup
	counts := make([]map[string]int, runtime.GOMAXPROCS(0))
	for i := range counts {
		counts[i] = map[string]int{}
		workers.Go(func() {
			for n := next.Add(1); n <= count && !t.Failed(); n = next.Add(1) {
				if err := simulate(from+n-1, trace, counts[i]); err != nil {
					t.Error(err)
				}
			}
		})
	}
	workers.Wait()
	total := map[string]int{}
	for _, c := range counts {
		for name, n := range c {
			total[name] += n
		}
	}
	t.Logf("%d seeds from %d: %v", count, from, total)
	for _, a := range actions {
		if count >= 200 && a.fault && total[a.name] == 0 {
			t.Errorf("no host %s", a.name)
		}
	}
	if count >= 200 && min(total["early answers"], total["dropped answers"]) == 0 {
		t.Error("no answer was early, or none was dropped")
	}
}

func TestSeeds(t *testing.T) { runSeeds(t, 1, 200) }

func TestManySeeds(t *testing.T) {
	tier.In(t, "native")
	runSeeds(t, *simFrom, *simSeeds)
}
