package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// A VM that has just started is unprotected for a while. That counts as an outage only after
// seedWithin if no state transfer has begun, and otherwise after copyWithin.
const seedWithin, copyWithin = 10 * time.Second, 5 * time.Minute

// pendingFor is how long a start, a failover or a silent process may take before it is an outage.
const pendingFor = 15 * time.Second

// Trends has each VM's availability, and since when it has held. It is replaced, never changed.
type Trends map[string]trend

type trend struct {
	is    api.Availability
	since time.Time
}

// After returns the trends with a status whose VMs were listed at the time at.
func (t Trends) After(s api.Status, at time.Time) Trends {
	next := Trends{}
	for _, v := range s.VMs {
		next[v.Name] = t[v.Name]
		if t[v.Name].is != v.Availability {
			next[v.Name] = trend{v.Availability, at}
		}
	}
	return next
}

// logged is what a host's events show of a VM.
type logged struct {
	lasts       api.Availability // the worst of its ongoing outages, or empty
	last        time.Time        // of its newest event
	unannounced bool             // its role or verdict changed after the last "is protected"
}

func readLog(events []api.Event) map[string]logged {
	log := map[string]logged{}
	for _, e := range events {
		l := log[e.VM]
		changed := e.From != "" || e.Reason == api.ReasonIsUnprotected || e.Reason == api.ReasonIsDown
		l.last, l.unannounced = e.At, changed || l.unannounced && e.Reason != api.ReasonIsProtected
		log[e.VM] = l
	}
	for _, o := range eventtext.Outages(events, "") {
		if l := log[o.VMs[0]]; o.To == nil && l.lasts != api.VMDown {
			l.lasts = availabilityIn(o)
			log[o.VMs[0]] = l
		}
	}
	return log
}

func availabilityIn(o api.Outage) api.Availability {
	if o.Importance == api.ImportantOutage {
		return api.VMDown
	}
	return api.VMUnprotected
}

// Record returns the events that a host must add so that its events and outages agree with the
// status s, whose VMs were listed at the time at. t must already include s. A VM with a newer event
// is left to the next call.
func (t Trends) Record(s api.Status, at time.Time, events []api.Event) (added []api.Event) {
	log := readLog(events)
	vms := slices.Clone(s.VMs)
	for name := range log {
		if _, defined := t[name]; !defined { // it was deleted or renamed
			vms = append(vms, api.VMStatus{VM: api.VM{Name: name}, Availability: api.VMOff})
		}
	}
	for _, v := range vms {
		l, since := log[v.Name], cmp.Or(t[v.Name].since, at)
		e := api.Event{At: since, VM: v.Name, Kind: api.EventGuest, Reason: missing(s.Host.Name, v, l, at.Sub(since))}
		ahead := l.last.Sub(at) // by more than a minute if the clock was set back
		if e.Reason == "" || ahead > 0 && ahead < time.Minute {
			continue
		}
		if l.last.After(since) && ahead <= 0 {
			e.At = l.last
		}
		if e.Reason == api.ReasonIsDown || e.Reason == api.ReasonIsUnprotected {
			e.CauseReason, e.Values = v.Reason, api.ValuesOf("detail", v.Line)
		}
		if v.Is == api.IsUnseen || v.Is == api.IsDown && s.Host.Peer != "" && s.Host.Session != "ok" {
			e.CauseReason = api.ReasonMayRunElsewhere
		}
		added = append(added, eventtext.Render(e))
	}
	return added
}

// missing returns the reason of the event that the log lacks, or "". The verdict has held for age.
func missing(host string, v api.VMStatus, l logged, age time.Duration) api.Reason {
	is := v.Availability
	if is == api.VMPending && age >= pendingFor && (v.RunsOn != "" || v.Is == api.IsMute) {
		is = api.VMDown
	}
	switch {
	case is == api.VMOff, v.RunsOn != "" && v.RunsOn != host: // the partner records its own VMs
		if l.lasts != "" && v.Is != api.IsStopping {
			return api.ReasonOutageOver
		}
	case is == l.lasts, v.Is == api.IsWaiting: // the host that waits has logged that
	case is == api.VMProtected && (l.lasts != "" || l.unannounced):
		return api.ReasonIsProtected
	case is == api.VMDown:
		return api.ReasonIsDown
	case is == api.VMUnprotected:
		if l.lasts != "" || v.Role == "primary" || age >= copyWithin || age >= seedWithin && v.Is != api.IsCopying {
			return api.ReasonIsUnprotected
		}
	}
	return ""
}

// Close ends the partner's ongoing outages that this host knows to be over. The partner's list is
// seconds old, or dates from before its failure.
func (t Trends) Close(theirs []api.Outage) []api.Outage {
	theirs = slices.Clone(theirs)
	for i, o := range theirs {
		now := t[strings.Join(o.VMs, "")]
		over := now.is == api.VMProtected || now.is == api.VMOff || now.is == api.VMUnprotected && availabilityIn(o) == api.VMDown
		if o.To == nil && over && (o.From == nil || now.since.After(*o.From)) {
			theirs[i].To = &now.since
		}
	}
	return theirs
}
