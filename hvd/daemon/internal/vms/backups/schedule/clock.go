package schedule

import "time"

// maxSkew is how far a date may differ from what the uptime says, and still count.
const maxSkew = time.Hour

// Moment is a reading of both clocks.
type Moment struct {
	Wall time.Time
	Up   time.Duration // monotonic
}

// stamp places an event on this host's uptime, which no change of a clock affects.
type stamp struct {
	up time.Duration
	// exact means that a host of the pair has seen it happen. Otherwise it was then or earlier.
	exact bool
}

// Age is a stamp as another host can use it, or this one after a restart.
type Age struct {
	Seconds uint32 `json:"s,omitempty"`
	Exact   bool   `json:"exact,omitempty"`
}

func (c *Core) age(s stamp) Age { return Age{uint32(max(0, c.now.Up-s.up) / time.Second), s.exact} }

// refine returns the better of two stamps of one event.
func (c *Core) refine(s stamp, a Age) stamp {
	other := stamp{c.now.Up - time.Duration(a.Seconds)*time.Second, a.Exact}
	if !s.exact && (other.exact || other.up < s.up) {
		return other
	}
	return s
}

// when returns the time of an event by the clock as it is now, or zero if that is unknown. The
// event's date is from a clock that may have been wrong, so it counts only as far as the stamp
// allows.
func (c *Core) when(date time.Time, s stamp) time.Time {
	byUptime := c.now.Wall.Add(s.up - c.now.Up)
	switch off := date.Sub(byUptime); {
	case date.IsZero(), !s.exact && date.After(c.now.Wall.Add(maxSkew)):
		return time.Time{}
	case off.Abs() <= maxSkew, !s.exact && off < 0:
		return date
	}
	return byUptime
}

// covers reports whether no scheduled time has come since t.
func (c *Core) covers(t time.Time) bool { return !t.IsZero() && !t.Before(c.last) }

// served returns when a VM was last backed up or excused, or zero.
func (c *Core) served(w *watched) time.Time {
	last, from := c.when(w.Last, w.made), c.when(w.From, w.excused)
	if from.After(last) {
		return from
	}
	return last
}

func (c *Core) due(w *watched) bool { return w.scheduled && !c.covers(c.served(w)) }

// overdue returns for how long a VM has been due.
func (c *Core) overdue(w *watched) time.Duration {
	served := c.served(w)
	if served.IsZero() {
		return c.now.Up - w.made.up
	}
	_, first := c.facts.Times.Around(served)
	return c.now.Wall.Sub(first)
}
