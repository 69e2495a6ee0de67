package api

import "time"

// GuestEnd is an end of a guest that neither the guest nor its owner asked for.
type GuestEnd struct {
	// At is when it was noticed, by the clock of the host that ran the guest.
	At time.Time `json:"at"`
	// Cause is "triple-fault", "guest-panic", "guest-halted", "guest-hung", "kvm-failed" or
	// "copy-crashed", or "guest-reset" for the last of five reboots during boot, or
	// "guest-unbootable" if an automatic start found nothing to boot.
	Cause Reason `json:"cause"`
	// Line is the most telling line of the console, or Windows' stop code, or the host's error.
	// It is printable ASCII of at most 120 bytes, and may be empty.
	Line string `json:"line,omitempty"`
	// Console has the console's last lines, about 1 KiB of printable ASCII. Only the host that ran
	// the guest has them; the event "guest-crashed" has them, too.
	Console string `json:"console,omitempty"`
	// State is what has become of the VM.
	State EndState `json:"state"`
}

// EndState is what has become of a VM after a GuestEnd.
type EndState string

// The states.
const (
	EndPanicked  EndState = "panicked"  // the guest still runs, so that it can write a crash dump
	EndRestarted EndState = "restarted" // the VM was reset
	EndOff       EndState = "off"       // the VM stays off until a user starts it
)

// LastEnd returns the last unrequested end of a VM's guest, from the newest record among the hosts'
// copies, or nil if there is none. Of two equal records it prefers the one with the console.
func LastEnd(copies ...Copy) *GuestEnd {
	var newest *GuestRecord
	for _, c := range copies {
		r := c.Record
		if r == nil {
			continue
		}
		if newest == nil || r.After(*newest) || !newest.After(*r) && r.LastEnd.Console != "" {
			newest = r
		}
	}
	if newest == nil || newest.LastEnd.Cause == "" {
		return nil
	}
	end := newest.LastEnd
	return &end
}
