package status

import (
	"fmt"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// side is a host as seen from a copy: its own or the other one.
type side struct {
	name    string
	drained bool
	trouble string
}

// view is a copy with both hosts as it sees them.
type view struct {
	now         time.Time
	copy        api.Copy
	unprotected bool // a user wants it so
	here, there side
	silent      string     // what the other host fails to do if it isn't heard, or empty
	since       *time.Time // it isn't
}

// judge says how a VM is.
func (f Facts) judge(v api.VM) verdict {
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
		here:        side{h.Name, h.Drained, h.Trouble}, there: side{name: h.Peer},
	}
	if h.Peer != "" && h.Session != "ok" {
		own.silent, own.since = silence(h), h.SessionSince
	}
	if f.Partner == nil || own.silent != "" {
		return own.orMute(v)
	}
	own.there = side{f.Partner.Name, f.Partner.Drained, f.Partner.Trouble}
	other := view{now: f.Now, unprotected: v.Unprotected, here: own.there, there: own.here}
	// The VM's process starts anew after a stop, and takes a moment to read the volume.
	unread := v.Role == "waiting" || v.Role == "standby" && v.Owner == "" && v.Error == ""
	for _, c := range f.Partner.VMs {
		isOff := unread && c.Role == "standby" && c.Owner == api.OwnerNobody
		if c.Name == v.Name && !v.Live && (isOff || c.Live || c.Booting || goesOn(c.Role) || failed(c) != "" || looped(c) != "") {
			if other.copy = c; v.Role == "secondary" && copies(c.Role) { // it has come since the other host told how far it is
				break
			}
			return other.verdict()
		}
	}
	if v.Role == "standby" && v.Owner == api.OwnerOther && !v.Parked { // it has moved since the other host told how it is
		other.copy = api.Copy{Name: v.Name, Role: "solo", Live: true, Error: v.Error, ErrorReason: v.ErrorReason}
		return other.verdict()
	}
	return own.orMute(v)
}

// orMute judges a VM by this host's copy, if that can be asked.
func (v view) orMute(own api.VM) verdict {
	if own.Silent {
		return verdict{is: mute, why: own.Error}
	}
	return v.verdict()
}

// silence is what a partner does that isn't in session: a predicate.
func silence(h api.Host) string {
	if h.SessionSince == nil {
		return "doesn't answer"
	}
	return "hasn't answered"
}

// failed is why a VM is off that a user has started; "" if it isn't, or if it is off because somebody wants it so.
func failed(c api.Copy) string {
	if c.ErrorReason != pair.ReasonGuestUnbootable || c.Owner != api.OwnerNobody {
		return ""
	}
	return strings.TrimPrefix(c.Error, api.CantStart)
}

// copies says that a copy in this role sends the VM's memory.
func copies(role string) bool { return role == "seeding" || role == "gating" || role == "pairing" }

// goesOn says that a copy in this role is about to run the VM for the other host.
func goesOn(role string) bool { return role == "consuming" || role == "claiming" || role == "fencing" }

// patience is how long a guest may take to shut down before people are told that it doesn't.
const patience = 90 * time.Second

// verdict judges a VM by one of its copies.
func (v view) verdict() verdict {
	d := v.byRole()
	pressed := v.copy.PowerButton
	switch hang := v.copy.Hung; {
	case hang != nil && d.is != hindered:
		d.is, d.why, d.since = hung, hangs(v.copy.Name, *hang), &hang.Since
	case pressed == nil || !v.copy.Live || d.is == hindered:
	case v.now.Sub(*pressed) < patience:
		d.is, d.why, d.since = stopping, "its system was told to shut down", nil
	default:
		d.is, d.since = deaf, pressed
		d.why = fmt.Sprintf("switch it off (duet vm stop %s), as its system hasn't reacted to the power button", v.copy.Name)
	}
	return d
}

// byRole goes by the copy's role: ftlink/pair's, and the two of a VM without a process.
func (v view) byRole() verdict {
	here, there := v.here.name, v.there.name
	c := v.copy
	if c.Waits != nil {
		return verdict{is: waiting, why: waits(c.Name, *c.Waits)}
	}
	if c.Booting {
		return verdict{starting, "", nil, here, ""}
	}
	if goesOn(c.Role) {
		return verdict{taken, fmt.Sprintf("host %s goes on for host %s", here, there), nil, here, ""}
	}
	if c.Live && (c.ErrorReason == pair.ReasonVolumeLost || c.ErrorReason == pair.ReasonLeaseEnded) { // which matters more than whether the other host can reach it
		return verdict{hindered, c.Error, nil, here, ""}
	}
	switch c.Role {
	case "primary", "pausing", "yielding":
		switch {
		case !c.Protected:
			return verdict{alone, fmt.Sprintf("host %s can't reach the volume", there), nil, here, there}
		case c.Error != "":
			return verdict{hindered, c.Error, nil, here, there}
		}
		return verdict{protected, "", nil, here, there}
	case "secondary":
		return verdict{protected, "", nil, there, here}
	case "solo", "resolving":
		return v.solo()
	case "seeding", "gating", "pairing":
		return verdict{copying, fmt.Sprintf("its memory is being copied to host %s%s", there, progress(c)), nil, here, ""}
	case "receiving":
		return verdict{copying, fmt.Sprintf("its memory is being copied from host %s", there), nil, there, ""}
	case "diverged":
		return verdict{copying, fmt.Sprintf("the copy on host %s is being repaired", here), nil, there, ""}
	case "stopping":
		return verdict{stopping, "", nil, here, ""}
	case "starting", "waiting":
		return verdict{starting, c.Error, nil, "", ""}
	case "standby":
		return v.standby()
	}
	return verdict{down, c.Error, nil, "", ""}
}

// progress is how far a state transfer is. The time is in minutes, for the reason given at within.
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
	case v.copy.CopyQueued:
		is.is, is.why = copying, "waiting for a turn to be copied to host "+v.there.name
	case v.there.name == "":
		is.why = fmt.Sprintf("host %s has no partner", v.here.name)
	case v.silent != "":
		is.why, is.since = fmt.Sprintf("host %s %s", v.there.name, v.silent), v.since
	case v.there.drained:
		is.why = fmt.Sprintf("host %s is drained for maintenance", v.there.name)
	case v.here.drained:
		is.why = fmt.Sprintf("host %s is drained for maintenance", v.here.name)
	case v.copy.Error != "":
		is.why = v.copy.Error
	case v.there.trouble != "":
		is.why = fmt.Sprintf("host %s: %s", v.there.name, v.there.trouble)
	case v.here.trouble != "":
		is.why = fmt.Sprintf("host %s: %s", v.here.name, v.here.trouble)
	default:
		is.is, is.why = copying, fmt.Sprintf("host %s gets a copy in a moment", v.there.name)
	}
	return is
}

// standby judges a VM by a copy that holds nothing: whose it is says the volume.
func (v view) standby() verdict {
	switch {
	case failed(v.copy) != "":
		return verdict{is: unbootable, why: failed(v.copy)}
	case looped(v.copy) != "":
		return verdict{is: looping, why: looped(v.copy)}
	case v.copy.Owner == api.OwnerNobody:
		return verdict{is: off}
	case v.copy.Parked:
		return verdict{is: parked}
	case v.copy.OwnerLives && v.silent != "":
		return verdict{alone, fmt.Sprintf("the volume shows that it runs on host %s, which %s", v.there.name, v.silent), v.since, v.there.name, ""}
	case v.copy.Heir && v.silent != "" && !v.here.drained:
		why := fmt.Sprintf("host %s starts it in a few seconds, unless the volume shows a sign of life of host %s, which %s", v.here.name, v.there.name, v.silent)
		return verdict{unseen, why, v.since, "", ""}
	case v.copy.Owner == api.OwnerOther && v.silent != "":
		return verdict{unseen, fmt.Sprintf("it ran on host %s, which %s", v.there.name, v.silent), v.since, "", ""}
	case v.copy.Owner == api.OwnerOther:
		// The other host says nothing of a copy that runs: it is an older one, or it is starting the VM.
		return verdict{alone, v.copy.Error, nil, v.there.name, ""}
	case v.copy.Error != "":
		return verdict{is: down, why: v.copy.Error}
	}
	return verdict{is: starting}
}

// serves says that the partner takes what this host's users ask of a VM there.
func (f Facts) serves() bool {
	return f.Partner != nil && f.Partner.Serves && f.Host.Session == "ok"
}

// there is the partner's copy of a VM if it runs there, and the partner can be told to do something with it; else nil.
func (f Facts) there(name string) *api.Copy {
	if f.Partner == nil || f.Host.Session != "ok" {
		return nil
	}
	for i, c := range f.Partner.VMs {
		if c.Name == name && c.Live {
			return &f.Partner.VMs[i]
		}
	}
	return nil
}

// actions are what a user may want to do with a VM on this host, as the API names it.
func (f Facts) actions(v api.VM, d verdict) (can []string) {
	switch {
	case d.is == off, d.is == unbootable, d.is == looping:
		if !f.Host.Drained || f.serves() && !f.Partner.Drained {
			can = append(can, "start")
		}
		return append(can, "delete")
	case d.is == waiting:
		return []string{"start", "stop"}
	case d.is == unfinished:
		return []string{"delete"}
	case d.is == preparing:
		return nil
	case d.is == unseen:
		return []string{"force-start"}
	}
	if v.Live || f.there(v.Name) != nil {
		can = append(can, "shutdown", "stop")
		if d.is == protected {
			can = append(can, "switchover")
		}
	}
	if v.Live || f.there(v.Name) != nil && f.serves() {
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
