// Package shutdown decides when a host powers off, and what becomes of its guests before that.
//
// # Place
//
// Pure: package power steps a Machine with what it sees, carries out the Output, and exchanges a
// Report with the partner. Neither host leads, so either may die at any step.
//
// # Phases
//
//	on --one host--> drained: VMs leave --none is left, or can leave--> parked --> off
//	 |                  \--a VM stays, and nobody forces it--> on         ^   \--mains is back--> on
//	 \--both hosts--------------------------------------------------------/
//
// A parked host starts nothing, and shuts its guests down in reverse start order. What ran is
// kept nowhere here: the arbiter block of a parked VM says that it is to run (ftlink/pair).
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
	// usualLimit is how long VMs may take to leave, and a guest to shut down. A low battery lasts
	// for few minutes, so it is batteryLimit then.
	usualLimit   = 3 * time.Minute
	batteryLimit = time.Minute
	// patience is the wait for what normally takes a moment: the partner's parking, a failover, a
	// write of the arbiter block.
	patience = 15 * time.Second
	// unfitAfter rides out short outages, self-tests, and the partner's later poll.
	unfitAfter = 5 * time.Second
)

// State is a shutdown in progress. It outlives the daemon, and not the boot.
type State struct {
	Host    bool    `json:"host,omitempty"` // a user shuts this host down
	Pair    bool    `json:"pair,omitempty"` // or both
	Force   bool    `json:"force,omitempty"`
	Battery bool    `json:"battery,omitempty"` // a UPS does
	Trigger Trigger `json:"trigger,omitempty"`
	// Pressed says that either host may have begun to end a guest.
	Pressed bool `json:"pressed,omitempty"`
	// Delayed says that the host stays on, and starts no VM yet: see startDelay.
	Delayed bool `json:"delayed,omitempty"`
	// TakesVolume says that the mirrored volume ends with this host, and Evicts that it ends with
	// the partner: see mirror.go.
	TakesVolume bool `json:"takes_volume,omitempty"`
	Evicts      bool `json:"evicts,omitempty"`
	Hold
}

// Hold is what the VMs' processes are to be told.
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

// Cause says why the host shuts down.
func (s State) Cause() string {
	if s.Host || s.Pair {
		return "a user asked for it"
	}
	return cmp.Or(causes[s.Trigger], causes[lowBattery])
}

// Report is what a host tells its partner.
type Report struct {
	State     // with the Hold that its processes know
	UPS   UPS `json:"ups,omitzero"`
	// Guests name the VMs that it still waits for.
	Guests []string `json:"guests,omitempty"`
}

// Facts are what a host sees.
type Facts struct {
	UPS     UPS
	Forced  bool          // as in Status
	Limit   time.Duration // on battery; 0: until that is low
	Paired  bool
	Partner *Report // nil: there is no recent one
	// Refuge says that the partner can take VMs.
	Refuge bool
	// OnlyCopy says that running VMs of either host need this host's disk.
	OnlyCopy bool
	// VolumeEnds says that the partner, which has that copy, has sent its last report and isn't off
	// yet. A VM that started now would lose its disks.
	VolumeEnds bool
	// Wait is the work that the admission policy has the shutdown wait for, or empty.
	Wait string
	// VMs were looked at after their processes were Told. One that didn't hear it is Silent.
	VMs  []api.VM
	Told Hold
}

// Output is what to do after a step.
type Output struct {
	Press []string // the power buttons of these VMs
	Cut   []string // switch these off; they start again with the power
	Stop  []string // switch these off for good
	// PowerOff is the last output. CalledOff says why the host stays on.
	PowerOff  bool
	CalledOff string
	// Waits says what the shutdown waits for.
	Waits string
	// Unfit says that only this host is on battery.
	Unfit bool
	// StaleFSD says that FSD is ignored, and SilentOnBattery that no host can read a UPS that was
	// last on battery.
	StaleFSD, SilentOnBattery bool
	Report                    Report
}

// Machine is one host's. The zero value is a host that stays on. Times never go back.
type Machine struct {
	State

	history      history
	phase        Hold
	since        time.Duration // of the phase
	onlyHere     bool          // on battery
	onlyHereFrom time.Duration
	guests       map[string]*guest
}

// Step looks at the facts, at least once a second.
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
	// Only a reading calls it off: the UPS's server may well die before the hosts.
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

// advance does the present phase's part, and reports whether the host may power off.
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

// list joins the first few names.
func list(names []string) string {
	const most = 5
	if len(names) > most {
		return strings.Join(names[:most], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
