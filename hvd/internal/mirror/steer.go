package mirror

import (
	"context"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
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

	scrubEvery  = 30 * 24 * time.Hour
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
	if now.Sub(p.ticked) >= tickEvery {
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
	progress, running := n.Progress()
	switch {
	case running:
		p.steerPass(n, progress, now)
	case v.Role == core.Leading && (p.scrubWanted || now.Sub(p.scrubbed(v.Header)) > scrubEvery):
		p.pace = pace{}
		n.Scrub(true)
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

// steerPass keeps a resync or scrub going, and ends it.
func (p *process) steerPass(n *core.Node, progress core.Progress, now time.Time) {
	pc := &p.pace
	if pc.began.IsZero() {
		pc.began, pc.rewound = now, now
	}
	switch {
	case !progress.Exhausted:
		p.compare(n, progress, now)
	case progress.Running > 0:
	case progress.Scrub:
		n.Scrub(false)
		p.scrubWanted = false
		size := n.View().Size
		p.noteScrub(&api.MirrorScrub{
			At: now.UTC(), Mismatches: ranges(progress.Mismatches, size), Unreadable: ranges(progress.Unreadable, size),
		})
	case progress.Left > 0:
		if now.Sub(pc.rewound) > rewindAfter {
			pc.rewound = now
			n.Rewind()
		}
	case !pc.flushed:
		pc.flushed = true
		n.Clean(false)
	case !n.Cleaning():
		voter := p.nextVoter(n.View().Header)
		n.Pair(voter, p.voted(voter))
	}
}

// compare starts as many comparisons as the initiators leave room for.
func (p *process) compare(n *core.Node, progress core.Progress, now time.Time) {
	s := p.stream.Load()
	shared := s != nil && s.conn.Path() == session.Management // users are on that network
	p.pace.observe(now, p.requests.Load(), p.open.Load() > 0)
	if rest := p.pace.start(now, progress, shared, n.Compare); rest > 0 {
		time.AfterFunc(rest, func() { p.do(func(*core.Node) { p.wake() }) })
	}
	if progress, _ := n.Progress(); progress.Exhausted {
		p.wake()
	}
}

// scrubbed is when the disks were last compared in full.
func (p *process) scrubbed(h core.Header) time.Time {
	if p.saved.LastScrub != nil {
		return p.saved.LastScrub.At
	}
	return time.Unix(h.Formatted, 0)
}
