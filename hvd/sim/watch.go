package sim

import (
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
)

const (
	watchEvery = 50 * time.Millisecond
	// takeoverBound is how long a copy that could go on may take until it does: three
	// heartbeats until it suspects, what it has yet to execute, which takes up to 300 ms
	// here for a batch, three operations on the volume, and ticks in between.
	takeoverBound = time.Second
	// lostBound is the same while the VM's live copy is there and can't use its disk: it
	// takes a second until that host counts the volume as lost, and as long until the
	// other one trusts its own.
	lostBound = takeoverBound + 2500*time.Millisecond
	// effectBound is how long an effect may wait for a secondary while nothing is broken.
	effectBound = time.Second
)

// watch looks now and then at what no single event shows.
func (w *World) watch() {
	for h, p := range w.hosts {
		bound := w.couldGoOn(p)
		if bound != w.bound[h] {
			w.able[h], w.bound[h] = w.now, bound
		}
		if bound > 0 && w.now-w.able[h] > bound {
			w.fail("%v could go on since %v, reaches the volume, and doesn't", p, w.able[h])
		}
		if bound := w.couldStart(p); bound == 0 {
			w.idleSince[h] = w.now
		} else if w.now-w.idleSince[h] > bound {
			w.fail("%v could start the VM since %v, and doesn't", p, w.idleSince[h])
		}
	}
	w.watchOwners()
	w.checkWaits()
	w.after(watchEvery, w.watches)
}

// checkWaits looks whether the secondary follows while nothing is broken.
func (w *World) checkWaits() {
	live, standby := w.protected()
	if live == nil || standby == nil || w.Speed > 0 || w.now <= w.sound || live.paused || standby.paused {
		return
	}
	oldest := w.now
	live.engine.gate.Waiting(func(e effect) { oldest = min(oldest, e.made) })
	if w.now-oldest > effectBound {
		w.fail("%v holds effects back since %v, and nothing is broken", live, oldest)
	}
}

// couldGoOn says within what time a host has to go on with the VM: it has a current copy
// and reaches the volume, while the VM runs nowhere, or without its disk. 0: it
// needn't.
func (w *World) couldGoOn(p *process) time.Duration {
	if p == nil || p.paused || p.hangs > w.now {
		return 0
	}
	v, bound := w.volume, takeoverBound
	if !w.impatient {
		bound += pair.DefaultStall - driver.Heartbeat // by which suspicion comes later
	}
	if o := w.hosts[1-p.host]; !o.gone() && o.machine.Role() != pair.Standby {
		if !o.machine.Role().Live() || !v.unreachable[o.host] {
			return 0 // it runs, or is heard to have a copy
		}
		if bound = lostBound; w.Long {
			bound *= 3
		}
	}
	if !w.volumeServes(p.host) || !w.current(p) {
		return 0
	}
	return bound
}

// current says that the block lets a host's copy go on.
func (w *World) current(p *process) bool {
	self := hostID(p.host)
	switch b := w.blockNow(); p.machine.Role() {
	case pair.Secondary, pair.Consuming, pair.Claiming:
		return b.Kind == pair.Pair && b.Secondary == self && b.Seed == p.machine.CurrentSeed() && !p.half
	case pair.Fencing:
		return b.Kind == pair.Solo && b.Owner == self
	}
	return false
}

// checkEvent fails if an event is incomplete, or if a slow volume, a false alarm or a short stall
// alone is taken for a failure.
func (p *process) checkEvent(e pair.Event) {
	p.checkParked(e)
	switch w := p.w; {
	case e.What == "" || strings.ContainsRune(e.What, '{'):
		w.fail("%v: event %s lacks its line or a value: %q", p, e.Reason, e.What)
	case e.Reason == pair.ReasonLeaseWaived:
		w.count.LeasesWaived++
	case !w.OneAtATime:
	case e.CauseReason == pair.ReasonPrimaryNoVolume && w.now < w.volume.slowFlush:
		w.fail("%v takes over, and the volume is only slow", p)
	case e.CauseReason == pair.ReasonPrimaryNoVolume && w.now < w.falseCut:
		w.fail("%v takes over, and its primary has the volume", p)
	case (e.CauseReason == pair.ReasonPrimarySilent || e.CauseReason == pair.ReasonSecondarySilent) && w.now < w.stalled:
		w.fail("%v suspects a host that has only stalled", p)
	}
}
