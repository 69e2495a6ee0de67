package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
)

// outrun has the guest write to its memory faster than a state transfer sends it, and drops the
// secondary so that a transfer is needed.
func (w *World) outrun() {
	d := min(w.lasts(w.between(500*time.Millisecond, 3*time.Second)), w.faultTime-w.now)
	w.did(faultBusy, both, "guest     outruns state transfers for %v", d)
	w.busyUntil = max(w.busyUntil, w.now+d)
	if live := w.copyIn(pair.Primary); live != nil {
		live.do(func() { live.step(pair.Faulted{Fault: pair.Lagging}) })
	}
}

// checkBackoff fails if a transfer that the guest has outrun is repeated with nothing changed. The
// protocol waits for longer than a history lasts, so a user asks again once the guest is calm.
func (p *process) checkBackoff(e pair.Event) {
	switch w := p.w; {
	case e.CauseReason == pair.ReasonGuestTooBusy:
		p.after(w.busyUntil-w.now, func() {
			if !w.told[p.host] {
				p.learnUnprotected(true)
				p.learnUnprotected(false)
			}
		})
	case e.Reason == pair.ReasonProtectionWanted:
		p.outrun = false
	case e.Reason == pair.ReasonSeeding && p.outrun && w.OneAtATime:
		w.fail("%v slows the guest down again for a transfer that it has just outrun", p)
	}
}
