package shutdown

import (
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

const (
	// A guest that has just booted may ignore its power button, so the press is repeated.
	young      = 2 * time.Minute
	pressEvery = 5 * time.Second
)

// guest is a VM that a parked host waits for.
type guest struct {
	copy      bool // this host has only a replica; the guest runs on the partner
	due       bool // its turn has come
	since     time.Duration
	pressed   bool
	pressedAt time.Duration
	givenUp   bool // no longer waited for: it dies with the host, or fails over
}

// endGuests shuts down the guests of a parked host, and reports whether all are off.
func (m *Machine) endGuests(now time.Duration, f Facts, both bool, out *Output) bool {
	joined := f.Partner != nil && f.Partner.Parked
	var theirs []string
	// The partner has a timeout for each of its guests. This one covers a stuck partner.
	if joined && now-m.since < time.Duration(len(f.VMs)+1)*(m.limit()+patience) {
		theirs = f.Partner.Guests
	}
	running := slices.Clone(theirs)
	for _, v := range f.VMs {
		if m.track(now, v, slices.Contains(theirs, v.Name)) {
			running = append(running, v.Name)
			if !m.guests[v.Name].copy {
				out.Report.Guests = append(out.Report.Guests, v.Name)
			}
		}
	}
	// Wait even if the partner hasn't reported yet, since this daemon may just have restarted.
	if both && f.Paired && !joined && now-m.since < patience {
		out.Waits = "it waits for the other host"
		return false
	}
	needed := neededBy(running, f.VMs)
	for _, v := range f.VMs {
		if g := m.guests[v.Name]; slices.Contains(out.Report.Guests, v.Name) && (g.due || !needed[v.Name]) {
			m.end(now, v, g, joined, out)
		}
	}
	slices.Sort(running)
	out.Waits = waitsFor(slices.Compact(running), "shut down")
	return len(running) == 0
}

// track records a VM's local state, and reports whether the host must wait for it. A replica is
// waited for briefly even if the partner doesn't list its guest, as it may be about to take over.
func (m *Machine) track(now time.Duration, v api.VM, there bool) bool {
	here, g := v.Here(), m.guests[v.Name]
	if here == api.HereNothing {
		delete(m.guests, v.Name)
		return false
	}
	if isCopy := here == api.HereCopy; g == nil || g.copy != isCopy && here != api.HereUnknown {
		g = &guest{copy: isCopy, since: now}
		if m.guests == nil {
			m.guests = map[string]*guest{}
		}
		m.guests[v.Name] = g
	}
	if g.copy && there {
		g.since = now
	}
	return !g.givenUp && (!g.copy || now-g.since < patience)
}

// end takes the next step with a guest whose turn has come.
func (m *Machine) end(now time.Duration, v api.VM, g *guest, joined bool, out *Output) {
	if !g.due {
		g.due, g.since, m.Pressed = true, now, true
	}
	over := now - g.since - m.limit()
	cut := over >= 0 || v.Booting || v.Hung != nil
	switch {
	case over >= patience:
		g.givenUp = true
	case !v.Live || v.Role == pair.Stopping.String():
	case cut && v.PowerButton != nil: // a user had shut it down before
		out.Stop = append(out.Stop, v.Name)
	case !joined && v.Role != pair.Alone.String():
		// Wait: after a failover, the unparked secondary would leave the VM off permanently.
	case cut:
		out.Cut = append(out.Cut, v.Name)
	case !g.pressed || time.Duration(v.ClockNS) < young && now-g.pressedAt >= pressEvery:
		g.pressed, g.pressedAt = true, now
		out.Press = append(out.Press, v.Name)
	}
}

// neededBy returns the VMs that the named ones start after, directly or through any other VM.
func neededBy(names []string, vms []api.VM) map[string]bool {
	after := map[string][]string{}
	for _, v := range vms {
		if v.Start != nil {
			after[v.Name] = v.Start.After
		}
	}
	needed := map[string]bool{}
	for todo := slices.Clone(names); len(todo) > 0; todo = todo[1:] {
		for _, other := range after[todo[0]] {
			if !needed[other] {
				needed[other], todo = true, append(todo, other)
			}
		}
	}
	return needed
}

func waitsFor(vms []string, to string) string {
	if len(vms) == 0 {
		return ""
	}
	return "it waits for " + list(vms) + " to " + to
}
