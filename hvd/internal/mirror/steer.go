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

	scrubEvery  = 30 * 24 * time.Hour
	rewindAfter = 10 * time.Second // until a resync tries its unreadable blocks again

	// A resync or scrub has idleDepth comparisons under way. While initiators are busy (see
	// observe) it has one, and then rests busyRest times as long as that took.
	idleDepth = 8
	busyRest  = 3
	busyRate  = 200
	rateOver  = 200 * time.Millisecond
)

// pace is the state of the leader's resync or scrub.
type pace struct {
	began    time.Time // zero without one
	issued   time.Time // the last comparison, if a rest is to follow it
	next     time.Time // the end of the rest
	rewound  time.Time
	flushed  bool // the flush before pairing has been started
	counted  time.Time
	requests int64 // at that time
	observed time.Time
	waited   time.Duration // since counted, with a request under way
	busy     bool
}

// observe judges whether initiators are busy: they make over busyRate requests a second, or wait
// for one half of the time. The rate alone would miss those that the comparisons slow down.
func (pc *pace) observe(now time.Time, requests int64, waiting bool) {
	if pc.observed.IsZero() {
		pc.counted, pc.requests = now, requests
	} else if waiting {
		pc.waited += now.Sub(pc.observed)
	}
	pc.observed = now
	if elapsed := now.Sub(pc.counted); elapsed >= rateOver {
		pc.busy = float64(requests-pc.requests) > busyRate*elapsed.Seconds() || pc.waited > elapsed/2
		pc.counted, pc.requests, pc.waited = now, requests, 0
	}
}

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
	switch {
	case v.Role != core.Leading:
		p.cleaned = time.Time{}
	case p.nextVoter(v.Header) != v.Voter:
		n.NewTerm()
	case p.cleaned.IsZero() || v.Marked > maxMarked || now.Sub(p.cleaned) > cleanEvery:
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

// steerPass keeps a resync or scrub going, and ends it.
func (p *process) steerPass(n *core.Node, progress core.Progress, now time.Time) {
	pc := &p.pace
	if pc.began.IsZero() {
		pc.began, pc.rewound = now, now
	}
	switch {
	case !progress.Exhausted:
		p.compare(n, progress.Running, now)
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
		n.Pair(p.nextVoter(n.View().Header))
	}
}

// compare starts as many comparisons as the initiators leave room for.
func (p *process) compare(n *core.Node, running int, now time.Time) {
	pc := &p.pace
	pc.observe(now, p.requests.Load(), p.open.Load() > 0)
	depth, rest := idleDepth, time.Duration(0)
	if s := p.stream.Load(); pc.busy || s != nil && s.conn.Path() == session.Management { // users are on that network
		depth, rest = 1, busyRest
	}
	if running == 0 && !pc.issued.IsZero() {
		pause := min(rest*now.Sub(pc.issued), time.Second)
		pc.issued, pc.next = time.Time{}, now.Add(pause)
		time.AfterFunc(pause, func() { p.do(func(*core.Node) { p.wake() }) })
	}
	for ; running < depth && !now.Before(pc.next); running++ {
		if n.Compare(); rest > 0 {
			pc.issued = now
		}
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
