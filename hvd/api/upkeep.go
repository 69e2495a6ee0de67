package api

import (
	"fmt"
	"time"
)

// Start is what a VM's definition says of its turn when VMs come back by themselves: volume.Start.
type Start struct {
	After   []string `json:"after,omitempty"`
	Delay   string   `json:"delay,omitempty"`
	Timeout string   `json:"timeout,omitempty"`
}

// Wait is what a VM waits for that comes back by itself.
type Wait struct {
	For    string `json:"for,omitempty"`  // the first VM that isn't up; empty: only the delay is left
	Reason Reason `json:"reason"`         // why that isn't up, or "start-delay"
	Port   int    `json:"port,omitempty"` // by which it counts as up; 0: by its agent
	// Seconds is how long the VM waits at most for others to be up, or how much is left of its delay. 0: that time doesn't run, as one of them
	// waits for its own turn.
	Seconds int `json:"seconds,omitempty"`
}

// Why says it in a part of a sentence.
func (w Wait) Why() string {
	switch w.Reason {
	case ReasonStartDelay:
		return "its delay isn't over"
	case ReasonStartWaits:
		return w.For + " waits for its own turn"
	case ReasonAgentSilent:
		return fmt.Sprintf("no agent answers in %s", w.For)
	case ReasonPortSilent:
		return fmt.Sprintf("port %d of %s doesn't answer", w.Port, w.For)
	case ReasonAddressUnknown:
		return fmt.Sprintf("%s hasn't told the address at which its port %d could be tried", w.For, w.Port)
	case ReasonGuestHung:
		return w.For + " hangs"
	case ReasonGuestPanic:
		return w.For + " has panicked"
	case ReasonSwitchedOff:
		return w.For + " is switched off"
	case ReasonNotFound:
		return "there is no VM " + w.For
	}
	return w.For + " doesn't run yet"
}

// Hang is a guest that shows no sign of life.
type Hang struct {
	Since time.Time `json:"since"` // the last sign, by the clock of the host that runs it
	// RestartSeconds is in how long it is restarted; 0: it isn't.
	RestartSeconds int `json:"restart_seconds,omitempty"`
}

// GuestRecord is what the hosts remember of a VM's guest beyond the life of a process. The host that has the VM changes it, and tells the
// other one. When both restart, it is lost unless LastEnd keeps the VM off. hvd/vmproc/upkeep has the rules.
type GuestRecord struct {
	UUID string `json:"uuid"` // the VM's
	// Epoch is the arbiter block's at the last change, and Serial counts changes. Together they say which of two records is the newer one.
	Epoch  uint64 `json:"epoch"`
	Serial uint64 `json:"serial"`

	FailedBoots int    `json:"failed_boots,omitempty"` // in a row
	GivenUp     bool   `json:"given_up,omitempty"`     // the VM was switched off for them
	LastWords   string `json:"last_words,omitempty"`   // on its console then, one line
	Due         bool   `json:"due,omitempty"`          // its next boot waits for no other VM
	Hung        bool   `json:"hung,omitempty"`         // it is restarted because it hung
	EndedBy     Reason `json:"ended_by,omitempty"`     // the cause of its end, until the next boot

	// Of the guest that was booted last.
	Agent   bool   `json:"agent,omitempty"`    // its agent has answered
	UpAtNS  uint64 `json:"up_at_ns,omitempty"` // by its own clock; 0: it wasn't up yet
	Settled bool   `json:"settled,omitempty"`  // its boot went well

	// LastEnd is the last end that nobody asked for. A user's start or stop clears it, and so does
	// a power-off by the guest.
	LastEnd GuestEnd `json:"last_end,omitzero"`
}

// After reports whether r is a later revision of the record than other.
func (r GuestRecord) After(other GuestRecord) bool {
	return r.Epoch > other.Epoch || r.Epoch == other.Epoch && r.Serial > other.Serial
}
