package iscsi

import (
	"fmt"
	"strings"
	"time"
)

// patient is how many times Config.Timeout a target may work on one command while the network lives.
const patient = 30

// lengthy says that a target may need minutes for a command: it touches the disk, or waits for others that do.
func (t *task) lengthy() bool {
	switch t.cdb[0] {
	case scsiTestUnitReady:
		return t.ordered
	case scsiServiceIn16:
		return t.cdb[1] == actionLBAStatus
	case scsiInquiry, scsiModeSense, scsiReadCapacity10, scsiReserveIn:
		return false
	}
	return true
}

// keepLoop pings a silent target and ends the connection when it stays silent, when a command takes too long, or when the path is dead.
func (c *conn) keepLoop() error {
	every := c.timeout / 8
	if c.other != nil {
		every = min(every, watchEvery)
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-c.dead:
			return nil
		case <-tick.C:
		}
		if err := c.keep(every); err != nil {
			return err
		}
	}
}

// keep is one round of the loop. An error ends the connection.
func (c *conn) keep(every time.Duration) error {
	now, received := time.Since(c.begun), time.Duration(c.lastReceived.Load())
	silent := now - received
	quiet, known := c.path.quiet(now, received)
	c.mu.Lock()
	if !c.pingOut && (silent > c.timeout/3 || c.other != nil && silent >= every) {
		c.ping()
	}
	var busy *task
	if known && quiet <= c.timeout {
		busy = c.busy()
	}
	slow := c.slow(busy)
	c.ask()
	c.mu.Unlock()
	if err := c.bypass(quiet); err != nil {
		return err
	}
	if silent > c.timeout && (busy == nil || busy.since.After(c.pinged) || c.elsewhere(received)) {
		return fmt.Errorf("target has been silent for %v", c.timeout)
	}
	c.tell(busy)
	return slow
}

// ping sends a NOP-Out (RFC 7143, section 11.18), one at a time; c.mu is held. It asks for an answer, since older versions of Linux's target
// leak memory for each NOP-Out that asks for none.
func (c *conn) ping() {
	c.pingOut, c.pinged = true, time.Now()
	h := header{0: byte(opNopOut) | flagImmediate, 1: flagFinal}
	h.put32(16, c.tag())
	h.put32(20, noTag)
	c.enqueue(controlPDU{h: h})
}

// busy returns the oldest command that the target may be working on for long, or nil; c.mu is held.
func (c *conn) busy() (oldest *task) {
	for _, t := range c.tasks {
		if t.lengthy() && (oldest == nil || after(oldest.cmdSN, t.cmdSN)) {
			oldest = t
		}
	}
	return oldest
}

// slow says what the target should have done long ago; c.mu is held. While the target works on the command busy, all later ones may have to wait,
// and get more time: after a new login the target would have to begin with busy once more. Linux's target even lets no host log in until it's done.
func (c *conn) slow(busy *task) error {
	limit := func(since time.Time) time.Duration {
		if busy != nil && !busy.since.After(since) {
			return patient * c.timeout
		}
		return 3 * c.timeout
	}
	for _, t := range c.tasks {
		l := limit(t.since)
		if c.passed(t) {
			l = 3 * c.timeout
		}
		if time.Since(t.since) > l {
			return fmt.Errorf("target didn't finish %s in %v", t.op, l)
		}
	}
	if t := c.forgotten(); t != nil {
		return fmt.Errorf("target forgot a command (%s), as after a reset", t.op)
	}
	if t := c.lostRead(); t != nil {
		return fmt.Errorf("target forgot a %s: it answered the same one when that was sent again", t.op)
	}
	for _, f := range c.functions {
		if l := limit(f.since); time.Since(f.since) > l {
			return fmt.Errorf("target didn't answer %s in %v", f.name(), l)
		}
	}
	if len(c.queue) == 0 || c.mayIssue() {
		c.stuck = time.Time{}
	} else if c.stuck.IsZero() {
		c.stuck = time.Now()
	} else if l := limit(c.stuck); time.Since(c.stuck) > l {
		return fmt.Errorf("target took no new command in %v", l)
	}
	return nil
}

// tell has Config.Notify know, once, that the target takes very long for a command.
func (c *conn) tell(busy *task) {
	if busy == nil || time.Since(busy.since) < c.timeout {
		c.talkative = false
		return
	}
	if c.talkative {
		return
	}
	c.talkative = true
	what := busy.op
	switch busy.cdb[0] {
	case scsiSyncCache10, scsiSyncCache16:
		what = "flush"
	case scsiRead16, scsiWrite16:
		what = strings.ToLower(what)
	}
	c.notify(fmt.Sprintf("target has been working on a %s for %v; its network answers, so commands wait", what, time.Since(busy.since).Round(time.Second)))
}
