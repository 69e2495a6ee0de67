package judge

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// AgreeWithin is how long a host's reports may contradict its status. It samples every 5 s.
	AgreeWithin = 15 * time.Second
	// toldWithin is the same for the partner's outages, which arrive every 20 s.
	toldWithin = AgreeWithin + 20*time.Second
	// SilentFor is how long clients may get no answer without an outage being listed.
	SilentFor = 25 * time.Second
	// AlertAfter must be the pair's setting alerts.after_minutes.
	AlertAfter = time.Minute
)

// Reports are all that a host shows of the VM.
type Reports struct {
	Status  api.Status
	Events  []api.Event // of this host
	Outages []api.Outage
	Alerts  api.Alerts
	Metrics string // in Prometheus's text format
}

// spell is a time in which all of a host's answers had one verdict.
type spell struct {
	is          api.Availability
	from, until time.Time
	broken      map[string]time.Time // since when each claim has been false
}

// silence is a time in which no client was answered.
type silence struct {
	from, until time.Time
	listed      bool
}

// verdictOf derives the availability from the fields that scripts of release 0.3.0 read. It returns
// "" for the conditions that leave it open.
func verdictOf(v api.VMStatus) api.Availability {
	if v.Grade == api.Broken {
		return api.VMDown
	}
	return map[api.Condition]api.Availability{
		api.IsProtected: api.VMProtected, api.IsOff: api.VMOff, api.IsWaiting: api.VMDown,
		api.IsAlone: api.VMUnprotected, api.IsCopying: api.VMUnprotected, api.IsChosen: api.VMUnprotected,
	}[v.Is]
}

// Compare takes a host's answers to requests that were sent from the time asked on.
func (j *Judge) Compare(asked time.Time, host int, r Reports) {
	j.compareClients(asked, r.Outages)
	now := &j.spells[host]
	if len(r.Status.VMs) == 0 {
		*now = spell{}
		return
	}
	v, name := r.Status.VMs[0], r.Status.Host.Name
	if want := verdictOf(v); want != "" && want != v.Availability {
		j.broken(8, "host %s calls the VM %s, and it %s", name, v.Availability, v.Line)
	}
	if now.is != v.Availability || asked.Sub(now.until) > AgreeWithin/2 {
		*now = spell{is: v.Availability, from: asked, broken: map[string]time.Time{}}
	}
	now.until = asked
	j.Counts.Compared++
	for _, c := range j.claims(host, r) {
		since, was := now.broken[c.text]
		switch {
		case c.holds:
			delete(now.broken, c.text)
		case !was:
			now.broken[c.text] = asked
		case asked.Sub(later(since, j.harmed)) > c.within:
			j.broken(8, "host %s has called the VM %s for %v (it %s), but not so: %s\noutages: %s",
				name, now.is, asked.Sub(now.from), v.Line, c.text, describe(r.Outages))
		}
	}
}

// claim must not be false for longer than within.
type claim struct {
	text   string
	holds  bool
	within time.Duration
}

func (j *Judge) claims(host int, r Reports) []claim {
	s, v, now, other := r.Status, r.Status.VMs[0], j.spells[host], j.spells[1-host]
	here, apart := v.RunsOn == s.Host.Name, s.Host.Session != "ok"
	listedWithin := toldWithin
	if here {
		listedWithin = AgreeWithin
	}
	lasts := func(importance string) bool {
		return slices.ContainsFunc(r.Outages, func(o api.Outage) bool { return o.To == nil && o.Importance == importance })
	}
	metric := func(name string, value int) bool {
		return strings.Contains(r.Metrics, fmt.Sprintf("\nduet_vm_%s{vm=%q} %d\n", name, v.Name, value))
	}
	announced := lastAnnouncement(r.Events)
	transfers := v.Is == api.IsCopying && !v.Replicated // which is no outage after a start
	planned := v.Unprotected || v.Is == api.IsCopying || v.Is == api.IsWaiting || v.Replicated || j.inMaintenance()
	list := []claim{
		{"its partner has the same verdict", apart || now.until.Sub(other.until) > AgreeWithin/2 || other.is == now.is, AgreeWithin},
		{"no event calls it protected", now.is == api.VMProtected || announced.Sub(now.from) < NoticedWithin || now.until.Sub(announced) < NoticedWithin, 0},
		{"its failover has an alert", v.Failover == nil || alerted(r.Alerts, api.AlertFailover, v.Failover.At), AgreeWithin},
	}
	switch now.is {
	case api.VMProtected:
		return append(list,
			claim{"no outage lasts", !lasts(api.ImportantRisk) && !lasts(api.ImportantOutage), AgreeWithin},
			claim{"the events end with its protection", !here || !announced.IsZero(), AgreeWithin},
			claim{"the metrics call it protected", metric("protected", 1), AgreeWithin})
	case api.VMOff:
		return append(list,
			claim{"no outage lasts", !lasts(api.ImportantRisk) && !lasts(api.ImportantOutage), AgreeWithin},
			claim{"the metrics want no protection", metric("protection_wanted", 0), AgreeWithin})
	case api.VMUnprotected:
		return append(list,
			claim{"a time without protection lasts", lasts(api.ImportantRisk) || transfers, listedWithin},
			claim{"the metrics call it unprotected", metric("protected", 0), AgreeWithin},
			claim{"an alert is active", planned || len(r.Alerts.Active) > 0, AlertAfter + AgreeWithin})
	case api.VMDown:
		failed := strings.Contains(r.Metrics, fmt.Sprintf("duet_vm_state{state=%q,vm=%q} 1", v.State, v.Name))
		return append(list,
			claim{"an outage lasts", lasts(api.ImportantOutage) || apart && !here && (v.RunsOn != "" || v.Is == api.IsWaiting), listedWithin},
			claim{"the metrics have its state", failed, AgreeWithin},
			claim{"it has an alert", planned || alerted(r.Alerts, api.AlertVMDown, now.until), AlertAfter + AgreeWithin})
	}
	return list
}

func (j *Judge) inMaintenance() bool {
	return slices.ContainsFunc(j.facts.Hosts[:], func(h Host) bool { return h.Drained || h.Leaving })
}

// lastAnnouncement returns the time of the event that calls the VM protected, or the zero time if
// its role has changed or it was in trouble since then.
func lastAnnouncement(events []api.Event) (at time.Time) {
	for _, e := range events {
		switch {
		case e.Reason == api.ReasonIsProtected, e.Reason == pair.ReasonProtected && e.Importance != api.ImportantDetail:
			at = e.At
		case e.From != "", e.Reason == api.ReasonIsUnprotected, e.Reason == api.ReasonIsDown:
			at = time.Time{}
		}
	}
	return at
}

// alerted reports whether an alert is active, or has been since the time at.
func alerted(all api.Alerts, reason api.Reason, at time.Time) bool {
	return slices.ContainsFunc(slices.Concat(all.Active, all.Resolved), func(a api.Alert) bool {
		return a.Reason == reason && (a.Until == nil || !a.Until.Before(at))
	})
}

// compareClients requires that some host lists an outage for a long silence. Only the time counts
// in which a host has had a status.
func (j *Judge) compareClients(now time.Time, outages []api.Outage) {
	s := &j.silence
	watched := now.Sub(s.until) < AgreeWithin/2
	if !watched || j.facts.Stopped || j.served.After(s.from) {
		*s = silence{from: now}
	}
	s.until = later(s.until, now)
	overlaps := func(o api.Outage) bool {
		return o.Importance == api.ImportantOutage && (o.To == nil || o.To.After(s.from))
	}
	switch {
	case s.listed || now.Sub(s.from) < NoticedWithin:
	case slices.ContainsFunc(outages, overlaps):
		s.listed = true
		j.Counts.Listed++
	case now.Sub(s.from) > SilentFor:
		j.unlisted = fmt.Sprintf("no client was served for %v, and no host lists an outage: %s", now.Sub(s.from), describe(outages))
	}
}

func describe(outages []api.Outage) (text string) {
	for _, o := range outages[max(0, len(outages)-5):] {
		text += fmt.Sprintf("\n%v to %v: %s", o.From, o.To, o.Text)
	}
	return text
}
