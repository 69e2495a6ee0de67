// Package shutdown decides when a host powers off, and what becomes of its guests before that.
//
// # Place
//
// Pure: package power steps a Machine with what it sees, carries out the Output, and exchanges a
// Report with the partner. Neither host leads, so either may die at any step.
//
// # Phases
//
// A parked host starts nothing, and shuts its guests down in reverse start order. This package
// doesn't record which VMs ran: a parked VM's arbiter block marks it to be started (ftlink/pair).
//
// A shutdown on battery is cancelled when mains returns. If a power button may have been pressed,
// the guests must go down first, since a guest that powers off on an unparked host stays off.
//
// A battery's shutdown is called off when mains returns. If a button may have been pressed, that
// waits until the guests are down: one that powered off after its host was unparked would stay off.
package shutdown

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// usualLimit is how long VMs may take to leave, and a guest to shut down. On battery, which may
	// last only a few minutes, batteryLimit applies instead.
	usualLimit   = 3 * time.Minute
	batteryLimit = time.Minute
	// patience is the wait for what normally takes a moment: the partner's parking, a failover, a
	// write of the arbiter block.
	patience = 15 * time.Second
	// unfitAfter rides out short outages, self-tests, and the partner's later poll.
	unfitAfter = 5 * time.Second
)

// State is a shutdown in progress. It survives a restart of the daemon, but not a reboot.
type State struct {
	Host    bool    `json:"host,omitempty"` // a user shuts this host down
	Pair    bool    `json:"pair,omitempty"` // a user shuts both hosts down
	Force   bool    `json:"force,omitempty"`
	Battery bool    `json:"battery,omitempty"` // a UPS shuts this host down
	Trigger Trigger `json:"trigger,omitempty"`
	// Pressed is set once either host may have begun to shut a guest down.
	Pressed bool `json:"pressed,omitempty"`
	// Delayed means that the host stays on but starts no VM yet. See startDelay.
	Delayed bool `json:"delayed,omitempty"`
	// TakesVolume means that the mirrored volume goes down with this host, and Evicts that it goes
	// down with the partner. See mirror.go.
	TakesVolume bool `json:"takes_volume,omitempty"`
	Evicts      bool `json:"evicts,omitempty"`
	Hold
}

// Hold is the restriction that is sent to the VM processes.
type Hold struct {
	Drained bool `json:"drained,omitempty"`
	Parked  bool `json:"parked,omitempty"`
}

// Held is the Hold of the shutdown, or of a delayed start.
func (s State) Held() Hold { return Hold{Drained: s.Drained, Parked: s.Parked || s.Delayed} }

// Going reports whether the host is shutting down.
func (s State) Going() bool { return s.Host || s.Pair || s.Battery }

// committed reports whether guests that can't leave are shut down, too.
func (s State) committed() bool { return s.Pair || s.Force || s.Battery || s.Parked }

// Cause returns why the host shuts down.
func (s State) Cause() string {
	if s.Host || s.Pair {
		return "a user asked for it"
	}
	return cmp.Or(causes[s.Trigger], causes[lowBattery])
}

// Report is what a host sends to its partner.
type Report struct {
	State     // Parked is set only after it was sent to the VM processes
	UPS   UPS `json:"ups,omitzero"`
	// Guests names the VMs that the host still waits for.
	Guests []string `json:"guests,omitempty"`
}

type Facts struct {
	UPS     UPS
	Forced  bool          // as in Status
	Limit   time.Duration // the longest time on battery; 0 means until the battery is low
	Paired  bool
	Partner *Report // nil: there is no recent one
	// Refuge means that the partner can take VMs.
	Refuge bool
	// OnlyCopy means that running VMs of either host need this host's disk.
	OnlyCopy bool
	// VolumeEnds means that the partner, which has the only current disk, has sent its last report
	// but isn't off yet. A VM that started now would lose its disks.
	VolumeEnds bool
	// Wait names the work that the admission policy makes the shutdown wait for, or is empty.
	Wait string
	// VMs was read after Told was sent to the VM processes. One that missed it is Silent.
	VMs  []api.VM
	Told Hold
}

// Output is what to do after a step.
type Output struct {
	Press []string // the power buttons of these VMs
	Cut   []string // switch these off; they start again with the power
	Stop  []string // switch these off for good
	// PowerOff is the final output. CalledOff is the reason why the shutdown was cancelled.
	PowerOff  bool
	CalledOff string
	// Waits describes what the shutdown is waiting for.
	Waits string
	// Unfit means that only this host is on battery.
	Unfit bool
	// StaleFSD means that FSD is being ignored. SilentOnBattery means that no host can read a UPS
	// that was last on battery.
	StaleFSD, SilentOnBattery bool
	Report                    Report
}

// Machine is one host's state machine. The zero value is a host that stays on.
type Machine struct {
	State

	history      history
	phase        Hold
	since        time.Duration // when the phase began
	onlyHere     bool          // only this host is on battery
	onlyHereFrom time.Duration
	guests       map[string]*guest
}

// Step advances the machine. It must be called at least once a second, with a monotonic time.
func (m *Machine) Step(now time.Duration, f Facts) (out Output) {
	partner := *cmp.Or(f.Partner, &Report{})
	here, there, why := m.supplies(now, f, partner, &out)
	if only := here.onBattery() && !there.onBattery(); only != m.onlyHere {
		m.onlyHere, m.onlyHereFrom = only, now
	}
	out.Unfit = m.onlyHere && now-m.onlyHereFrom >= unfitAfter

	if !m.Battery && (here == Low || here == Battery && there == Low) {
		m.Battery, m.Trigger = true, why
	}
	m.Pair = m.Pair || partner.Pair
	// Only an actual reading cancels a shutdown, since the NUT server may die before the hosts.
	back := here == Mains || here == Battery && there == Mains
	m.Pressed = m.Pressed || m.Parked && (partner.Going() || partner.Evicts)
	if back && !m.Pressed {
		m.powerIsBack(&out)
	}
	m.guardVolume(f, &out)
	switch {
	case !m.Going():
		m.evict(now, f, &out)
	case f.Wait != "" && !m.committed() && !m.Evicts && m.Hold == (Hold{}):
		// A switchover could break that work, so the VMs stay until it has ended.
		out.Waits = "it waits while " + f.Wait
	default:
		m.Evicts = false
		both := m.Pair || m.TakesVolume || m.committed() && partner.committed() || m.Battery && there.onBattery()
		m.Hold = Hold{Drained: !both, Parked: m.Parked || both}
		if m.advance(now, f, both, &out) {
			if back {
				m.powerIsBack(&out)
			}
			out.PowerOff = m.Going() && f.Wait == ""
			if f.Wait != "" {
				out.Waits = "it waits while " + f.Wait
			}
		}
	}
	if !m.Going() && !m.Evicts {
		m.State, m.phase, m.guests, out.Waits = State{}, Hold{}, nil, ""
	}
	m.Delayed = !m.Going() && out.StaleFSD && now < startDelay
	out.Report.State = m.State
	out.Report.Parked = m.Parked && f.Told.Parked
	return out
}

func (m *Machine) powerIsBack(out *Output) {
	if m.Battery && !m.Host && !m.Pair {
		out.CalledOff = "the power is back"
	}
	m.Battery = false
}

func (m *Machine) limit() time.Duration {
	if m.Battery {
		return batteryLimit
	}
	return usualLimit
}

// advance runs the current phase, and reports whether the host may power off.
func (m *Machine) advance(now time.Duration, f Facts, both bool, out *Output) bool {
	if m.phase == (Hold{}) || m.phase.Parked != m.Parked {
		m.phase, m.since = m.Hold, now
	}
	switch {
	case m.Parked && f.Told.Parked:
		return m.endGuests(now, f, both, out)
	case m.Parked || !f.Told.Drained:
		out.Waits = "it has just begun"
		return false
	}
	return m.leave(now, f, out)
}

// leave waits for the VMs of a drained host.
func (m *Machine) leave(now time.Duration, f Facts, out *Output) bool {
	var guests, movable, copies []string
	for _, v := range f.VMs {
		switch v.Here() {
		case api.HereNothing:
		case api.HereCopy:
			copies = append(copies, v.Name)
		default:
			guests = append(guests, v.Name)
			if f.Refuge && !v.Unprotected && !v.Silent && v.Waits == nil {
				movable = append(movable, v.Name)
			}
		}
	}
	late := now-m.since > m.limit()
	all := slices.Concat(guests, copies)
	out.Waits = waitsFor(all, "leave")
	switch {
	case len(all) == 0:
		return true
	case m.committed():
		m.Parked = late || len(movable) == 0
	case f.Partner != nil && f.Partner.Going():
		m.Host, out.CalledOff = false, "the other host is shutting down, too"
	case late && len(guests) > 0:
		m.Host, out.CalledOff = false, list(guests)+" can't leave it"
	case late:
		return true
	}
	return false
}

func list(names []string) string {
	const most = 5
	if len(names) > most {
		return strings.Join(names[:most], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
