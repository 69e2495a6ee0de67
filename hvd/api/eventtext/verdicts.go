package eventtext

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// verdicts are the events by which a host records the verdict of its status. Their detail is the
// VM's line there.
var verdicts = []Sentence{
	{Reason: api.ReasonIsProtected, Importance: change, Line: "is protected", Text: "{vm} is protected, with its secondary on {there}."},
	{Reason: api.ReasonIsUnprotected, Importance: risk, Line: "is unprotected: it {detail}", Text: "{vm} {detail}.", Cure: seeStatus},
	{Reason: api.ReasonIsDown, Importance: outage, Line: "is down: it {detail}", Text: "{vm} {detail}.", Cure: seeStatus},
	{Reason: api.ReasonOutageOver, Importance: detail, Line: "its outage on this host is over", Text: "The outage of {vm} on {here} is over."},
}

const seeStatus = "See duet status."

// EndCause describes why a guest has ended, such as "it panicked: out of memory".
func EndCause(end api.GuestEnd) string {
	return api.OneLine(because(cmp.Or(causes[end.Cause].line, string(end.Cause)), end.Line))
}

// follow applies a verdict, or a guest's crash. A verdict ends the periods that contradict it.
func (h *history) follow(e api.Event) {
	_, why, _ := strings.Cut(e.Values.Get("detail"), ": ")
	if e.Reason == api.ReasonGuestCrashed {
		why = EndCause(api.GuestEnd{Cause: e.CauseReason, Line: e.Values.Get("detail")})
	}
	now, then := tenses(e.CauseReason, why, h.words)
	switch e.Reason {
	case api.ReasonIsDown, api.ReasonGuestCrashed:
		p := &period{&e.At, because("is down", now), because("was down", then)}
		if e.CauseReason == api.ReasonMayRunElsewhere {
			p.now, p.then = because("may be down", now), because("may have been down", then)
		}
		h.judged = cmp.Or(h.judged, p)
	case api.ReasonIsUnprotected:
		h.serves(e.At)
		from := cmp.Or(h.alone, &period{from: &e.At}).from
		h.alone, h.started = &period{from, because("runs without protection", now), because("ran without protection", then)}, false
	case api.ReasonIsProtected, api.ReasonOutageOver:
		h.serves(e.At)
		h.end(&h.alone, e.At, api.ImportantRisk)
	}
}

// serves ends all periods in which the VM was down.
func (h *history) serves(at time.Time) {
	for _, p := range h.outages() {
		h.end(p, at, api.ImportantOutage)
	}
}

// repeatWithin is how far apart two hosts may notice the same thing.
const repeatWithin = 30 * time.Second

// MarkRepeats lowers the second report of something that both hosts see, such as a fault of the
// mirror, to api.ImportantDetail. events are those of both hosts, in the order of their times.
func MarkRepeats(events []api.Event) {
	var firsts []api.Event // that no event has repeated yet
	for i, e := range events {
		if e.Reason != api.ReasonIsDown && !slices.ContainsFunc(mirror, func(s Sentence) bool { return s.fits(e) }) {
			continue
		}
		firsts = slices.DeleteFunc(firsts, func(f api.Event) bool { return e.At.Sub(f.At) > repeatWithin })
		n := slices.IndexFunc(firsts, func(f api.Event) bool {
			// A resync's line has the time that is left.
			return f.Host != e.Host && f.VM == e.VM && f.Reason == e.Reason && (f.What == e.What || e.Reason == api.ReasonMirrorResyncing)
		})
		if n < 0 {
			firsts = append(firsts, e)
			continue
		}
		events[i].Importance, firsts = api.ImportantDetail, slices.Delete(firsts, n, n+1)
	}
}
