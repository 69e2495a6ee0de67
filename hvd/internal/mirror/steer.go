package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	// meetWithin is how long a process that starts waits for its partner before it acts alone.
	meetWithin = 2 * time.Second
	// A mark is cleared after its chunk has rested for cleanEvery. All are above maxMarked, which
	// bounds what a leader's crash adds to the next resync.
	cleanEvery = time.Minute
	maxMarked  = 64 << 30

	// tickEvery is the length of a generation while the volume is written. It costs each disk one
	// small write.
	tickEvery = 2 * time.Second

	// A resync records its progress after so long, or after each such part of it.
	recordEvery = 10 * time.Second
	recordParts = 16

	rewindAfter = 10 * time.Second // until a resync tries its unreadable blocks again
)

// steer gives the node what depends on time.
func (p *process) steer(ctx context.Context) {
	var told time.Time
	var before summary
	p.await(ctx, func(n *core.Node) bool {
		now := time.Now()
		p.met = p.met || now.Sub(p.started) > meetWithin+10*p.Heartbeat
		if n != nil {
			p.steerNode(n, now)
		}
		current := p.summary
		if current.comparing = 0; current != before || now.Sub(told) >= p.Heartbeat/2 {
			before, told = current, now
			p.tellPartner()
		}
		return false
	})
}

func (p *process) steerNode(n *core.Node, now time.Time) {
	v := n.View()
	if leaving := now.Before(p.leavingUntil); leaving != v.Leaving {
		n.Leave(leaving)
	}
	if !v.Faulty && !v.Saving {
		p.fault.why = ""
	}
	if now.Sub(p.ticked) >= tickEvery || v.At == 0 && !p.wrote.IsZero() { // a first write is dated at once
		p.tick(n)
	}
	switch {
	case v.Role != core.Leading:
		p.cleaned = time.Time{}
	case p.nextVoter(v.Header) != v.Voter || p.voted(v.Voter) >= v.Term:
		n.NewTerm()
	case p.cleaned.IsZero() || v.Marked > maxMarked || v.Marked > 0 && now.Sub(p.cleaned) > cleanEvery:
		n.Clean(p.cleaned.IsZero() || v.Marked > maxMarked)
		p.cleaned = now
	}
	n.Dispute(p.saved.Dispute.Extents)
	p.askForRepairs(n, now)
	p.steerGrowth(n)
	p.steerPass(n, now)
}

// steerPass drives the leader's resync or scrub, and passes on what they find.
func (p *process) steerPass(n *core.Node, now time.Time) {
	found, role := n.TakeFindings(), n.View().Role
	if p.service == nil {
		p.pace = pace{}
		return
	}
	m := &p.service.mending
	if len(found.Unreadable) > 0 {
		m.queue(found.Unreadable)
		p.wake()
	}
	switch progress, running := n.Progress(); {
	case role == core.Leading:
		if p.pace.resync != nil { // what that couldn't read is mended or overwritten
			p.pace = pace{}
			clear(m.lost)
		}
		p.steerScrub(n, found.Mismatches, now)
		if p.saved.Scrub == nil && !p.replacing() {
			clear(m.lost)
		}
	case running:
		p.steerResync(n, progress, found.Mismatches, now)
	default:
		p.pace = pace{}
	}
}

// tick begins a generation if a disk has been written since the last one.
func (p *process) tick(n *core.Node) {
	switch v := n.View(); {
	case !p.wrote.IsZero():
		n.Tick(p.wrote.UnixMilli())
	case v.Role == core.Resyncing:
		n.Tick(v.At)
	default:
		return
	}
	p.wrote, p.ticked = time.Time{}, time.Now()
}

// steerResync keeps a resync going, records its progress, and ends it.
func (p *process) steerResync(n *core.Node, progress core.Progress, disputed []int64, now time.Time) {
	pc, v, m := &p.pace, n.View(), &p.service.mending
	if s := p.stream.Load(); pc.resync != s {
		*pc = pace{resync: s, began: now, rewound: now, recorded: now, left: progress.Left}
	}
	for _, off := range disputed {
		pc.held = pc.held.with(core.Extent{Off: off, Len: core.Usual.Block})
	}
	due := now.Sub(pc.recorded) > recordEvery || pc.left-progress.Left > max(progress.Bytes/recordParts, core.Usual.Chunk())
	if due && !pc.flushed && !n.Cleaning() {
		pc.recorded, pc.left = now, progress.Left
		n.Clean(true)
	}
	switch {
	case !progress.Exhausted:
		p.compare(n, progress, now)
	case progress.Running > 0:
	case progress.Left > 0:
		pc.passed = true
		if len(m.unmended) == 0 && now.Sub(pc.rewound) > rewindAfter {
			pc.rewound = now
			m.queue(slices.Collect(maps.Keys(m.lost))) // a write may have healed them
			n.Rewind()
		}
	case !pc.flushed:
		pc.flushed = true
		n.Clean(false)
	case !n.Cleaning():
		voter := p.nextVoter(v.Header)
		n.Pair(voter, p.voted(voter))
	}
}

// compare starts as many comparisons as the initiators leave room for.
func (p *process) compare(n *core.Node, progress core.Progress, now time.Time) {
	s := p.stream.Load()
	shared := s != nil && s.conn.Path() == session.Management // users are on that network
	queued := s != nil && p.pace.answerQueued(s.tunnels.activity(), progress.Running)
	p.pace.observe(now, p.requests.Load(), queued || p.open.Load() > 0)
	if rest := p.pace.start(now, progress, shared, n.Compare); rest > 0 {
		time.AfterFunc(rest, func() { p.do(func(*core.Node) { p.wake() }) })
	}
	if progress, _ := n.Progress(); progress.Exhausted {
		p.wake()
	}
}
