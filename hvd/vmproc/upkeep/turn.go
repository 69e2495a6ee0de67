package upkeep

import (
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// briefLasts is for how long what was told of other VMs counts. The daemon tells it each second.
const briefLasts = 10 * time.Second

// Turn is the wait of one boot for the VMs that are to be up before it. The zero value is ready.
//
//	it waits for a VM that       until
//	is up                        that has been so for the delay
//	is off, or was deleted       not at all: nothing would start that one
//	waits for its own turn       that is over; the timeout doesn't run meanwhile, or a whole chain would time out at once
//	isn't up for other reasons   the timeout
//
// The wait ends, since no VM waits for itself by way of others: hvd/volume refuses that.
type Turn struct {
	steps
	others  map[string]Other
	toldAt  time.Duration
	spent   time.Duration // of the timeout
	delayed time.Duration // since none of the others holds it up
	counts  *time.Duration
}

// Verdict says whether a boot waits.
type Verdict struct {
	Wait *api.Wait // nil: its turn has come
	// Sure says that Wait is worth an event: it rests on what was told, or nothing was told for long.
	Sure bool
	// Without are the VMs that aren't up although its turn has come.
	Without []api.Wait
}

// Tell takes how the other VMs are.
func (t *Turn) Tell(now time.Duration, others map[string]Other) { t.others, t.toldAt = others, now }

// Look says whether the boot still waits. It is called at least each second.
func (t *Turn) Look(now time.Duration, r Rules) Verdict {
	if step := t.to(now); t.counts != nil {
		*t.counts += step
	}
	awaited, absent, upFor := t.sort(now, r)
	if len(awaited) == 0 {
		t.counts = &t.delayed
		if left := r.Delay - max(upFor, t.delayed); left > 0 {
			return Verdict{Wait: &api.Wait{Reason: api.ReasonStartDelay, Seconds: seconds(left)}, Sure: true}
		}
		return Verdict{Without: absent}
	}
	t.counts, t.delayed = &t.spent, 0
	if t.spent >= r.Timeout {
		return Verdict{Without: append(awaited, absent...)}
	}
	first := awaited[0]
	first.Seconds = seconds(r.Timeout - t.spent)
	for _, w := range awaited {
		if w.Reason == api.ReasonStartWaits {
			t.counts, first.Seconds = nil, 0
		}
	}
	return Verdict{Wait: &first, Sure: t.others != nil || t.sum >= briefLasts}
}

// sort tells the VMs that are worth waiting for from those that won't come. upFor is for how long all the rest has been up; 0 if there is none.
func (t *Turn) sort(now time.Duration, r Rules) (awaited, absent []api.Wait, upFor time.Duration) {
	anyUp := false
	for _, name := range r.After {
		o, told := t.others[name]
		if !told || now-t.toldAt > briefLasts {
			o.NotUp = api.ReasonNotRunning
		}
		switch w := (api.Wait{For: name, Reason: o.NotUp, Port: o.Port}); o.NotUp {
		case "":
			if !anyUp || o.UpFor < upFor {
				anyUp, upFor = true, o.UpFor
			}
		case api.ReasonSwitchedOff, api.ReasonNotFound:
			absent = append(absent, w)
		default:
			awaited = append(awaited, w)
		}
	}
	return awaited, absent, upFor
}
