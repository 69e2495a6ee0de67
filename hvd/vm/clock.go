package vm

import (
	"time"

	"github.com/duet-ft/duet/hvd/event"
)

// maxBehind is how far the guest's clock may fall behind before it jumps
// instead of catching up tick by tick.
const maxBehind = 500 * time.Millisecond

// maxPolls is how often a guest may read a clock with an interrupt waiting before it counts as
// polling. Linux reads the RTC's date with a third of that, and loses no tick over it.
const maxPolls = 32

// maxDrift bounds how two hosts' clocks drift apart, as one part in so many: Linux corrects the
// frequency of each by 500 ppm at most, and slews it by as much again.
const maxDrift = 500

// clock maps the host's monotonic time to the guest's. A replica learns its primary's mapping
// from the log, so the guest's time runs on through a failover whatever the hosts' dates are.
type clock struct {
	zero  time.Time
	heard time.Time // the latest time given to follow; zero: this copy was never a replica
}

// follow notes that the guest's clock had reached guest ns by a time of this host's. Delays only
// make zero look later, so the earliest estimate counts, until drift may have outdated it.
func (c *clock) follow(host time.Time, guest uint64) {
	if c.heard.IsZero() {
		c.heard = host
	} else if host.After(c.heard) {
		c.zero, c.heard = c.zero.Add(host.Sub(c.heard)/maxDrift), host
	}
	if zero := host.Add(-time.Duration(guest)); zero.Before(c.zero) {
		c.zero = zero
	}
}

// start sets the guest's clock to now ns.
func (c *clock) start(now uint64) { c.zero = time.Now().Add(-time.Duration(now)) }

// now is the guest's time, ns.
func (c *clock) now() uint64 { return c.at(time.Now()) }

// at is the guest's time at a time of the host's, ns.
func (c *clock) at(host time.Time) uint64 { return uint64(max(0, host.Sub(c.zero))) }

// host is the host's time at guest time t.
func (c *clock) host(t uint64) time.Time { return c.zero.Add(time.Duration(t)) }

// startClock sets the clock of a guest that goes live. A former replica makes up for the time
// in which nobody ran it: by late ticks if that was short, else by one jump, which catchup must
// not take for the sign of a slow host.
func (e *replaying) startClock() error {
	if e.clock.heard.IsZero() || e.clock.now() < e.m.Clock() {
		e.clock.start(e.m.Clock())
	}
	if now := e.clock.now(); now > e.m.Clock()+uint64(maxBehind/2) {
		return e.input(event.Entry{Kind: event.Jump, Now: now})
	}
	return nil
}
