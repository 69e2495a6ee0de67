package eventtext

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// startGrace is how long a VM that was just started may be without protection before that counts: its memory is being copied.
	startGrace = 5 * time.Minute
	// together is how far apart VMs' outages may begin and end to be one: a host takes its VMs over one after the other.
	together = time.Minute
	// maxNames is how many VMs a sentence names.
	maxNames = 4
)

// history is what the events of a host say about one of its VMs, up to some time.
type history struct {
	vm      string
	words   api.Values
	role    string
	why     api.Event // that told the last suspicion
	ended   time.Time // the copy here came to its end, which nobody wanted; zero: it didn't
	stood   time.Time // this host noticed that the counter of the other host stands still; zero: it didn't
	watched bool      // this host knew that the other host lived, and has had the volume since
	started bool      // it is without protection because it was just started
	alone   *period   // it runs without protection
	still   *period   // it stands still, since the volume doesn't answer
	down    *period   // it was down, and starts again
	idle    *period   // it waits for its turn to start, or hangs
	parked  *period   // it was shut down with this host
	judged  *period   // it is down by a verdict, or has crashed
	list    *[]api.Outage
}

// outages returns the places of the periods in which the VM is down.
func (h *history) outages() []**period {
	return []**period{&h.still, &h.down, &h.parked, &h.idle, &h.judged}
}

// period is an outage that lasts.
type period struct {
	from      *time.Time
	now, then string // what is said of the VM while it lasts, and when it is over
}

// Outages finds the times in which VMs were down, or ran on this host without protection, in its
// events, which are in the order of their times. Each is of one VM and has no Text: see Join.
//
// The replicas' events give exact times. The host adds a verdict (verdicts.go) wherever they would
// contradict its status.
func Outages(events []api.Event, partner string) []api.Outage {
	list := []api.Outage{}
	vms := map[string]*history{}
	shutdown := "" // the cause of the last one
	for _, e := range events {
		e = Recognize(e)
		if e.VM == "" {
			switch e.Reason {
			case api.ReasonHostStarted:
				for _, h := range vms {
					h.restarted(e.At)
				}
			case api.ReasonShutdownBegins:
				shutdown = e.Values.Get("detail")
			case api.ReasonPartnerDown:
				for _, h := range vms {
					h.watched = true
				}
			}
			continue
		}
		h := vms[e.VM]
		if h == nil {
			h = &history{vm: e.VM, list: &list}
			vms[e.VM] = h
		}
		h.words = wording(e, partner, api.Values{})
		h.park(e, shutdown)
		h.take(e)
		h.follow(e)
	}
	for _, h := range vms {
		h.lasts(h.alone, api.ImportantRisk)
		for _, p := range h.outages() {
			h.lasts(*p, api.ImportantOutage)
		}
	}
	slices.SortStableFunc(list, order)
	return list
}

// order is that of the times in which outages began, or else ended.
func order(a, b api.Outage) int {
	return cmp.Or(begin(a).Compare(begin(b)), strings.Compare(strings.Join(a.VMs, " "), strings.Join(b.VMs, " ")))
}

func begin(o api.Outage) time.Time {
	if o.From != nil {
		return *o.From
	}
	if o.To != nil {
		return *o.To
	}
	return time.Time{}
}

// unprotected are the roles of a copy that runs, and that the death of its host would end.
var unprotected = []string{"solo", "seeding", "gating", "pairing", "resolving"}

func (h *history) take(e api.Event) {
	h.tend(e)
	switch e.Reason {
	case pair.ReasonVolumeLost:
		if h.role != "primary" && !slices.Contains(unprotected, h.role) {
			break
		}
		h.still = &period{&e.At, "is stalled: the volume doesn't answer", "was stalled: the volume didn't answer"}
	case pair.ReasonVolumeBack:
		h.end(&h.still, e.At, api.ImportantOutage)
		h.watched = false
	case pair.ReasonOwnerLives:
		h.watched, h.stood = true, time.Time{}
	case pair.ReasonOwnerStill:
		h.stood = e.At
	case api.ReasonProcessEnded, api.ReasonProcessFailed:
		h.died(e.At)
	}
	if e.From == "" {
		return
	}
	before := h.role
	h.role = e.Role
	switch {
	case e.Role == "consuming":
		h.why = e
		h.why.Cause = cmp.Or(e.Cause, e.What)
	case e.Role == "starting":
		h.starts(e)
	case e.Role == "resolving":
		h.runsAlone(e.At, e)
	case e.Role == "solo" && e.From == "fencing":
		h.end(&h.down, e.At, api.ImportantOutage)
		h.end(&h.judged, e.At, api.ImportantOutage)
		if h.started {
			h.alone = &period{&e.At, "runs without protection until the state transfer ends", "ran without protection after its start"}
			break
		}
		h.runsAlone(e.At, h.why)
	case e.Role == "primary", e.Role == "secondary":
		h.end(&h.alone, e.At, api.ImportantRisk)
		h.started = false
	case e.Role == "standby":
		h.end(&h.alone, e.At, api.ImportantRisk)
		h.end(&h.still, e.At, api.ImportantOutage)
		h.ended = time.Time{}
		if e.Reason == pair.ReasonVolumeWentBack || e.Reason == pair.ReasonCopyCrashed && slices.Contains(unprotected, before) {
			h.ended = e.At
		}
	}
}

// died takes in that the VM's process has ended. One that ends as it should has given its copy up before.
func (h *history) died(at time.Time) {
	if slices.Contains(unprotected, h.role) {
		h.ended = at
	}
	h.end(&h.alone, at, api.ImportantRisk)
	h.end(&h.still, at, api.ImportantOutage)
	h.role = ""
}

// starts notes that the VM starts from its disks, and whether it was down against everybody's will.
func (h *history) starts(e api.Event) {
	h.started = true
	if e.CauseReason != pair.ReasonRanAlone && e.CauseReason != pair.ReasonOwnerDead && e.CauseReason != pair.ReasonStateLost {
		return
	}
	h.down = &period{nil, "is down, and starts again", "was down, and started again on " + h.words.Get("here")}
	from := h.ended
	if e.CauseReason == pair.ReasonOwnerDead && h.watched {
		from = h.stood
	}
	if h.judged != nil && h.judged.from.Before(from) {
		from = *h.judged.from
	}
	h.judged, h.stood = nil, time.Time{} // it is the same outage
	if !from.IsZero() {
		h.down.from = &from
	}
}

// runsAlone notes that the VM lost its protection, and the event that told why.
func (h *history) runsAlone(at time.Time, why api.Event) {
	h.started = false
	if h.alone != nil {
		return // the first reason counts
	}
	now, then := tenses(why.CauseReason, why.Cause, h.words)
	h.alone = &period{&at, because("runs without protection", now), because("ran without protection", then)}
}

func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}

// restarted takes in that the host has started anew. When it had ended nobody has told.
func (h *history) restarted(at time.Time) {
	if h.alone != nil && !h.started {
		h.alone.then += "; then " + h.words.Get("here") + " restarted"
	}
	h.end(&h.alone, at, api.ImportantRisk)
	h.end(&h.still, at, api.ImportantOutage)
	h.end(&h.idle, at, api.ImportantOutage)
	h.down, h.role, h.ended, h.started = nil, "", time.Time{}, false
	h.watched, h.stood = false, time.Time{}
}

// end ends a period, if there is one.
func (h *history) end(p **period, at time.Time, importance string) {
	o := *p
	*p = nil
	if o == nil || importance == api.ImportantRisk && h.started && at.Sub(*o.from) < startGrace {
		return
	}
	*h.list = append(*h.list, api.Outage{VMs: []string{h.vm}, From: o.from, To: &at, Importance: importance, Predicate: o.then})
}

// lasts notes a period that hasn't ended.
func (h *history) lasts(p *period, importance string) {
	if p != nil && !(importance == api.ImportantRisk && h.started) {
		*h.list = append(*h.list, api.Outage{VMs: []string{h.vm}, From: p.from, Importance: importance, Predicate: p.now})
	}
}

// Join merges the outages of both hosts. Those of several VMs that have one reason become one, with a Text. The lists are
// those of journals, which keep 1,000 events.
func Join(lists ...[]api.Outage) []api.Outage {
	all := joinParked(slices.Concat(lists...))
	slices.SortStableFunc(all, order)
	joined := []api.Outage{}
	recent := 0 // those before it began too early for all that are still to come
	for _, o := range all {
		for recent < len(joined) && begin(o).Sub(begin(joined[recent])) > together {
			recent++
		}
		i := slices.IndexFunc(joined[recent:], func(j api.Outage) bool {
			return (j.Predicate == o.Predicate || twice(j, o)) && near(j.From, o.From) && near(j.To, o.To)
		})
		if i < 0 {
			o.VMs = slices.Clone(o.VMs)
			joined = append(joined, o)
			continue
		}
		j := &joined[recent+i]
		for _, vm := range o.VMs {
			if !slices.Contains(j.VMs, vm) {
				j.VMs = append(j.VMs, vm)
			}
		}
		if j.To != nil && j.To.Before(*o.To) {
			j.To = o.To
		}
	}
	for i := range joined {
		predicate := joined[i].Predicate
		if len(joined[i].VMs) > 1 {
			predicate = plural(predicate)
		}
		joined[i].Text = names(joined[i].VMs) + " " + predicate + "."
	}
	return joined
}

// twice reports whether a VM's outage overlaps an earlier one, as when both hosts have recorded it.
func twice(earlier, o api.Outage) bool {
	overlaps := earlier.To == nil || begin(o).Before(*earlier.To)
	return overlaps && earlier.Importance == outage && o.Importance == outage && slices.Equal(earlier.VMs, o.VMs)
}

// plural is a predicate of several VMs.
func plural(predicate string) string {
	verb, rest, _ := strings.Cut(predicate, " ")
	if more, ok := map[string]string{"is": "are", "was": "were", "runs": "run", "waits": "wait", "hangs": "hang"}[verb]; ok {
		verb = more
	}
	their := strings.NewReplacer("and starts again", "and start again", "after its start", "after their start", "its turn", "their turn", "with its host", "with their host")
	return strings.TrimSpace(verb + " " + their.Replace(rest))
}

func near(a, b *time.Time) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Sub(*b).Abs() <= together
}

func names(vms []string) string {
	if n := len(vms); n > maxNames {
		vms = append(slices.Clone(vms[:maxNames-1]), fmt.Sprintf("%d others", n-maxNames+1))
	}
	last := len(vms) - 1
	if last <= 0 {
		return strings.Join(vms, "")
	}
	return strings.Join(vms[:last], ", ") + " and " + vms[last]
}
