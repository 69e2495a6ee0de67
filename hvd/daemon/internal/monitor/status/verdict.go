package status

import (
	"cmp"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// condition is a VM's state. The worst comes first.
type condition int

const (
	down condition = iota
	unbootable
	looping
	crashed
	unseen
	hindered
	hung
	panicked
	mute
	waiting
	alone
	unmirrored
	deaf
	taken
	stopping
	starting
	parked
	copying
	resyncing
	chosen
	unfinished
	lagging
	slowed
	preparing
	protected
	off
)

// conditions has each condition's API word and availability, its state and label for display, and
// its phrase for one VM and for several. The API calls a lagging or slowed VM protected, as a
// failover would lose nothing.
var conditions = [...]struct {
	word         api.Condition
	availability api.Availability
	state, label string
	one, more    string
}{
	down:       {api.IsDown, api.VMDown, failure, "down", "doesn't run", "don't run"},
	unbootable: {api.IsUnbootable, api.VMDown, failure, "unbootable", "can't start", "can't start"},
	looping:    {api.IsBootLoop, api.VMDown, failure, "boot loop", "stays off", "stay off"},
	crashed:    {api.IsCrashed, api.VMDown, failure, "crashed", "has crashed, and stays off", "have crashed, and stay off"},
	unseen:     {api.IsUnseen, api.VMDown, failure, "unreachable", "may be down", "may be down"},
	hindered:   {api.IsHindered, api.VMDown, failure, "stalled", "is stalled", "are stalled"},
	hung:       {api.IsHung, api.VMDown, failure, "hung", "hangs", "hang"},
	panicked:   {api.IsHung, api.VMDown, failure, "panicked", "has crashed", "have crashed"},
	mute:       {api.IsMute, api.VMPending, warning, "not responding", "may run, but doesn't respond", "may run, but don't respond"},
	waiting:    {api.IsWaiting, api.VMDown, warning, "waiting", "waits for its turn to start", "wait for their turn to start"},
	alone:      {api.IsAlone, api.VMUnprotected, warning, "unprotected", "runs without protection", "run without protection"},
	unmirrored: {api.IsAlone, api.VMUnprotected, warning, "unprotected", "runs without protection", "run without protection"},
	deaf:       {api.IsDeaf, api.VMUnprotected, warning, "not shutting down", "doesn't shut down", "don't shut down"},
	taken:      {api.IsTaken, api.VMPending, warning, "failover", "is failing over", "are failing over"},
	stopping:   {api.IsStopping, api.VMOff, warning, "stopping", "is being switched off", "are being switched off"},
	starting:   {api.IsStarting, api.VMPending, warning, "starting", "is starting", "are starting"},
	parked:     {api.IsWaiting, api.VMDown, warning, "waiting", "is shut down until a host can run it", "are shut down until a host can run them"},
	copying:    {api.IsCopying, api.VMUnprotected, warning, "state transfer", "isn't protected yet", "aren't protected yet"},
	resyncing:  {api.IsCopying, api.VMUnprotected, warning, "resync", "isn't protected yet", "aren't protected yet"},
	chosen:     {api.IsChosen, api.VMUnprotected, warning, "unprotected", "runs without protection", "run without protection"},
	unfinished: {api.IsUnfinished, api.VMOff, warning, "incomplete", "can't start yet", "can't start yet"},
	lagging:    {api.IsProtected, api.VMProtected, warning, "lagging", "has a lagging secondary", "have lagging secondaries"},
	slowed:     {api.IsProtected, api.VMProtected, warning, "slowed down", "is slowed down", "are slowed down"},
	preparing:  {api.IsPreparing, api.VMOff, fine, "preparing", "can't start yet", "can't start yet"},
	protected:  {api.IsProtected, api.VMProtected, fine, "protected", "is protected", "are protected"},
	off:        {api.IsOff, api.VMOff, fine, "off", "is switched off", "are switched off"},
}

// grade decides the exit status of duet status.
func (c condition) grade() api.Grade {
	switch row := conditions[c]; {
	case row.state == failure:
		return api.Broken
	case row.state == fine, row.word == api.IsProtected:
		return api.Fine
	}
	return api.Missing
}

// verdict is a VM's condition, its reason, and since when that reason holds.
type verdict struct {
	is      condition
	why     string
	reason  api.Reason
	since   *time.Time
	on, by  string // the hosts of its primary and its secondary
	fix     string // empty: the condition's
	booting bool   // there is no guest yet
	cutOff  bool   // clients can't reach its host
	end     *api.GuestEnd

	availability api.Availability
	survivesHost bool
}

// verdict is the only place that decides how a VM is. Status, events, outages, alerts, metrics and
// web UI are derived from its result. It begins with what the replicas report, and each later step
// can only make that worse.
func (f Facts) verdict(v api.VM) verdict {
	d := f.Lags.judge(v, f.byReplicas(v))
	if c, exposed := f.exposure(); exposed {
		d.survivesHost = false
		if conditions[d.is].availability == api.VMProtected {
			d.is, d.why, d.fix, d.reason, d.since = unmirrored, Lower(c.Text), c.Fix, c.Reason, nil
		}
		if d.is == unmirrored && c.Reason == api.ReasonMirrorResyncing {
			d.is = resyncing
		}
	}
	d = d.afterEnd(f.lastEnd(v))

	d.availability = conditions[d.is].availability
	if d.is == deaf && d.survivesHost {
		d.availability = api.VMProtected
	}
	for _, h := range f.unfitHosts() {
		if h.Name == d.on && fitness.CutOff(h.UnfitReason) {
			d.cutOff, d.availability, d.reason = true, api.VMDown, cmp.Or(d.reason, h.UnfitReason)
		}
	}
	return d
}

// lastEnd returns the last unrequested end of a VM's guest that either host remembers, or nil.
func (f Facts) lastEnd(v api.VM) *api.GuestEnd {
	replicas := []api.Copy{{VMState: v.VMState}} // v.Copy would drop the console's lines
	if c := f.partnerCopy(v.Name); c != nil {
		replicas = append(replicas, *c)
	}
	return api.LastEnd(replicas...)
}

// afterEnd corrects the verdict on a VM whose guest has crashed. The crash record counts only while
// the replicas agree with it, because a partner of release 0.3.0 doesn't update it.
func (d verdict) afterEnd(end *api.GuestEnd) verdict {
	d.end = end
	switch {
	case end == nil:
		return d
	case end.State == api.EndOff && d.is == off:
		d.is = crashed
	case end.State == api.EndPanicked && d.on != "" && !d.booting && d.is >= hung:
		d.is = panicked
	default:
		return d
	}
	d.why, d.reason, d.since, d.fix = eventtext.EndCause(*end), end.Cause, nil, ""
	return d
}
