package vm

import (
	"testing"
	"time"
)

// tickingGuest is a guest with a tick each 4 ms, as the live loop drives it, in simulated time. It always has work.
type tickingGuest struct {
	tick         time.Duration // what one takes of the host's time
	runs, stands time.Duration // the guest is made to stand still in between
	gap          time.Duration // Config.TickGap
	halts        bool          // for a moment before each tick
}

// run runs the guest for a while, and says which share of the time that it ran went to its own work, and how many ticks were
// late and put off for that.
func (g tickingGuest) run(span time.Duration, late time.Duration) (share float64, putOff int) {
	const period, step = 4 * time.Millisecond, 100 * time.Microsecond // of its work, a step leads to the next exit
	begun := time.Now()
	now, due := begun, begun.Add(-late)
	c := catchup{gap: g.gap}
	var worked, ran, slice time.Duration
	spend := func(d time.Duration) {
		now, ran, slice = now.Add(d), ran+d, slice+d
		if g.stands > 0 && slice >= g.runs {
			now, slice = now.Add(g.stands), 0
			c.stood(g.stands)
		}
	}
	for now.Sub(begun) < span {
		if g.halts && due.After(now) {
			c.halted()
		}
		switch {
		case due.After(now):
		case c.jumps(now, due):
			due = now.Add(period)
			spend(g.tick)
			continue
		case c.fires(now, due, false):
			due = due.Add(period)
			spend(g.tick)
			continue
		default:
			putOff++
		}
		worked += step
		spend(step)
	}
	return worked.Seconds() / ran.Seconds(), putOff
}

// TestCatchup: a guest gets on with its work however long its ticks take, and a host that is fast puts none off.
func TestCatchup(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name  string
		guest tickingGuest
		late  time.Duration // at first
		least float64       // of its work
		calm  bool          // no tick is put off
	}{
		{"a real host", tickingGuest{tick: ms / 30}, 0, 0.98, true},
		{"a real host that stood still", tickingGuest{tick: ms / 30}, maxBehind, 0.98, true},
		{"a real host whose secondary is slow", tickingGuest{tick: ms / 30, runs: 5 * ms, stands: 50 * ms}, 0, 0.9, true},
		{"an emulated host", tickingGuest{tick: ms}, 0, 0.74, true},
		{"an emulated host whose secondary is slow", tickingGuest{tick: ms / 2, runs: 5 * ms, stands: 50 * ms}, 0, 0.4, false},
		{"an emulated host that is busy", tickingGuest{tick: 5 * ms}, 0, 0.4, false},
		{"both", tickingGuest{tick: 5 * ms, runs: 5 * ms, stands: 50 * ms}, 0, 0.4, false},
		{"an emulated host that may leave ticks out, and needn't", tickingGuest{tick: ms, gap: 32 * ms, halts: true}, 0, 0.74, true},
		{"an emulated host that barely keeps up", tickingGuest{tick: 7 * ms / 2, gap: 32 * ms}, 0, 0.8, false},
		{"an emulated host that is busy, and leaves ticks out", tickingGuest{tick: 5 * ms, gap: 32 * ms}, 0, 0.75, false},
	} {
		share, putOff := c.guest.run(10*time.Second, c.late)
		t.Logf("%s: %.0f %% of the time for its work, ticks put off at %d exits", c.name, 100*share, putOff)
		if share < c.least || c.calm != (putOff == 0) {
			t.Errorf("%s: %.2f of the time for its work, want %.2f; ticks put off at %d exits", c.name, share, c.least, putOff)
		}
	}
}

// TestCatchupIdle: a guest that has halted gets its late ticks at once.
func TestCatchupIdle(t *testing.T) {
	now := time.Now()
	due := now.Add(-maxBehind)
	var c catchup
	for range 100 {
		if !c.fires(now, due, true) {
			t.Fatal("a tick is put off though the guest has halted")
		}
		now = now.Add(time.Millisecond)
	}
}

// TestSparseTicks: an idle guest that has fallen too far behind gets one tick in each gap, and after a while all of them again.
func TestSparseTicks(t *testing.T) {
	const period, gap = 4 * time.Millisecond, 32 * time.Millisecond
	c, now := catchup{gap: gap}, time.Now()
	due := now.Add(-2 * maxBehind)
	ticks := func(span time.Duration) (n int) {
		for end := now.Add(span); now.Before(end); now = c.next(due) {
			c.halted()
			switch {
			case c.jumps(now, due):
				due = now.Add(period)
			case c.fires(now, due, true):
				due = due.Add(period)
				n++
			default:
				t.Fatal("a guest that has halted is woken for nothing")
			}
		}
		return n
	}
	if n, want := ticks(sparseFor), int(sparseFor/gap); n < want*9/10 || n > want*11/10 {
		t.Errorf("%d sparse ticks in %v, want about %d", n, sparseFor, want)
	}
	if n, want := ticks(time.Second), int(time.Second/period); n < want-1 || n > want {
		t.Errorf("%d ticks in the second behind that, want %d", n, want)
	}
}

// TestOneShotTicks has a guest set its timer anew at each tick, which takes it longer than the time until the next one. With a gap it gets to its work.
func TestOneShotTicks(t *testing.T) {
	const tick, takes, step = 4 * time.Millisecond, 5 * time.Millisecond, 100 * time.Microsecond
	for gap, want := range map[time.Duration][2]int{0: {0, 1}, 32 * time.Millisecond: {80, 90}} {
		c, begun := catchup{gap: gap}, time.Unix(1e9, 0)
		var worked time.Duration
		for now, due := begun, begun; now.Sub(begun) < time.Second; {
			if !now.Before(due) && !c.jumps(now, due) && !c.spares(now, true) && c.fires(now, due, false) {
				due, now = now.Add(tick), now.Add(takes)
				continue
			}
			now, worked = now.Add(step), worked+step
		}
		if share := int(worked / (time.Second / 100)); share < want[0] || share > want[1] {
			t.Errorf("with a gap of %v it works for %d %% of the time", gap, share)
		}
		if c.spares(c.fired, false) || c.isSparse() {
			t.Error("a guest that has halted waits for its tick")
		}
	}
}
