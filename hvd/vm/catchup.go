package vm

import "time"

// spell is for how long a guest that is behind does nothing but late ticks, and then
// nothing but its work. The most late ticks that there can be (see maxBehind) take a
// real host a fraction of that.
const spell = 20 * time.Millisecond

// sparseFor is for how long a guest gets sparse ticks, until its host tries all of them again.
const sparseFor = 10 * time.Second

// catchup shares a guest's time between its late ticks and its work. Late ticks come
// without a pause: the next one fires where the interrupt of the last one ends. So a
// guest whose ticks take longer than the time between them would do nothing else,
// and answer nobody until its host has more time for it. Emulated hosts that are busy
// come to that, the more so when the guest stands still for its secondary: the ticks
// of that time are late as well.
//
//	on time --a tick is late--> catching up --after a spell--> working
//	   ^                         |       ^                        |
//	   +---none is, or it halts--+       +-----after a spell------+
//
// A guest that is maxBehind behind jumps. An emulated host that lets it come to that may be too slow for the ticks of an idle guest, even. They would take
// all the time that it needs to seed a secondary, or to answer. So such a guest gets sparse ticks for a while, one in each gap. Its clock keeps
// time by jumps.
//
// So does a guest that hasn't halted for maxBehind. If its ticks take slightly less than their
// period, it never falls behind, but has almost no time for its work.
//
// A guest that sets its timer anew at each tick skips those that it has missed, so it is never behind, however long its ticks take. On an emulated
// host it gets one in each gap for as long as it works.
//
// It is pure.
type catchup struct {
	gap    time.Duration // between sparse ticks; 0: the guest never gets such
	sparse time.Time     // it gets them until then; zero: it gets all
	busy   time.Time     // when the first tick since the last halt was seen due; zero: none was

	fired time.Time // the last tick
	since time.Time // the first one of those that came without a pause
	until time.Time // the guest works until then; zero: it doesn't
}

// isSparse says that the guest gets only some of its ticks.
func (c *catchup) isSparse() bool { return !c.sparse.IsZero() }

// halted notes that the guest has run out of work.
func (c *catchup) halted() { c.busy = time.Time{} }

// jumps says whether the guest's timers jump to the present, when a tick has been due since some time.
func (c *catchup) jumps(now, due time.Time) bool {
	if c.busy.IsZero() {
		c.busy = now
	} else if c.gap > 0 && !c.isSparse() && now.Sub(c.busy) > maxBehind {
		c.sparse = now.Add(sparseFor)
	}
	switch {
	case c.isSparse() && !now.Before(c.sparse):
		c.sparse = time.Time{} // and none of the ticks that were left out is late any more
	case now.Sub(due) <= maxBehind:
		return false
	case c.gap > 0 && !c.isSparse():
		c.sparse = now.Add(sparseFor)
	}
	c.until = time.Time{}
	return true
}

// spares says that a tick which is due has to wait. once says that the guest has set its timer for this tick alone, and is at work.
func (c *catchup) spares(now time.Time, once bool) bool {
	if once {
		c.busy = time.Time{} // it needs no sparse ticks, which would outlast its work
	}
	if !once || now.Sub(c.fired) >= c.gap || c.gap == 0 {
		return false
	}
	c.until = c.fired.Add(c.gap)
	return true
}

// fires says whether a tick that has been due since some time fires now; idle says
// that the guest has halted.
func (c *catchup) fires(now, due time.Time, idle bool) bool {
	switch {
	case c.isSparse() && now.Before(c.until):
		return false
	case c.isSparse():
		c.until = now.Add(c.gap)
	case idle || due.After(c.fired):
		c.since, c.until = now, time.Time{}
	case c.until.IsZero() && now.Sub(c.since) >= spell:
		c.until = now.Add(spell)
		return false
	case now.Before(c.until):
		return false
	case !c.until.IsZero():
		c.since, c.until = now, time.Time{}
	}
	c.fired = now
	return true
}

// next is when a tick fires that is due at some time.
func (c *catchup) next(due time.Time) time.Time {
	if due.Before(c.until) {
		return c.until
	}
	return due
}

// stood notes that the guest was made to stand still for so long: that was no time to
// catch up, nor to work.
func (c *catchup) stood(d time.Duration) {
	c.fired, c.since = c.fired.Add(d), c.since.Add(d)
	if !c.until.IsZero() {
		c.until = c.until.Add(d)
	}
}
