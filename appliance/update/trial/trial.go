// Package trial decides how a host comes from one release to the next, and back if the next one is no good. It is pure:
// inputs are what happened, the time since the host's start and how well the host is; the answer is what to do.
//
// Used by appliance/update, which keeps the [State] on /perm and does what is asked. Imports hvd/api.
//
//	           a bundle      whole            asked for        no guest left here     the loader is told once
//	Idle ------> Receiving ------> Staged ------------> Leaving ------------> Restarting ------> (boot)
//	 ^  ^            |             ^  |  ^                 | a guest can't go                      |
//	 |  |  broken    |             |  |  +-----------------+                                       |
//	 |  +------------+             |  |                                    the old release runs    |
//	 |  |                          |  |                                    again: a bad try        |
//	 |  |    1 or 2 bad tries; it goes on by itself once the host is as well as before <-----------+
//	 |  |    3 bad tries: set aside <--------------------------------------------------------------+
//	 |  +--------- Idle                                                                            |
//	 |                                                                       the new release runs  |
//	 +--- good: as well as before for a minute, and then the default <------- Trial <--------------+
//	                                                                           |
//	                  bad: not so in time. Its guests leave, and it restarts --+--> the old release runs again
//
// # How well
//
// [Health] names what there is to a host: its daemon, KVM, the volume, the link, and each VM that has a copy on another host.
// A trial must have all that was well before its first try, and nothing more: what was broken then (an unreachable volume)
// isn't the new release's fault, and must not keep a fix from getting in. The daemon is always wanted.
//
// A guest that runs here alone is never ended: neither a trial nor a restart begins before it has left. So a host whose
// partner dies during the trial stays on the new release, not yet the default, for as long as it carries guests alone.
//
// # What a restart waits for
//
// The daemon's admission policy decides that: see policy.go. The guests don't leave while it answers
// "wait".
//
// # What is kept
//
// The state is on the medium before anything is done, so a bad try counts also when the host's power fails. If /perm was
// lost, what runs and what is the default tell enough: a release that isn't the default is on trial. A bundle that can't be read
// from the disk any more is given up, and can be received again.
package trial

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Sign is a file that appliance/update touches all the time. During a trial appliance/init restarts the host when it hasn't
// done so for SignEnds.
const (
	Sign     = "/run/duet-update"
	SignEnds = 10 * time.Minute
)

// File is where the [State] is kept, in /perm/duet. It is about the slots of one disk.
const File = "update.json"

const (
	// MaxTries is how often a release is tried.
	MaxTries = 3
	// Hold is how long the host must be well for the release to be good.
	Hold = time.Minute
	// Grace is how long a host stays at least after it was asked to restart, so that who asked hears of it.
	Grace = 3 * time.Second
	// Patience is how long a host may take to be well, and guests to leave. It doesn't run while a VM
	// is copied to the host or a restart waits for long work, for MaxCopy at most.
	Patience = 10 * time.Minute
	MaxCopy  = 6 * time.Hour
	// keepAside is how many bundles that were set aside are remembered.
	keepAside = 8
)

// Phase is where an update is.
type Phase string

// The phases; see the package comment. A restart that a user asks for is none of them: see restart.go.
const (
	Idle       Phase = "idle"
	Receiving  Phase = "receiving"
	Staged     Phase = "staged"
	Leaving    Phase = "leaving"
	Restarting Phase = "restarting"
	Trial      Phase = "trial"
)

// Bundle names an update.
type Bundle struct {
	// ID tells bundles apart, whatever they call themselves.
	ID      string `json:"id"`
	Version string `json:"version"`
	Number  uint64 `json:"number"`
	// Guests is the kind of virtual machine that it runs.
	Guests string `json:"guests"`
}

// String names it for people.
func (b Bundle) String() string {
	if b.Version == "" {
		return "the other release"
	}
	return "Duet " + b.Version
}

// Aside is a bundle that was set aside.
type Aside struct {
	Bundle
	Why string `json:"why"`
}

// State is what is kept over restarts.
type State struct {
	Phase Phase `json:"phase"`
	// Bundle is what Slot holds, or will.
	Bundle Bundle `json:"bundle"`
	Slot   int    `json:"slot"`
	Tries  int    `json:"tries"`
	// Before is what was well before the first try.
	Before []string `json:"before,omitempty"`
	// Guests are those that run here during a trial, as the daemon said last: this program may be started anew while it says nothing.
	Guests []string `json:"guests,omitempty"`
	// Drained says that the update has drained the host, and not a user.
	Drained bool `json:"drained,omitempty"`
	// Again says that the bundle is tried again by itself.
	Again bool `json:"again,omitempty"`
	// Last says how the last try or update ended, one line; Failed that it was badly.
	Last   string `json:"last,omitempty"`
	Failed bool   `json:"failed,omitempty"`
	// Runs is the bundle that the default release came with; empty: it was flashed.
	Runs  Bundle  `json:"runs"`
	Aside []Aside `json:"aside,omitempty"`
}

// Do is what the machine asks for.
type Do int

// What there is to do. It is asked for again until [Machine.Did] says that it is done.
const (
	Nothing Do = iota
	Drain      // have all guests leave
	Undrain
	Try     // have the loader boot Slot once, and restart
	Restart // with the default release
	Keep    // make the running release the default
)

// Machine is an update's course while the host runs.
type Machine struct {
	State
	running int           // slot
	since   time.Duration // when the present wait began, less the time that copying took
	well    time.Duration // since when the host is well; negative: it isn't
	copying time.Duration // how long VMs were copied to it, in all
	last    time.Duration // time of the last tick
	missing string        // what is waited for
	guests  []string      // as the daemon said last
	known   bool          // it has said so
	policy  api.Admission // the daemon's last answer about the present restart
	heard   time.Duration // when it was given
	asIs    bool          // a user has the host restart as it is: see restart.go
	force   bool          // and waits for no guest
}

// Boot says what came of a restart: which slot runs, which one is the default, whether the firmware forgot what it was
// told, and why the update's slot can't be read, if so.
type Boot struct {
	Running, Default int
	Forgot           bool
	Unreadable       error
}

// New goes on after a start of the host, or of the program: its times begin at the host's start.
func New(s State, b Boot) *Machine {
	m := &Machine{State: s, running: b.Running, well: -1}
	if m.Guests = nil; s.Phase == Trial && b.Running == s.Slot {
		m.Guests, m.guests = s.Guests, s.Guests
	}
	tried := s.Phase == Restarting || s.Phase == Trial
	switch {
	case tried && b.Running == s.Slot && b.Default == b.Running:
		m.good() // and the power failed before that was kept
	case b.Running != b.Default && tried && b.Running == s.Slot:
		if m.Phase == Restarting {
			m.Phase, m.Last, m.Failed = Trial, "", false
		}
	case b.Running != b.Default: // somebody chose it in the loader's menu, or /perm was lost
		m.State = State{Phase: Trial, Slot: b.Running, Tries: MaxTries, Runs: s.Runs, Aside: s.Aside}
	case b.Unreadable != nil && (tried || s.Phase == Staged || s.Phase == Leaving):
		m.spoilt(b.Unreadable, tried)
	case tried:
		m.fellBack(b.Forgot)
	case s.Phase == Leaving:
		m.Phase = Staged
	case s.Phase != Staged:
		m.Phase = Idle
	}
	return m
}

// fellBack counts a bad try.
func (m *Machine) fellBack(forgot bool) {
	why := m.Last
	switch {
	case forgot:
		why = "it wasn't even started, as the host's firmware had forgotten that it should be: does it keep its settings when it is off?"
	case m.Phase == Restarting || why == "":
		why = "it ended before it was as well as the release before: a panic, a hang or a power failure"
	}
	m.Failed = true
	if m.Tries < MaxTries {
		m.Phase, m.Again = Staged, true
		m.Last = fmt.Sprintf("%s: bad try %d of %d: %s", m.Bundle, m.Tries, MaxTries, why)
		return
	}
	m.Phase = Idle
	m.Last = fmt.Sprintf("%s is set aside after %d bad tries; the last: %s", m.Bundle, m.Tries, why)
	if m.Bundle.ID != "" {
		m.Aside = append(m.Aside, Aside{m.Bundle, why})
		m.Aside = m.Aside[max(0, len(m.Aside)-keepAside):]
	}
}

// spoilt gives up a bundle that can't be read any more. That is the disk's fault: it isn't set aside, and can be received again.
func (m *Machine) spoilt(why error, tried bool) {
	what := " can't be tried"
	if tried {
		what = fmt.Sprintf(": bad try %d, and the last", m.Tries)
	}
	m.Phase, m.Again, m.Failed = Idle, false, true
	m.Last = fmt.Sprintf("%s%s: it can't be read from the host's disk any more: %v", m.Bundle, what, why)
}

func (m *Machine) good() {
	m.Phase, m.Failed, m.Again, m.Tries, m.Before, m.Guests = Idle, false, false, 0, nil, nil
	m.Runs = m.Bundle
	m.Last = fmt.Sprintf("%s is good, and the default from now on", m.Bundle)
}

// Busy describes the update or restart that is under way, and returns "" if there is none.
func (m *Machine) Busy() string {
	u := api.Update{Phase: string(m.Phase), Next: m.Bundle.Version}
	if m.asIs {
		u.Phase = api.UpdateRestart
	}
	return u.Busy()
}

// refuseBusy refuses a request that the policy has admitted at the same time as another one.
func (m *Machine) refuseBusy() error {
	if why := m.Busy(); why != "" {
		return api.Refusef(http.StatusConflict, api.ReasonBusy, "%s", why)
	}
	return nil
}

// SetAside says why that bundle isn't taken, "" if it is.
func (m *Machine) SetAside(id string) string {
	for _, a := range m.Aside {
		if a.ID == id {
			return fmt.Sprintf("%s was set aside after %d bad tries; the last: %s", a.Bundle, MaxTries, a.Why)
		}
	}
	return ""
}

// Receive begins to write a bundle to the other slot. Only when not Busy.
func (m *Machine) Receive(b Bundle) {
	m.State = State{
		Phase: Receiving, Bundle: b, Slot: 1 - m.running, Drained: m.Drained, Runs: m.Runs,
		Aside: slices.DeleteFunc(m.Aside, func(a Aside) bool { return a.ID == b.ID }),
	}
}

// Received ends that: the slot holds the bundle, or why is what went wrong.
func (m *Machine) Received(why string) {
	if m.Phase = Staged; why != "" {
		m.Phase, m.Last, m.Failed = Idle, why, true
	}
}

// Ask starts a try of the staged bundle, unless h.Policy refuses it.
func (m *Machine) Ask(h Health, now time.Duration) error {
	// While the system moves to another disk, uploading a bundle wouldn't help.
	if m.Phase == Idle && !m.asIs && h.Policy.Reason != api.ReasonRestartFirst {
		return api.Refusef(http.StatusConflict, api.ReasonNothingToTry, "there is no bundle to try")
	}
	if err := cmp.Or(h.Policy.Err(), m.refuseBusy(), h.refusal()); err != nil {
		return err
	}
	well := func(name string) bool { return h.Is[VM+name] == "" }
	if h.Kind != m.Bundle.Guests && slices.ContainsFunc(h.VMs, well) {
		return api.Refusef(http.StatusConflict, api.ReasonOtherGuests, "running guests can't move to %s, which has another kind of virtual machine: shut them down, update both hosts, and start them again", m.Bundle)
	}
	m.Before = nil
	for what, wrong := range h.Is {
		if wrong == "" {
			m.Before = append(m.Before, what)
		}
	}
	slices.Sort(m.Before)
	m.guests, m.known = h.Guests, true
	m.leave(now)
	m.hear(h.Policy, now)
	return nil
}

func (m *Machine) leave(now time.Duration) {
	m.Phase, m.Again = Leaving, false
	m.wait(now)
}

// wait begins a wait. Tick may have had nothing to look at for months, and those aren't part of it.
func (m *Machine) wait(now time.Duration) { m.since, m.last, m.copying = now, now, 0 }

// Watches says whether Tick has something to look at.
func (m *Machine) Watches() bool {
	return m.Phase == Leaving || m.Phase == Restarting || m.Phase == Trial || m.Again || m.Drained || m.asIs
}

// Waits is what is waited for, one line; empty: nothing.
func (m *Machine) Waits() string { return m.missing }

// Tick is called every second or so, with the time since the host's start.
func (m *Machine) Tick(h Health, now time.Duration) Do {
	m.hear(h.Policy, now)
	if m.progresses(h) && m.copying < MaxCopy {
		m.copying += now - m.last
		m.since += now - m.last
	}
	m.last, m.missing = now, ""
	up, bad := h.Is[Daemon] == "", m.Phase == Trial && m.Failed
	if up {
		m.guests, m.known = stillHere(m.guests, h), true
		if bad { // with a release that fails, a VM may never get beyond its boot
			m.guests = slices.DeleteFunc(m.guests, func(name string) bool { return slices.Contains(h.Booting, name) })
		}
		if m.Phase == Trial {
			m.Guests = m.guests
		}
	}
	switch {
	case m.asIs:
		return m.restartAsIs(h, now)
	case m.policy.Err() != nil && (m.Phase == Leaving || m.Phase == Restarting):
		m.Untried(m.policy.Text)
	case m.Phase == Restarting && m.policy.Waits() == "":
		return Try
	case m.Phase == Leaving || m.Phase == Restarting:
		return m.leaving(h, now, Try)
	case bad:
		return m.leaving(h, now, Restart)
	case m.Drained && up:
		return Undrain
	case m.Phase == Trial:
		return m.judge(h, now)
	case m.Phase == Staged && m.Again && m.isWell(h, now):
		if len(m.guests) == 0 || h.Partner {
			m.leave(now)
		}
	}
	return Nothing
}

// stillHere are the guests that run here: those that the daemon names, and those that it named before and knows nothing of at
// this moment. A guest whose process is slow to answer hasn't left.
func stillHere(before []string, h Health) []string {
	here := slices.Clone(h.Guests)
	for _, name := range h.Silent {
		if slices.Contains(before, name) {
			here = append(here, name)
		}
	}
	return here
}

// isWell says whether the host has been as well as before for long enough. What there is no more, such as a VM that was
// deleted, isn't waited for.
func (m *Machine) isWell(h Health, now time.Duration) bool {
	var lacks []string
	for _, what := range append([]string{Daemon}, m.Before...) {
		if wrong := h.Is[what]; wrong != "" && !slices.Contains(lacks, what+": "+wrong) {
			lacks = append(lacks, what+": "+wrong)
		}
	}
	if len(lacks) > 0 {
		m.missing, m.well = strings.Join(lacks, "; "), -1
		return false
	}
	if m.well < 0 {
		m.well = now
	}
	if left := Hold - (now - m.well); left > 0 {
		m.missing = fmt.Sprintf("all is well, and must be so for %.0f s more", left.Seconds())
		return false
	}
	return true
}

// judge looks whether a trial is over.
func (m *Machine) judge(h Health, now time.Duration) Do {
	if h.Incompatible != "" { // neither waiting nor another try would help
		m.Failed, m.Last, m.Tries = true, h.Incompatible, MaxTries
		return Nothing
	}
	if m.isWell(h, now) {
		return Keep
	}
	if m.well < 0 && now-m.since > Patience {
		m.Failed, m.Last, m.since = true, m.missing, now
	}
	return Nothing
}

// leaving waits until the policy allows the restart, and no guest is here that it would end. An update
// or a user's restart gives up when its patience ends. A rollback never does.
func (m *Machine) leaving(h Health, now time.Duration, then Do) Do {
	late := now-m.since > Patience && (then == Try || m.asIs)
	switch waits := m.policy.Waits(); {
	case waits != "" && late:
		m.giveUp(waits)
	case waits != "":
		m.missing = m.heldBy()
	case then == Try && now-m.since < Grace && len(m.guests) == 0:
		m.missing = "a moment"
	case len(m.guests) == 0 && (m.known || then == Restart):
		return then
	case !m.known:
		m.missing = Daemon + ": " + h.Is[Daemon]
	case late && m.asIs:
		m.Stay(list(m.guests) + " can't leave it")
	case late:
		m.Untried(list(m.guests) + " can't leave this host")
	case !h.Partner:
		m.missing = list(m.guests) + " would end here, and there is no other host to go to"
	case h.Drained:
		m.missing = list(m.guests) + " must leave first"
	default:
		return Drain
	}
	return Nothing
}

// giveUp ends a user's restart, or else the try.
func (m *Machine) giveUp(why string) {
	if m.asIs {
		m.Stay(why)
	} else {
		m.Untried(why)
	}
}

// Did says that something was done.
func (m *Machine) Did(d Do) {
	switch d {
	case Drain:
		m.Drained = true
	case Undrain:
		m.Drained = false
	case Keep:
		m.good()
	}
}

// Trying counts a try, before the loader is told of it.
func (m *Machine) Trying() {
	if m.Phase == Leaving {
		m.Phase = Restarting
		m.Tries++
	}
}

// Leaves says that the host is to be left by its guests for a try.
func (m *Machine) Leaves() bool { return m.Phase == Leaving && !m.asIs }

// Untried gives a try up that hasn't taken place, and wasn't begun or is taken back: the loader couldn't be told.
func (m *Machine) Untried(why string) {
	if m.Phase == Restarting {
		m.Tries--
	}
	m.Phase, m.Failed = Staged, true
	m.Last = fmt.Sprintf("%s wasn't tried: %s", m.Bundle, why)
}
