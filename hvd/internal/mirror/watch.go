package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	// slowAfter is how far a disk may fall behind the other one. VMs give up on the volume at 3 s.
	slowAfter = 2 * time.Second
	// lagsAfter is when a disk counts as lagging, so that the other one isn't slow in comparison.
	// It is also how long a read is waited for at least, before the partner answers it.
	lagsAfter = slowAfter / 4

	// surveyEvery is how often the disk's size and health are read.
	surveyEvery = time.Minute
)

// watch is what the process knows of its disk's speed. p.mu guards it.
type watch struct {
	began           time.Time // the present period
	samples, waited int       // in it, and those of them with a request of an initiator under way
	own             load      // of the last one
	verdict
}

// keepWatching is apart from the heartbeats, which must not wait for p.mu.
func (p *process) keepWatching(ctx context.Context) {
	for sleep(ctx, p.untilTick()) {
		p.do(func(n *core.Node) { p.pulse.Store(new(p.watchDisk(n))) })
	}
}

// watchDisk acts on the disk's speed, and returns the payload of a heartbeat.
func (p *process) watchDisk(n *core.Node) []byte {
	d, now, w := p.disk.Load(), time.Now(), &p.watch
	if d == nil {
		return []byte{0}
	}
	w.samples++
	if p.open.Load() > 0 {
		w.waited++
	}
	if now.Sub(w.began) >= judgeEvery {
		w.own = d.meter.take(now)
		w.own.Waiting = 2*w.waited > w.samples
		if p.since(&p.awake) > now.Sub(w.began) { // else the delay may be this process's own
			p.judge(n)
		}
		w.began, w.samples, w.waited = now, 0, 0
	}
	read, write := d.lag()
	if p.since(&p.partnerLagged) > lagsAfter {
		d.giveUpReads(min(max(lagsAfter, slowRatio*d.meter.mean), slowAfter*3/4))
	}
	if write > slowAfter && p.since(&p.partnerLagged) > slowAfter {
		p.dropSlowDisk(n, fmt.Sprintf("it is more than %v behind the other disk", slowAfter))
	}
	return w.own.append([]byte{byte(min(1, max(read, write)/lagsAfter))})
}

// judge compares the last period with the partner's.
func (p *process) judge(n *core.Node) {
	v, w, partner := n.View(), &p.watch, p.partnerLoad.Load()
	if partner == nil || !v.Role.Mirrored() && v.Role != core.Receiving {
		w.slow, w.harmful = 0, 0
		return
	}
	warned := w.warns
	w.verdict = w.next(w.own, *partner)
	if v.Role == core.Receiving { // the resync's own writes keep it busier than its partner
		w.warns = warned && w.warns
	}
	why := fmt.Sprintf("its writes take %v, and those of the other disk %v",
		w.own.Latency.Round(time.Millisecond), w.partner.Round(10*time.Microsecond))
	if w.warns && !warned {
		p.say("this host's disk is slow: " + why)
	}
	// Without the vote, the partner couldn't continue, and a slow volume is better than none.
	canVote := v.Role == core.Receiving || v.Voter == v.Partner || v.Voter == p.partnerReport().Witness
	if w.drops() && canVote {
		p.dropSlowDisk(n, "it is too slow: "+why)
	}
}

// dropSlowDisk takes this host's disk out of service if the partner's can do without it.
func (p *process) dropSlowDisk(n *core.Node, why string) {
	if role := n.View().Role; role.Mirrored() || role == core.Receiving {
		p.noteFault(why)
		p.disk.Load().sluggish = true
		n.Fail()
	}
}

// survey is the disk as the host has last listed it. p.mu guards it.
type survey struct {
	api.LocalDisk
	count int
}

// surveyDisk notices a disk that warns of its health, that a controller has enlarged, or that has
// come back after it was replaced.
func (p *process) surveyDisk() {
	list, _ := p.Disks.List() // without a list, the last survey stays
	p.do(func(*core.Node) {
		d := p.disk.Load()
		if i := slices.IndexFunc(list, func(l api.LocalDisk) bool { return d != nil && l.Device == d.device }); i >= 0 {
			p.survey.LocalDisk = list[i]
		}
		p.survey.count++
		p.wake()
	})
	var unmarked int
	for _, l := range list {
		if l.Mirror != nil && l.Mirror.Volume == p.Volume.String() && !l.Mirror.Replaced {
			unmarked++
		}
	}
	if unmarked > 1 {
		p.retireReturned()
	}
}

func (p *process) keepSurveying(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(surveyEvery):
		case <-p.surveyWanted:
		}
		p.surveyDisk()
	}
}
