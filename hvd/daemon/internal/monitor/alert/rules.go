package alert

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/shutdown"
)

// These are how long a problem may last before it is reported. For VMs, the owner sets the time.
const (
	briefly = 30 * time.Second
	// accepting outlasts the moment for which a mirror's forced start shows an outdated volume.
	accepting = 5 * time.Second
	// syncing lets a host that has just started find its time server.
	syncing = 10 * time.Minute
	// planned is for maintenance, for state transfers that are under way, and for a new pair.
	planned = time.Hour
)

// maxText bounds a text and a fix, in bytes.
const maxText = 500

// problem is an alert that is raised if it lasts.
type problem struct {
	api.Alert
	patience time.Duration
}

// findings are the problems found in one status.
type findings struct {
	problems map[string]problem
	// held are the keys of VMs' alerts that last while the VM has another problem.
	held map[string]bool
	// troubled are the components that aren't fine, by their keys without a reason.
	troubled   map[string]api.Component
	silent     string // the partner, if it doesn't answer
	noVMs      bool   // the VMs aren't known
	recovering bool
}

func (f *findings) add(a api.Alert, patience time.Duration) {
	a.Text, a.Fix = sentence(a.Text), sentence(a.Fix)
	f.problems[a.Key] = problem{a, patience}
}

// unknown reports whether a problem that the status doesn't show may still be there. A component
// shows only its worst problem: a battery that is low is still in use.
func (f *findings) unknown(a api.Alert) bool {
	if a.VM != "" {
		return f.held[a.Key] || f.noVMs
	}
	if a.Host != "" && a.Host == f.silent {
		return true
	}
	c, troubled := f.troubled[strings.TrimSuffix(a.Key, "/"+string(a.Reason))]
	return c.State == api.StateUnknown || c.Reason == api.ReasonUPSUnreadable ||
		c.State == api.StateFailed && a.Severity != api.StateFailed ||
		troubled && a.Reason == api.ReasonUPSLogin || a.Reason == api.ReasonUPSFault && c.Reason == api.ReasonOnBattery
}

func sentence(s string) string { return strings.TrimSuffix(cut(api.OneLine(s), maxText), ".") }

func judge(s api.Status, after time.Duration) *findings {
	f := &findings{problems: map[string]problem{}, held: map[string]bool{}, troubled: map[string]api.Component{}}
	f.noVMs = len(s.VMs) == 0 && s.Host.Volume != "ok"
	if s.Host.Session != "ok" {
		f.silent = s.Host.Peer
	}
	away := inMaintenance(s)
	// While a host is missing, its alert also covers the direct link and all VMs' protection.
	covered := false
	for _, c := range s.Components {
		key := strings.TrimRight(c.Kind+"/"+c.Host+"/"+c.Name, "/")
		switch {
		case c.State == api.StateOK, c.Reason == api.ReasonSettingsUnconfirmed, c.Reason == api.ReasonSettingsPending:
			continue
		case c.State == api.StateUnknown, c.Kind == api.ComponentCable && f.silent != "", c.Reason == api.ReasonNetworkUnsteady:
			f.troubled[key] = api.Component{State: api.StateUnknown}
			continue
		}
		f.troubled[key] = c
		a := api.Alert{Key: key + "/" + string(c.Reason), Reason: c.Reason, Severity: c.State, Host: c.Host, Text: c.Text, Fix: c.Fix}
		if c.Kind == api.ComponentHost && (c.Host == f.silent || slices.Contains(away, c.Host)) {
			covered, a.Text = true, a.Text+atRisk(s.VMs)
		}
		f.add(a, patience(c, s, away, after))
	}
	f.judgeShutdown(s.Host.Name, s.Host.ShuttingDown)
	if s.Partner != nil {
		f.judgeShutdown(s.Host.Peer, s.Partner.ShuttingDown)
	}
	for _, v := range s.VMs {
		f.judgeVM(v, after, covered, len(away) > 0)
	}
	return f
}

// inMaintenance names the hosts that a user or an update has taken out of service.
func inMaintenance(s api.Status) (hosts []string) {
	meant := func(drained bool, cause string) bool { return (drained || cause != "") && !shutdown.ByUPS(cause) }
	if meant(s.Host.Drained, s.Host.ShuttingDown) {
		hosts = append(hosts, s.Host.Name)
	}
	if p := s.Partner; p != nil && meant(p.Drained, cmp.Or(p.ShuttingDown, p.PoweredOff)) {
		hosts = append(hosts, s.Host.Peer)
	}
	return hosts
}

func patience(c api.Component, s api.Status, away []string, after time.Duration) time.Duration {
	switch {
	case c.Reason == api.ReasonNoPartner, c.Reason == api.ReasonNoVolume, c.Reason == pair.ReasonHostDrained,
		c.Reason == api.ReasonMirrorResyncing, c.Reason == api.ReasonNoWitness,
		(c.Kind == api.ComponentCable || c.Reason == api.ReasonMirrorDegraded) && len(away) > 0,
		slices.Contains(away, c.Host) && slices.Contains([]string{api.ComponentHost, api.ComponentNetwork, api.ComponentPath}, c.Kind):
		return planned
	case c.Reason == api.ReasonWritesInDoubt:
		return 0
	case c.Reason == api.ReasonVolumeOutdated:
		return accepting
	case c.Kind == api.ComponentClock:
		return syncing
	// One server may boot faster than the other.
	case c.Kind == api.ComponentHost && c.Host == s.Host.Peer && s.Partner == nil:
		return after
	}
	return briefly
}

// atRisk returns a sentence, to be appended to another, that lists the unprotected VMs.
func atRisk(vms []api.VMStatus) string {
	var names []string
	for _, v := range vms {
		if v.Availability == api.VMUnprotected && !v.Unprotected {
			names = append(names, v.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ". Unprotected meanwhile: " + list(names, 5)
}

// judgeVM turns the verdict on a VM into an alert. covered means that a host's alert already
// reports the VM's loss of protection.
func (f *findings) judgeVM(v api.VMStatus, after time.Duration, covered, maintenance bool) {
	unprotected := v.Availability == api.VMUnprotected
	if v.Availability == api.VMOff || v.Availability == api.VMProtected || unprotected && v.Unprotected {
		return
	}
	a := api.Alert{Severity: api.StateFailed, Reason: api.AlertVMDown, VM: v.Name, Host: v.RunsOn, Text: "VM " + v.Name + " " + v.Line, Fix: v.Fix}
	for _, reason := range append(incidentReasons, api.AlertVMUnprotected) {
		f.held[vmKey(reason, v.Name)] = true
	}
	f.recovering = f.recovering || v.Is == api.IsCopying || v.Is == api.IsStarting || v.Is == api.IsWaiting
	if unprotected {
		if covered || v.Replicated { // then the mirror or its witness has the alert
			return
		}
		a.Severity, a.Reason = api.StateWarning, api.AlertVMUnprotected
	}
	// Any other wait means that no host can run the VM.
	waitsAsPlanned := v.Is == api.IsWaiting && (v.Waits != nil || maintenance)
	if waitsAsPlanned || unprotected && (v.CopyQueued || v.CopyPercent > 0) {
		after = max(after, planned)
	}
	a.Key, a.Fix = vmKey(a.Reason, v.Name), cmp.Or(a.Fix, "See what happened to it: duet events "+v.Name)
	f.add(a, after)
}

func vmKey(r api.Reason, vm string) string { return string(r) + "/" + vm }
