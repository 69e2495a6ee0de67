package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// side is one of the two hosts in a view.
type side struct {
	name    string
	drained bool
	trouble string
}

// view is a replica, with its own host as here and the other host as there.
type view struct {
	now         time.Time
	copy        api.Copy
	unprotected bool // a user has switched protection off
	here, there side
	silent      string     // a phrase such as "doesn't answer" if the other host is silent
	since       *time.Time // when the other host fell silent
	fixOutdated string
}

// byReplicas judges a VM by its running replica, on either host, or else by this host's.
func (f Facts) byReplicas(v api.VM) verdict {
	h := f.Host
	if w := f.work(v); w != nil {
		line, waits := Work(v.Name, *w)
		if waits {
			return verdict{is: unfinished, why: line}
		}
		return verdict{is: preparing, why: line}
	}
	own := view{
		now:         f.Now,
		copy:        v.Copy(),
		unprotected: v.Unprotected,
		fixOutdated: f.fixOutdated(),
		here:        side{h.Name, h.Drained, h.Trouble}, there: side{name: h.Peer},
	}
	if h.Peer != "" && h.Session != "ok" {
		own.silent, own.since = silence(h), h.SessionSince
	} else if p := f.Partner; p != nil {
		own.there = side{p.Name, p.Drained, p.Trouble}
	}
	barred := v.ErrorReason == api.ReasonVolumeOutdated && f.Outdated != nil // so it has no process
	if Unread(v) && f.Off[v.Name] || barred && !slices.Contains(f.Interrupted, v.Name) {
		own.copy.Role, own.copy.Owner = "standby", api.OwnerNobody
	}
	if f.Partner == nil || own.silent != "" {
		return own.orMute(v)
	}
	other := view{now: f.Now, unprotected: v.Unprotected, fixOutdated: own.fixOutdated, here: own.there, there: own.here}
	if p := f.partnerCopy(v.Name); p != nil {
		c := *p
		isOff := Unread(v) && c.Role == "standby" && c.Owner == api.OwnerNobody
		if !v.Live && (isOff || c.Live || c.Booting || goesOn(c.Role) || failed(c) != "" || looped(c) != "") {
			// The partner's report is seconds old, and may be a dead host's last. Correct it where
			// it contradicts the state of the local replica.
			replicates := copies(c.Role) || c.Role == "primary"
			other.copy = c
			switch {
			case v.Role == "secondary" && (copies(c.Role) || v.CopyPending), goesOn(v.Role) && replicates:
				return own.verdict()
			case v.Here() == api.HereNothing && replicates:
				other.copy.Role, other.copy.Protected = "solo", false
			case (v.Role == "receiving" || v.Role == "diverged") && (c.Role == "solo" || c.Role == "primary"):
				other.copy.Role, other.copy.Protected = "seeding", false
			}
			return other.verdict()
		}
	}
	// The VM has moved to the partner since the partner's last report.
	if v.Role == "standby" && v.Owner == api.OwnerOther && !v.Parked && !v.Orphaned {
		other.copy = api.Copy{Name: v.Name, Role: "solo", Live: true, Error: v.Error, ErrorReason: v.ErrorReason}
		return other.verdict()
	}
	return own.orMute(v)
}

// Unread reports whether a VM's process has yet to read the VM's owner from the volume. The process
// restarts after each stop, and that takes seconds.
func Unread(v api.VM) bool {
	return v.Role == "waiting" || v.Role == "standby" && v.Owner == "" && v.Error == ""
}

// orMute judges a VM by this host's replica, unless its process doesn't answer.
func (v view) orMute(own api.VM) verdict {
	if own.Silent {
		return verdict{is: mute, why: own.Error}
	}
	return v.verdict()
}

// silence returns the phrase that follows the name of a partner without a session.
func silence(h api.Host) string {
	if h.SessionSince == nil {
		return "doesn't answer"
	}
	return "hasn't answered"
}

// failed returns why a VM is off although a user started it, if its guest is unbootable, or "".
func failed(c api.Copy) string {
	if c.ErrorReason != pair.ReasonGuestUnbootable || c.Owner != api.OwnerNobody {
		return ""
	}
	return strings.TrimPrefix(c.Error, api.CantStart)
}

// copies reports whether a replica in this role is sending a state transfer.
func copies(role string) bool { return role == "seeding" || role == "gating" || role == "pairing" }

// goesOn reports whether a replica in this role is taking over from the other host.
func goesOn(role string) bool { return role == "consuming" || role == "claiming" || role == "fencing" }

// patience is how long a guest may take to shut down before the status warns of it.
const patience = 90 * time.Second

// verdict judges a VM by one of its replicas.
func (v view) verdict() verdict {
	d := v.byRole()
	d.reason, d.booting = v.copy.ErrorReason, v.copy.Booting
	d.survivesHost = v.copy.Protected || d.is == protected
	pressed := v.copy.PowerButton
	switch hang := v.copy.Hung; {
	case hang != nil && d.is != hindered:
		d.is, d.why, d.since, d.fix = hung, hangs(v.copy.Name, *hang), &hang.Since, ""
	case pressed == nil || !v.copy.Live || d.is == hindered:
	case v.now.Sub(*pressed) < patience:
		d.is, d.why, d.since, d.fix = stopping, "its system was told to shut down", nil, ""
	default:
		d.is, d.since, d.fix = deaf, pressed, ""
		d.why = fmt.Sprintf("switch it off (duet vm stop %s), as its system hasn't reacted to the power button", v.copy.Name)
	}
	return d
}

// byRole judges by the replica's role: one of ftlink/pair's, or the fleet's if it has no process.
func (v view) byRole() verdict {
	here, there := v.here.name, v.there.name
	c := v.copy
	if c.Waits != nil {
		return verdict{is: waiting, why: waits(c.Name, *c.Waits)}
	}
	if !c.Live && (c.Booting || goesOn(c.Role)) && c.ErrorReason == pair.ReasonVolumeLost {
		return verdict{is: hindered, why: c.Error, on: here, fix: fixPath(here)}
	}
	if c.Booting {
		return verdict{is: starting, on: here}
	}
	if goesOn(c.Role) {
		return verdict{is: taken, why: fmt.Sprintf("host %s takes over from host %s", here, there), on: here}
	}
	// The primary's own loss of the volume matters more than the secondary's state.
	if c.Live && (c.ErrorReason == pair.ReasonVolumeLost || c.ErrorReason == pair.ReasonLeaseEnded) {
		return verdict{is: hindered, why: c.Error, on: here, fix: fixPath(here)}
	}
	if fault, ok := storageFaults[c.ErrorReason]; ok && c.Live {
		d := verdict{is: hindered, why: c.Error, on: here, fix: fault.fix}
		if c.Protected {
			d.by = there
		}
		return d
	}
	switch c.Role {
	case "primary", "pausing", "yielding":
		switch {
		case !c.Protected:
			return verdict{is: alone, why: fmt.Sprintf("host %s can't reach the volume", there), on: here, by: there, fix: fixPath(there)}
		case c.Error != "":
			return verdict{is: hindered, why: c.Error, on: here, by: there}
		}
		return verdict{is: protected, on: here, by: there}
	case "secondary":
		if c.CopyPending {
			return verdict{is: copying, why: fmt.Sprintf("the state transfer to host %s is running", here), on: there}
		}
		return verdict{is: protected, on: there, by: here}
	case "solo", "resolving":
		return v.solo()
	case "seeding", "gating", "pairing":
		if v.silent != "" {
			return v.solo()
		}
		return verdict{is: copying, why: fmt.Sprintf("the state transfer to host %s is running%s", there, progress(c)), on: here}
	case "receiving":
		return verdict{is: copying, why: fmt.Sprintf("the state transfer to host %s is running", here), on: there}
	case "diverged":
		return verdict{is: copying, why: fmt.Sprintf("the secondary on host %s has diverged, and is being resynchronized", here), on: there}
	case "stopping":
		return verdict{is: stopping, on: here}
	case "starting", "waiting":
		return verdict{is: starting, why: c.Error}
	case "standby":
		return v.standby()
	}
	if c.ErrorReason == api.ReasonSettingsUnconfirmed {
		return verdict{is: down, why: c.Error, fix: fixTrial(here)}
	}
	if c.ErrorReason == api.ReasonVolumeOutdated {
		return verdict{is: down, why: "the volume is outdated", fix: v.fixOutdated}
	}
	return verdict{is: down, why: c.Error}
}

// progress formats a state transfer's progress. See within for why the time is in minutes.
func progress(c api.Copy) string {
	switch {
	case c.CopySecondsLeft <= 0:
		return percent(c.CopyPercent)
	case c.CopySecondsLeft < 60:
		return percent(c.CopyPercent) + ", less than a minute left"
	}
	return fmt.Sprintf("%s, about %s left", percent(c.CopyPercent), within(c.CopySecondsLeft))
}

// solo finds the reason why a VM that runs has no secondary, the most certain first.
func (v view) solo() verdict {
	is := verdict{is: alone, on: v.here.name}
	switch {
	case v.unprotected:
		is.is, is.why = chosen, "a user switched protection off"
	case v.there.name == "":
		is.why, is.fix = fmt.Sprintf("host %s has no partner", v.here.name), fixUnpaired
	case v.silent != "":
		is.why, is.since, is.fix = fmt.Sprintf("host %s %s", v.there.name, v.silent), v.since, fixSilent(v.there.name)
	case v.copy.CopyQueued:
		is.is, is.why = copying, fmt.Sprintf("the state transfer to host %s is queued", v.there.name)
	case v.there.drained:
		is.why, is.fix = fmt.Sprintf("host %s is drained for maintenance", v.there.name), fixDrained(v.there.name)
	case v.here.drained:
		is.why, is.fix = fmt.Sprintf("host %s is drained for maintenance", v.here.name), fixDrained(v.here.name)
	case v.copy.Error != "":
		is.why = v.copy.Error
	case v.there.trouble != "":
		is.why = fmt.Sprintf("host %s: %s", v.there.name, v.there.trouble)
	case v.here.trouble != "":
		is.why = fmt.Sprintf("host %s: %s", v.here.name, v.here.trouble)
	default:
		// A live host session proves nothing, as it times out seconds after the VM's heartbeat.
		// Only the other replica's request for a state transfer shows that one will come.
		is.why = fmt.Sprintf("there is no secondary on host %s", v.there.name)
	}
	return is
}

// standby judges a VM by an idle replica, using the owner that is recorded on the volume.
func (v view) standby() verdict {
	switch {
	case failed(v.copy) != "":
		return verdict{is: unbootable, why: failed(v.copy)}
	case looped(v.copy) != "":
		return verdict{is: looping, why: looped(v.copy)}
	case v.copy.Owner == api.OwnerNobody:
		return verdict{is: off}
	case v.copy.Orphaned && v.silent == "":
		return verdict{is: unseen, why: "it ran on a host that has left the pair", fix: fixOrphaned(v.copy.Name, v.here.name)}
	case v.copy.Parked:
		return verdict{is: parked}
	case v.copy.OwnerLives && v.silent != "":
		// A host that its partner reaches on no network may not be reached by clients either.
		return verdict{is: unseen, why: fmt.Sprintf("its disk heartbeat shows that it runs on host %s, which %s", v.there.name, v.silent), since: v.since, on: v.there.name, fix: fixSilent(v.there.name)}
	case v.here.drained && v.copy.Owner == api.OwnerOther && v.silent != "":
		why := fmt.Sprintf("host %s doesn't start it while it is drained, and it ran on host %s, which %s", v.here.name, v.there.name, v.silent)
		return verdict{is: unseen, why: why, since: v.since, fix: fixUndrain(v.here.name)}
	case v.here.drained && v.copy.Owner == api.OwnerThis && (v.silent != "" || v.there.drained || v.there.name == ""):
		return verdict{is: down, why: fmt.Sprintf("host %s doesn't start it while it is drained", v.here.name), fix: fixUndrain(v.here.name)}
	case v.copy.Heir && v.silent != "":
		why := fmt.Sprintf("it is restarted on host %s in a few seconds, unless a disk heartbeat comes from host %s, which %s", v.here.name, v.there.name, v.silent)
		return verdict{is: unseen, why: why, since: v.since, fix: fixRestarting(v.there.name)}
	case v.copy.Owner == api.OwnerOther && v.silent != "":
		return verdict{is: unseen, why: fmt.Sprintf("it ran on host %s, which %s", v.there.name, v.silent), since: v.since}
	case v.copy.Owner == api.OwnerOther:
		// The partner reports no running replica: its release is older, or the VM is starting.
		return verdict{is: alone, why: v.copy.Error, on: v.there.name}
	case v.copy.Error != "":
		return verdict{is: down, why: v.copy.Error}
	}
	return verdict{is: starting}
}

// serves reports whether the partner accepts forwarded requests for the VMs that it runs.
func (f Facts) serves() bool {
	return f.Partner != nil && f.Partner.Serves && f.Host.Session == "ok"
}

// partnerCopy returns the partner's replica of a VM, or nil if the partner doesn't answer.
func (f Facts) partnerCopy(name string) *api.Copy {
	if f.Partner == nil || f.Host.Session != "ok" {
		return nil
	}
	for i, c := range f.Partner.VMs {
		if c.Name == name {
			return &f.Partner.VMs[i]
		}
	}
	return nil
}

// there returns the partner's replica of a VM if the VM runs there, or else nil.
func (f Facts) there(name string) *api.Copy {
	if c := f.partnerCopy(name); c != nil && c.Live {
		return c
	}
	return nil
}

// actions returns the API's names of the actions that a user can apply to a VM on this host.
func (f Facts) actions(v api.VM, d verdict) (can []string) {
	switch {
	case v.ErrorReason == api.ReasonVolumeOutdated && d.on == "":
		return nil
	case d.is == off, d.is == unbootable, d.is == looping, d.is == crashed:
		if !f.Host.Drained || f.serves() && !f.Partner.Drained {
			can = append(can, "start")
		}
		if d.is == crashed { // a stop acknowledges the crash
			can = append(can, "stop")
		}
		return append(can, "delete")
	case d.is == waiting:
		return []string{"start", "stop"}
	case d.is == unfinished:
		return []string{"delete"}
	case d.is == preparing:
		return nil
	case d.is == unseen && d.on == "": // else its disk heartbeat shows that it runs
		return []string{"force-start"}
	}
	if v.Live || f.there(v.Name) != nil {
		can = append(can, "shutdown", "stop")
		if slices.Contains([]condition{protected, lagging, slowed, unmirrored, resyncing}, d.is) {
			can = append(can, "switchover")
		}
	}
	if !d.booting && (v.Live || f.there(v.Name) != nil && f.serves()) {
		can = append(can, "console")
	}
	switch {
	case v.Unprotected:
		can = append(can, "protect")
	case d.on != "" && f.Host.Peer != "":
		can = append(can, "unprotect")
	}
	return can
}
