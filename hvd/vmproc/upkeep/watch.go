package upkeep

import (
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// askEvery is the pause between two tries of a guest's agent or port, and askSeldom that once they have been silent for eagerFor. Most such
	// guests have no agent.
	askEvery  = 2 * time.Second
	askSeldom = time.Minute
	eagerFor  = 10 * time.Minute
	// askAfter is for how long a guest shows no sign of life until its agent is asked. One that ticks isn't asked at all.
	askAfter = 10 * time.Second
	// minUnanswered is how many questions a guest has to leave without any reaction to count as hung.
	minUnanswered = 2
	// DumpPause is for how long a guest that has reported a panic may show no sign of a crash dump
	// before it is reset.
	DumpPause = time.Minute
)

// Watch looks at one guest while it runs on this host. The zero value is ready.
//
// A guest hangs if its agent has answered before, and for volume.HungAfter it takes no tick, does nothing with its devices, and doesn't react when
// the agent is asked. Exits say nothing: a kernel that has panicked reads its clock for ever. A guest that only sleeps wakes up for the question, and
// one whose agent has ended turns it down, which both are signs of life.
type Watch struct {
	steps
	signs                       uint64
	silent                      time.Duration // since the last sign, without the time for which it was excused
	unanswered                  int
	hung, panicked              bool
	agentAt                     time.Duration // no question before, by steps.sum
	portAt                      time.Duration
	addressesAt, addressesPause time.Duration
}

// Sight is what is seen of a guest at one moment.
type Sight struct {
	Clock time.Duration // the guest's own, since its boot
	// Signs counts the ticks that it has taken, and all that it has done to the world.
	Signs uint64
	// Excused says that the host may be holding it up: it waits for its volume or for the other host, or is paused.
	Excused bool
	// Leaving says that a user has pressed its power button, and so doesn't want it to be started again.
	Leaving bool

	// Panicked means that it has reported a panic. Signs then counts only what a crash dump does.
	Panicked bool

	// What has come of questions since the last look.
	AgentAnswered, AgentSilent, PortAnswered bool
}

// Orders are what is to be done after a look.
type Orders struct {
	AskAgent, TryPort bool // unless that is still under way
	AskAddresses      bool // the same
	Hangs, GoesOn     bool // people are to be told that it hangs, or does so no more
	Restart           bool
}

// Look takes what is seen, about each second, and brings the record up to date.
func (w *Watch) Look(now time.Duration, r Rules, s Sight, rec *api.GuestRecord) (o Orders) {
	first := !w.begun
	step := w.to(now)
	if s.Panicked {
		return w.awaitDump(step, s)
	}
	lives := !first && s.Signs != w.signs || s.AgentAnswered
	w.signs = s.Signs
	note(rec, r, s, lives)
	switch {
	case lives:
		o.GoesOn = w.hung
		w.silent, w.unanswered, w.hung = 0, 0, false
	case s.Excused || !rec.Agent:
	default:
		w.silent += step
		if s.AgentSilent {
			w.unanswered++
		}
		o.Hangs = !w.hung && w.silent >= volume.HungAfter && w.unanswered >= minUnanswered
		w.hung = w.hung || o.Hangs
		o.Restart = w.hung && restarts(r, s) && w.silent >= r.RestartHung
	}
	if !w.hung { // else it finds the questions that wait, should it go on
		o.AskAgent = (!rec.Agent || w.silent >= askAfter) && w.mayAsk(&w.agentAt, rec.Agent)
		o.TryPort = r.Port != 0 && rec.UpAtNS == 0 && w.mayAsk(&w.portAt, false)
		// Often at first, as the agent may start before the network does.
		if o.AskAddresses = rec.Agent && w.sum >= w.addressesAt; o.AskAddresses {
			w.addressesPause = min(max(askEvery, 2*w.addressesPause), askSeldom)
			w.addressesAt = w.sum + w.addressesPause
		}
	}
	return o
}

// awaitDump is Look for a guest that has panicked. It is reset whatever the rules say of hangs, but
// not while it writes a crash dump, however long that takes.
func (w *Watch) awaitDump(step time.Duration, s Sight) Orders {
	switch {
	case !w.panicked || s.Signs != w.signs:
		w.silent = 0
	case !s.Excused:
		w.silent += step
	}
	w.signs, w.panicked, w.hung = s.Signs, true, false
	return Orders{Restart: w.silent >= DumpPause}
}

// mayAsk says whether the time for the next question has come, and sets that for the one after it.
func (w *Watch) mayAsk(at *time.Duration, urgent bool) bool {
	if w.sum < *at {
		return false
	}
	if *at = w.sum + askEvery; w.sum >= eagerFor && !urgent {
		*at = w.sum + askSeldom
	}
	return true
}

func restarts(r Rules, s Sight) bool { return r.RestartHung > 0 && !s.Leaving }

// Hung says whether the guest hangs, for how long it has shown no sign of life, and in how many seconds it is restarted; 0: it isn't.
func (w *Watch) Hung(r Rules, s Sight) (hung bool, silent time.Duration, restartIn int) {
	if w.hung && restarts(r, s) {
		restartIn = seconds(r.RestartHung - w.silent)
	}
	return w.hung, w.silent, restartIn
}
