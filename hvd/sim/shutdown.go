package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// nextShutdown shuts one host or both down, beside all other faults; see Options.Shutdowns.
// checkBlock finds a VM that is off for good after that, and checkEnd one that doesn't come back.
func (w *World) nextShutdown() {
	const longest = 2 * time.Second
	if w.now+longest >= w.faultTime {
		return
	}
	w.inject('u', func() {
		hosts := [][]int{{0}, {1}, {0, 1}}[w.rng.IntN(3)]
		for _, h := range hosts {
			w.shutDown(h, w.between(0, longest/2), w.between(longest/2, longest))
		}
	})
	w.after(within(w.plan.times['u'], longest, 2*longest), w.nextShutdown)
}

// shutDown parks a host's copy. Its guest ends after one time; after another, the host powers off
// or the shutdown is called off.
func (w *World) shutDown(host int, guestEnds, over time.Duration) {
	obeys, powersOff := w.chance(60), w.chance(70)
	w.log("host      %c shuts down", 'a'+host)
	if w.parked[host] = true; w.hosts[host] != nil {
		w.hosts[host].park(true)
	}
	var pressed *process
	w.after(guestEnds, func() {
		switch p := w.hosts[host]; {
		case p == nil:
		case obeys && p.engine.takesInput():
			pressed = p
			p.engine.ended(lockstep.ErrPowerOff)
		default:
			p.command(pair.ParkNow)
		}
	})
	w.after(over, func() {
		w.parked[host] = false
		switch p := w.hosts[host]; {
		case p == nil:
		case powersOff || p == pressed: // a daemon unparks only when its guests are down
			w.end(host, true)
		default:
			p.park(false)
		}
	})
}

func (p *process) park(on bool) {
	verb := pair.Unpark
	if on {
		verb = pair.Park
	}
	p.call(func(d *driver.Driver) {
		p.parked = on
		d.Step(pair.Command{Verb: verb})
	})
}

// checkParked fails if a parked copy starts the VM or makes a secondary.
func (p *process) checkParked(e pair.Event) {
	if p.parked && (e.Reason == pair.ReasonStarting || e.Reason == pair.ReasonSeeding) {
		p.w.fail("%v is parked, and %s", p, e.What)
	}
}
