// Package status summarizes a pair in a sentence, and gives each VM and each component a state, a
// text and a fix.
//
// # Place
//
// Pure: package monitor gathers Facts, and the API, the web UI and duet status show the result.
//
// # How the sentence is found
//
// Each VM gets one verdict (verdict.go). The sentence is about the worst condition, and names all
// VMs that are in it for the same reason. It is about the hosts only if no VM is in trouble.
package status

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/doubt"
)

type Facts struct {
	Now     time.Time
	Host    api.Host
	Partner *api.Partner // the partner's last report, or nil
	VMs     []api.VM
	// ReleaseDate is that of this host's release, in the form of api.ReleaseDate, or empty.
	ReleaseDate string
	// Unknown is why the VMs aren't known, or empty.
	Unknown string
	// Off marks those Unread VMs that are off according to the volume.
	Off map[string]bool
	// Lags are the VMs whose secondaries have lately been too slow.
	Lags Lags

	// Mirror is nil if the pair has none.
	Mirror *api.Mirror

	Backups Backups
	// Spool is nil until it has been read.
	Spool *api.Spool
	// WriteErrors are those that may have cost data.
	WriteErrors doubt.Ledger
	// Outdated is nil unless the volume lacks data.
	Outdated *api.Outdated
	// Interrupted are the VMs that would run if the volume weren't outdated.
	Interrupted []string

	Probes Probes
	// Reported are the partner's components as it last reported them. Current means that the report
	// is recent, and from the present session.
	Reported []api.Component
	Current  bool
}

const fine, warning, failure = api.StateOK, api.StateWarning, api.StateFailed

const (
	cableDown     = "The direct cable is down, and replication uses the management network"
	unsafeStorage = "The storage isn't safe"
)

// Of derives the status from the facts.
func Of(f Facts) api.Status {
	s := api.Status{At: f.Now, Host: f.Host, Partner: f.Partner, VMs: []api.VMStatus{}, Outdated: f.Outdated, Spool: f.Spool}
	s.Loads, s.VolumeBytes, s.VolumeFreeBytes = f.Probes.Loads, f.Probes.VolumeBytes, f.Probes.FreeBytes
	verdicts := make([]verdict, len(f.VMs))
	for i, v := range f.VMs {
		verdicts[i] = f.verdict(v)
		s.VMs = append(s.VMs, f.describe(v, verdicts[i]))
	}
	s.Grade, s.Sentence, s.Since, s.More = f.hosts(verdicts)
	if s.Sentence == "" {
		s.Grade, s.Sentence, s.Since, s.More = f.worst(verdicts)
	}
	f.unfit(&s)
	f.power(&s)
	if s.Grade == api.Fine && f.Host.Path == api.PathManagement {
		s.Grade, s.More = api.Missing, cableDown+": check the cable at both ends"
	}
	if risk := f.Host.VolumeRisk; risk != "" { // the grade stays: scripts rely on it
		s.More = strings.TrimPrefix(s.More+". "+because(unsafeStorage, risk), ". ")
	}
	s.Components = f.components(s.VMs)
	f.mirror(&s)
	endangered(&s)
	f.alerts(&s)
	s.State, s.OldRelease = overall(s), f.oldRelease()
	return s
}

// describe combines a verdict, this host's replica, and what only the primary's host knows.
func (f Facts) describe(v api.VM, d verdict) api.VMStatus {
	c, lag := conditions[d.is], v.LagMS
	if p := f.there(v.Name); p != nil {
		lag, v.Address, v.ClockBehindSeconds = p.LagMS, p.Address, p.ClockBehindSeconds
		v.Waits, v.Hung, v.Up, v.UpSeconds, v.NotUpReason = p.Waits, p.Hung, p.Up, p.UpSeconds, p.NotUpReason
		v.Offloads, v.MemoryCycleSeconds, v.Checkpoints = p.Offloads, p.MemoryCycleSeconds, p.Checkpoints
		v.ChangesCD = p.ChangesCD
		v.Screen = v.Screen || p.Offloads // machine version 5 always has one
		v.GuestAgent, v.GuestAddresses = p.GuestAgent, p.GuestAddresses
		if d.is == copying { // else the partner's report is out of date
			v.CopyPercent, v.CopySecondsLeft, v.CopyQueued = p.CopyPercent, p.CopySecondsLeft, p.CopyQueued
		}
	}
	v.DiskWork = f.work(v)
	var backup *time.Time
	if at, ok := f.Backups.Last[v.Name]; ok {
		backup = &at
	}
	s := api.VMStatus{
		VM: v, Grade: d.is.grade(), Is: c.word, Line: because(c.one+clockLag(v), d.why), Since: d.since,
		State: c.state, Label: c.label, Reason: d.reason, Fix: strings.ReplaceAll(cmp.Or(d.fix, fixes[d.is]), "{vm}", v.Name),
		RunsOn: d.on, CopyOn: d.by, Can: f.actions(v, d), CopyLagMS: lag, LastBackup: backup,
		Availability: d.availability, SurvivesHost: d.survivesHost, LastEnd: d.end,
	}
	switch {
	case d.cutOff:
		s.Grade, s.State, s.Label, s.Fix = api.Broken, failure, "cut off", fixNetwork(d.on)
		s.Line = "is cut off from the network, and " + s.Line
	case d.is == deaf && d.availability == api.VMUnprotected:
		s.Line = "runs without protection, and " + s.Line
	}
	return s
}

// overall is Status.State. A failed component is only a warning here: the pair may still work.
func overall(s api.Status) string {
	switch {
	case s.Grade == api.Broken:
		return failure
	case s.Grade != api.Fine,
		slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.State != fine }),
		slices.ContainsFunc(s.Components, func(c api.Component) bool { return c.State == warning || c.State == failure }):
		return warning
	}
	return fine
}

func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}

// hosts returns the sentence about the hosts. It is empty if a VM's state matters more.
func (f Facts) hosts(verdicts []verdict) (g api.Grade, line string, since *time.Time, more string) {
	h := f.Host
	prepares := false
	for _, d := range verdicts {
		if d.is != off && d.is != preparing {
			return "", "", nil, ""
		}
		prepares = prepares || d.is == preparing
	}
	if f.Unknown != "" {
		more = because("Virtual machines need the shared volume", strings.TrimPrefix(f.Unknown, "no volume: "))
	}
	switch {
	case h.KVM != "ok":
		return api.Broken, because("This host can't run virtual machines", strings.TrimPrefix(h.KVM, "no KVM: ")), nil, more
	case h.Peer == "":
		return api.Missing, "This host is alone: pair it with another one, so that virtual machines can be protected", nil, more
	case more != "":
		return api.Broken, more, nil, ""
	case h.Session != "ok":
		return api.Missing, fmt.Sprintf("Host %s %s", h.Peer, silence(h)), h.SessionSince, ""
	case h.Drained:
		return api.Missing, fmt.Sprintf("Host %s is drained for maintenance", h.Name), nil, ""
	case f.Partner != nil && f.Partner.Drained:
		return api.Missing, fmt.Sprintf("Host %s is drained for maintenance", h.Peer), nil, ""
	case h.Trouble != "":
		return api.Missing, because("Virtual machines can't be protected", h.Trouble), nil, ""
	case f.Partner != nil && f.Partner.Trouble != "":
		return api.Missing, because("Virtual machines can't be protected", fmt.Sprintf("host %s: %s", h.Peer, f.Partner.Trouble)), nil, ""
	case prepares:
		return "", "", nil, ""
	case len(verdicts) == 0:
		return api.Fine, "Both hosts are ready, and there is no virtual machine yet", nil, ""
	}
	return api.Fine, "Both hosts are ready, and all virtual machines are switched off", nil, ""
}

// worst is the sentence about the VMs that are worst off.
func (f Facts) worst(verdicts []verdict) (g api.Grade, line string, since *time.Time, more string) {
	first := verdicts[0]
	for _, d := range verdicts {
		if d.is < first.is {
			first = d
		}
	}
	var names []string
	troubles, safe, offs := 0, 0, 0
	for i, d := range verdicts {
		switch {
		case d.is == off:
			offs++
		case d.is == protected:
			safe++
		case conditions[d.is].state != fine:
			troubles++
		}
		if d.is == first.is && d.why == first.why {
			names = append(names, f.VMs[i].Name)
		}
	}
	c := conditions[first.is]
	if first.is == protected {
		if offs > 0 {
			return api.Fine, "Everything that runs is protected", nil, ""
		}
		return api.Fine, "Everything is protected", nil, ""
	}
	switch subject := list(names); {
	case len(names) == 1:
		line = because(subject+" "+c.one, first.why)
	case singular.MatchString(first.why):
		line = subject + " " + c.more + ", each because " + first.why
	default:
		line = because(subject+" "+c.more, first.why)
	}
	if c.state != fine {
		troubles -= len(names)
	}
	switch rest := troubles; {
	// No VM's line mentions the missing partner.
	case first.is == chosen && f.Host.Peer != "" && f.Host.Session != "ok":
		more = fmt.Sprintf("Host %s doesn't answer", f.Host.Peer)
	case rest == 1:
		more = "One more VM needs attention"
	case rest > 1:
		more = fmt.Sprintf("%d more VMs need attention", rest)
	case safe > 0:
		more = "Everything else is protected"
	}
	return first.is.grade(), line, first.since, more
}

// singular matches a reason that is worded for one VM, like those from a VM process.
var singular = regexp.MustCompile(`^its? `)

const maxNames = 3

// list joins names as in "a, b and c".
func list(names []string) string { return ListUpTo(names, maxNames) }

// ListUpTo is list with another limit of names.
func ListUpTo(names []string, limit int) string {
	if n := len(names); n > limit {
		names = append(names[:limit-1:limit-1], fmt.Sprintf("%d others", n-limit+1))
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
