package alert

import (
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// restartsWithin is the age beyond which an event is ignored: it may be from before the daemon's
// start, or about another VM with that name.
const restartsWithin = 10 * time.Minute

// incidentsEvery is the least time between two alerts of a VM that fails again and again.
const incidentsEvery = 10 * time.Minute

// consoleWait lets the host that has a crashed guest's console raise the alert first.
const consoleWait = 15 * time.Second

// incidentReasons are those of alerts about something that happened to a VM, and not about a state.
// Such an alert lasts until the VM is protected again.
var incidentReasons = []api.Reason{api.AlertFailover, api.AlertVMRestarted, api.AlertVMCrashed}

// incident is a VM's latest failover, restart or crash.
type incident struct {
	api.Alert
	before time.Time // Since of the ledger's entry when this one was found
	raised bool
}

// findIncidents adds the incidents that the ledger lacks.
func (c *Core) findIncidents(found *findings, events []api.Event) {
	if len(c.status.VMs) == 0 { // the VMs may merely be unknown, so keep the incidents
		return
	}
	host, latest := c.status.Host.Name, map[string]api.Alert{}
	for _, e := range events {
		if why := restartCauses[e.CauseReason]; why != "" && e.Reason == pair.ReasonStarting && c.now.Sub(e.At).Abs() < restartsWithin {
			latest[vmKey(api.AlertVMRestarted, e.VM)] = restart(host, e, why)
		}
	}
	kept := map[string]incident{}
	for _, v := range c.status.VMs {
		if v.Failover != nil {
			latest[vmKey(api.AlertFailover, v.Name)] = failover(host, v)
		}
		if end := v.LastEnd; end != nil && c.now.Sub(end.At).Abs() < restartsWithin {
			latest[vmKey(api.AlertVMCrashed, v.Name)] = crash(v.Name, *end)
		}
		for _, reason := range incidentReasons {
			key := vmKey(reason, v.Name)
			i, known := c.incidents[key]
			listed := c.ledger[key].Since
			if a, ok := latest[key]; ok && !a.Since.Equal(i.Since) {
				i, known = incident{Alert: a, before: listed}, true
			}
			if !known {
				continue
			}
			// A later incident that the partner has raised meanwhile replaces this one.
			superseded := !listed.Equal(i.before) && listed.After(i.Since)
			i.raised = i.raised || listed.Equal(i.Since) || superseded
			switch {
			case i.raised:
			case reason == api.AlertVMCrashed && i.Console == "" && v.LastEnd != nil && v.LastEnd.Line != "":
				found.add(i.Alert, consoleWait)
			default:
				found.add(i.Alert, 0)
			}
			kept[key] = i
		}
	}
	c.incidents = kept
}

// failover is the alert of a VM that host has taken over. A switchover leaves no api.Failover.
func failover(host string, v api.VMStatus) api.Alert {
	return api.Alert{
		Key: vmKey(api.AlertFailover, v.Name), Reason: api.AlertFailover, Severity: api.StateWarning,
		Host: host, VM: v.Name, Since: v.Failover.At.UTC(),
		Text: strings.TrimSuffix(fmt.Sprintf("VM %s failed over to host %s: %s", v.Name, host, v.Failover.Cause), ": "),
		Fix:  "Look for the cause with duet events. Protection returns by itself once both hosts work",
	}
}

// crash is the alert of a guest's unrequested end, whether or not the VM runs again.
func crash(vm string, end api.GuestEnd) api.Alert {
	return api.Alert{
		Key: vmKey(api.AlertVMCrashed, vm), Reason: api.AlertVMCrashed, Severity: api.StateFailed,
		VM: vm, Since: end.At.UTC(), Console: strings.Join(api.ConsoleLines(end.Console), "\n"),
		Text: fmt.Sprintf("VM %s has crashed: %s", vm, eventtext.EndCause(end)),
		Fix:  "Read the guest's logs, and check its services. If it stays off: duet vm start " + vm,
	}
}

// restartCauses are the causes of a start that mean that the guest has lost its memory.
var restartCauses = map[api.Reason]string{
	pair.ReasonRanAlone:  "it ran unprotected there, and its host or its process failed",
	pair.ReasonOwnerDead: "it ran unprotected on the other host, which failed",
	pair.ReasonStateLost: "its primary and its secondary both failed",
}

func restart(host string, e api.Event, why string) api.Alert {
	return api.Alert{
		Key: vmKey(api.AlertVMRestarted, e.VM), Reason: api.AlertVMRestarted, Severity: api.StateWarning,
		Host: host, VM: e.VM, Since: e.At.UTC(),
		Text: fmt.Sprintf("VM %s was down, and restarted from its disks on host %s: %s", e.VM, host, why),
		Fix:  "Check the VM's services, as after a power cut. Look for the cause with duet events",
	}
}
