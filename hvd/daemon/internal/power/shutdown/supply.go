package shutdown

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Supply is where a host's power comes from. The values cross the link between the hosts.
type Supply string

const (
	Unknown Supply = "" // no UPS, or one that can't be read
	Mains   Supply = "mains"
	Battery Supply = "battery"
	Low     Supply = "low" // the power is about to end
)

// Status is a parsed ups.status of NUT.
type Status struct {
	Supply Supply
	// Forced is FSD: the UPS is going to cut the power, even if mains is back.
	Forced bool
	// Faults need the owner's attention, but cause no shutdown.
	Faults []string
}

// ParseStatus judges the words of RFC 9271. BOOST, TRIM, CHRG, COMM, TICK and TOCK are normal
// operation, and so are words that a driver adds.
func ParseStatus(status string) Status {
	words := strings.Fields(strings.ToUpper(status))
	has := func(word string) bool { return slices.Contains(words, word) }
	s, testing := Status{Forced: has("FSD")}, has("CAL") || has("TEST")
	switch {
	case has("NOCOMM"): // the other words are stale
	case testing:
		s.Supply = Mains
	case has("OB") && has("LB"):
		s.Supply = Low
	case has("OB"):
		s.Supply = Battery
	case has("OL"), has("BYPASS"), has("OFF"): // this host has power, and not from the battery
		s.Supply = Mains
	}
	idle := s.Supply == Mains && !testing
	fault := func(word string, counts bool, text string) {
		if counts && has(word) {
			s.Faults = append(s.Faults, text)
		}
	}
	fault("RB", true, "its battery must be replaced")
	fault("OVER", true, "it is overloaded")
	fault("BYPASS", !testing, "its battery is bypassed")
	fault("OFF", !testing, "its outlets are off")
	fault("LB", idle, "its battery is low")
	fault("DISCHRG", idle, "its battery is discharging")
	fault("ALARM", true, "it reports an alarm")
	return s
}

func (s Supply) onBattery() bool { return s == Battery || s == Low }

// UPS is a host's reading of its UPS.
type UPS struct {
	ID     string `json:"id,omitempty"` // equal on hosts that share one; empty: none is set
	Supply Supply `json:"supply,omitempty"`
}

const (
	// lowLimit rides out a self-test with a worn battery, and silenceLimit a restart of the server.
	// They are the defaults of a secondary upsmon: HOSTSYNC and DEADTIME.
	lowLimit     = 15 * time.Second
	silenceLimit = 15 * time.Second
	// startDelay is how long a host that boots with FSD set expects the UPS to cut the power.
	startDelay = 5 * time.Minute
)

// Trigger is why a UPS shuts a host down. The values cross the link between the hosts.
type Trigger string

const (
	lowBattery Trigger = ""
	forced     Trigger = "forced"
	silence    Trigger = "silence"
	timeLimit  Trigger = "time"
)

var causes = map[Trigger]string{
	lowBattery: "the battery of a UPS is low",
	forced:     "the server of a UPS forces a shutdown",
	silence:    "a UPS stopped answering while on battery",
	timeLimit:  "a UPS has reached its time limit on battery",
}

// ByUPS reports whether a text begins with the Cause of a shutdown that no user asked for.
func ByUPS(text string) bool {
	for _, cause := range causes {
		if strings.HasPrefix(text, cause) {
			return true
		}
	}
	return false
}

// history is what a host remembers of the readings of one UPS.
type history struct {
	id   string
	read bool // by this host, at least once
	// staleFSD means that FSD has been set since the first reading, which was on mains. upsd keeps
	// the flag until it restarts, so obeying it would power the host off after each start.
	staleFSD bool
	last     Supply // the last known supply
	lastAt   time.Duration
	// These are the times of the first Battery and Low readings since mains failed, or nil.
	batteryAt, lowAt *time.Duration
}

// judge takes a reading, and returns the supply to act on.
func (h *history) judge(now time.Duration, s Supply, limit time.Duration) (Supply, Trigger) {
	if s != Unknown {
		h.last, h.lastAt = s, now
	}
	if !h.last.onBattery() {
		h.batteryAt, h.lowAt = nil, nil
		return s, ""
	}
	h.batteryAt = cmp.Or(h.batteryAt, &now)
	if s == Low {
		h.lowAt = cmp.Or(h.lowAt, &now)
	}
	switch {
	case h.last == Low && now-*h.lowAt >= lowLimit:
		return Low, lowBattery
	case now-h.lastAt >= silenceLimit:
		return Low, silence
	case limit > 0 && now-*h.batteryAt >= limit:
		return Low, timeLimit
	}
	return Battery, ""
}

// supplies returns the supplies of this host and its partner, and why one is Low. Hosts that share
// a UPS get the same result, although they poll at different times and one may not reach it.
func (m *Machine) supplies(now time.Duration, f Facts, partner Report, out *Output) (here, there Supply, why Trigger) {
	h, reading := &m.history, f.UPS.Supply
	if h.id != f.UPS.ID {
		*h = history{id: f.UPS.ID}
	}
	if reading != Unknown {
		h.staleFSD = f.Forced && (h.staleFSD || !h.read && reading == Mains && !m.Battery)
		h.read = true
	}
	there = partner.UPS.Supply
	shared := h.id != "" && h.id == partner.UPS.ID
	borrowed := shared && reading == Unknown
	if borrowed {
		reading = there
	}
	here, why = h.judge(now, reading, f.Limit)
	if f.Forced && !h.staleFSD {
		here, why = Low, forced
	}
	out.StaleFSD, out.SilentOnBattery = h.staleFSD, reading == Unknown && h.last.onBattery()
	// Don't report a borrowed reading back, or the partner would take it for a new one.
	out.Report.UPS = f.UPS
	if !borrowed || here == Low {
		out.Report.UPS.Supply = here
	}
	if here == Battery && there == Low {
		why = partner.Trigger
	} else if shared {
		there = here
	}
	return here, there, why
}
