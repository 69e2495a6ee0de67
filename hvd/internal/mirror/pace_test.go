package mirror

import (
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

func TestPaceNoticesInitiators(t *testing.T) {
	var pc pace
	now, requests := time.Now(), int64(1e6)
	for _, c := range []struct {
		name        string
		every, wait int // ms between requests, and that each takes
		busy        bool
	}{
		{"heartbeats", 100, 20, false},
		{"a committer behind the comparisons", 100, 90, true},
		{"heartbeats again", 100, 20, false},
		{"a committer on a fast disk", 2, 0, true},
		{"a request that is stuck", 1000, 1000, true},
	} {
		for ms := range 1000 {
			if ms%c.every == 0 {
				requests++
			}
			now = now.Add(time.Millisecond)
			pc.observe(now, requests, ms%c.every < c.wait)
		}
		if pc.busy != c.busy {
			t.Errorf("%s: busy is %v", c.name, pc.busy)
		}
	}
}

// TestPace counts the blocks of ten seconds, in which each comparison of a run takes 20 ms.
func TestPace(t *testing.T) {
	const seconds, takes = 10, 20 * time.Millisecond
	perComparer := core.Usual.Run * int64(time.Second/takes)
	for _, c := range []struct {
		name          string
		requests      int64 // a second
		scrub, shared bool
		scattered     bool  // its runs are single blocks
		want          int64 // blocks a second
	}{
		{name: "idle", want: idleDepth * perComparer},
		{name: "idle on the management network", shared: true, want: perComparer / 7},
		{name: "a resync beside a database", requests: 2000, want: 265},
		{name: "one that catches up with small writes", requests: 300, scattered: true, want: 300},
		{name: "a scrub beside it", requests: 2000, scrub: true, want: perComparer / 7},
		{name: "on the management network beside it", requests: 2000, shared: true, want: perComparer / 7},
	} {
		var pc pace
		var running []time.Time
		var blocks int64
		now := time.Now()
		for ms := int64(-1000); ms < seconds*1000; ms++ {
			if now = now.Add(time.Millisecond); ms == 0 {
				blocks = 0
			}
			for len(running) > 0 && now.Sub(running[0]) >= takes {
				running = running[1:]
			}
			pc.observe(now, c.requests*ms/1000, false)
			pc.start(now, core.Progress{Scrub: c.scrub, Running: len(running)}, c.shared, func() int64 {
				run := core.Usual.Run
				if c.scattered {
					run = 1
				}
				running, blocks = append(running, now), blocks+run
				return run
			})
		}
		if got := blocks / seconds; got < c.want*9/10 || got > c.want*11/10 {
			t.Errorf("%s: %d blocks a second, want about %d", c.name, got, c.want)
		}
	}
}

// TestPaceNoticesInitiatorsBehindTheLink has an initiator on the follower, whose requests take the
// target no time. Their answers wait on the link for the runs before them, each of which takes 2 ms.
func TestPaceNoticesInitiatorsBehindTheLink(t *testing.T) {
	for _, c := range []struct {
		name  string
		pause int // ms from an answer to the next request
		busy  bool
	}{{"heartbeats", 100, false}, {"a reader", 1, true}} {
		var pc pace
		var requests, running, next, linkFree int
		var ends []int
		began := time.Now()
		for ms := range 1000 {
			for ; running > 0 && ends[0] <= ms; running-- {
				ends = ends[1:]
			}
			if ms >= next {
				requests, next = requests+1, max(ms, linkFree)+c.pause
			}
			now := began.Add(time.Duration(ms) * time.Millisecond)
			pc.observe(now, int64(requests), pc.answerQueued(requests, running))
			pc.start(now, core.Progress{Running: running}, false, func() int64 {
				linkFree = max(ms, linkFree) + 2
				ends, running = append(ends, linkFree), running+1
				return core.Usual.Run
			})
		}
		if pc.busy != c.busy {
			t.Errorf("%s: busy is %v after %d requests", c.name, pc.busy, requests)
		}
	}
}

func TestTunnelActivity(t *testing.T) {
	var ts tunnels
	ts.init(func(_, _ []byte) {}, true)
	far := ts.dial()
	before := ts.activity()
	if err := ts.receive(append(far.head(kindData), 1), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := far.Read(make([]byte, 8)); err != nil || ts.activity() == before {
		t.Errorf("a request has left no trace: %v", err)
	}
}
