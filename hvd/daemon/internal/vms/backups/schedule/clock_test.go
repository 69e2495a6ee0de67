package schedule

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"
)

const year = 365 * day

func (w *world) warns(i int, vm string) bool {
	return slices.ContainsFunc(w.hosts[i].core.Summary().Missed, func(p Problem) bool { return p.VM == vm })
}

// TestWrongClocksKeepThePace wants about one backup a day, whatever happens every two hours.
func TestWrongClocksKeepThePace(t *testing.T) {
	for name, fault := range map[string]func(w *world){
		"both clocks are set back":          func(w *world) { w.wall = w.wall.Add(-2 * time.Hour) },
		"both clocks jump by a year":        func(w *world) { w.skew = [2]time.Duration{year - w.skew[0], year - w.skew[1]} },
		"VMs move between different clocks": func(w *world) { w.skew[1], w.on["vm0"], w.on["vm1"] = year, w.on["vm1"], w.on["vm0"] },
		"a host restarts with a dead battery": func(w *world) {
			w.skew[0] = -20 * year
			w.boot(0)
		},
		"both hosts restart with the same time": func(w *world) { w.restart(-2 * time.Hour) },
	} {
		w := newWorld(t, 1)
		for range 6 * 12 {
			fault(w)
			w.run(2 * time.Hour)
			w.missed("if "+name, "[]")
		}
		for vm, all := range w.stored {
			if n := len(all) - 1; n < 6 || n > 14 || w.elapsed-w.began[vm] > day {
				t.Errorf("if %s, %s gets %d backups in six days, the last one %v ago", name, vm, n, w.elapsed-w.began[vm])
			}
		}
	}
}

// TestNoLackWithoutWarning draws anything that keeps a VM from its backup, or might make the hosts
// forget that. Its judge knows only when the destination last got one.
func TestNoLackWithoutWarning(t *testing.T) {
	// A day passes until the next time, and one of grace follows. Joining the schedule adds a third.
	const limit = 3*day + 2*maxSkew
	toggle := func(w *world, set func(off bool)) {
		set(true)
		w.run(tick)
		set(false)
	}
	obstacles := []func(w *world){
		func(w *world) { w.on["vm0"] = unsteady },
		func(w *world) { w.takes = 30 * day },
		func(w *world) { w.gone = true },
		func(w *world) { w.on["vm0"], w.bare[1] = 1, true },
		func(w *world) { w.on["vm0"], w.stored["vm0"] = unsteady, nil },
	}
	events := []func(w *world){
		func(w *world) { w.restart(0) },
		func(w *world) { w.restart(-time.Duration(w.r.Int64N(int64(day)))) },
		func(w *world) { w.boot(1) },
		func(w *world) { w.wall = w.wall.Add(-12 * time.Hour) },
		func(w *world) { w.skew[w.r.IntN(2)] = time.Duration(w.r.Int64N(int64(2*year))) - year },
		func(w *world) { toggle(w, func(off bool) { w.exclude = map[bool][]string{true: {"vm0"}}[off] }) },
		func(w *world) {
			toggle(w, func(off bool) { w.times = daily("", map[bool][]string{false: {"02:00"}}[off]...) })
		},
		func(w *world) {
			toggle(w, func(off bool) { w.names = []string{"vm1", "vm2", "vm0"}[:map[bool]int{true: 2, false: 3}[off]] })
		},
		func(w *world) { w.hosts[0].core.Cancelled("vm0", "cancelled"); w.hosts[0].job = nil },
	}
	for seed := range 2 * len(obstacles) * len(events) {
		w := newWorld(t, uint64(seed))
		obstacles[seed%len(obstacles)](w)
		for w.elapsed < limit+day {
			// The first half repeats one event, and the second half mixes them.
			event := seed / len(obstacles)
			if event >= len(events) {
				event = w.r.IntN(len(events))
			}
			events[event](w)
			w.run(time.Duration(2+w.r.IntN(300)) * tick)
			for i, bare := range w.bare {
				if lack := w.elapsed - w.began["vm0"]; lack > limit && !bare && !w.warns(i, "vm0") {
					t.Fatalf("seed %d: after %v without a backup, host %d says %+v", seed, lack, i, w.hosts[i].core.Summary())
				}
			}
		}
	}
}

func TestPairThatWasOffWarnsUntilItHasCaughtUp(t *testing.T) {
	w := newWorld(t, 1)
	w.takes = time.Hour
	w.restart(5 * day)
	w.run(10 * time.Minute)
	if !w.warns(0, "vm1") || !w.warns(1, "vm1") {
		t.Errorf("host 0 says %+v", w.hosts[0].core.Summary())
	}
	w.run(3 * time.Hour)
	w.missed("afterwards", "[]")
}

// TestRecordsAreOrderedByNumber has both hosts change a record at once, one of them in the past.
func TestRecordsAreOrderedByNumber(t *testing.T) {
	for _, damaged := range []string{"", "ID"} {
		w := newWorld(t, 1)
		a, b, want := w.hosts[0].core, w.hosts[1].core, w.wall.Add(-year)
		a.Listed("vm0", Backup{w.wall, 2}, "")
		b.Listed("vm0", Backup{want, map[string]uint32{"": 3, "ID": 1}[damaged]}, damaged)
		ofA := a.Report()
		a.Hear(b.Report())
		b.Hear(ofA)
		for _, c := range []*Core{a, b} {
			if !c.Summary().Last["vm0"].Equal(want) || c.Distrusted("vm0") != damaged {
				t.Errorf("with the damage %q: %+v", damaged, c.Summary())
			}
			c.Listed("vm0", Backup{want.Add(-year), 4}, "")
			if c.Distrusted("vm0") != "" {
				t.Error("a newer backup with an earlier date doesn't end the alert")
			}
		}
	}
}

// TestPartnerOf030 gets back a record without what that release doesn't know, and then its backup.
func TestPartnerOf030(t *testing.T) {
	w := newWorld(t, 1)
	a := w.hosts[0].core
	a.Checked("vm1", "refused", true)
	hear := func(version uint64, last time.Time) {
		var r Report
		text := fmt.Sprintf(`{"host":"b","destination":"nas","scheduled":true,"records":{"vm1":{"v":%d,"last":%q}}}`, version, last.Format(time.RFC3339))
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatal(err)
		}
		a.Hear(r)
	}
	own := a.Report().Records["vm1"]
	hear(own.Version, own.Last)
	if got := a.Report().Records["vm1"]; got != own {
		t.Errorf("the record is %+v, want %+v", got, own)
	}
	hear(own.Version+1, own.Last)
	if got := a.Report().Records["vm1"]; got.Number != own.Number || got.Age != own.Age {
		t.Errorf("the partner's change leaves %+v of %+v", got, own)
	}
	w.wall, w.hosts[0].up = w.wall.Add(day), w.hosts[0].up+day
	w.observe(0)
	hear(own.Version+2, w.wall)
	if s := a.Summary(); slices.Contains(s.Pending, "vm1") || !s.Last["vm1"].Equal(w.wall) {
		t.Errorf("after the partner's backup: %+v", s)
	}
}

func TestEntriesWithoutAVMAreShown(t *testing.T) {
	w := newWorld(t, 1)
	w.exclude = []string{"vm1", "vm9"}
	w.run(tick)
	if got := w.hosts[0].core.Summary().Strays; !slices.Equal(got, []string{"vm9"}) {
		t.Errorf("it shows %v", got)
	}
}

// TestRenameWaitsForTheSetting has a VM that was excluded while it was due.
func TestRenameWaitsForTheSetting(t *testing.T) {
	c, now := New(pause, Report{}), Moment{Wall: time.Date(2026, 3, 25, 10, 0, 0, 0, time.UTC)}
	f := Facts{Times: daily("", "02:00"), VMs: []VM{{"db", "1", Off}}}
	c.Observe(now, f)
	now.Up, f.Exclude = time.Hour, []string{"db"}
	c.Observe(now, f)
	f.VMs = []VM{{"orders", "1", Off}}
	c.Observe(now, f)
	if len(c.Ready()) > 0 {
		t.Error("it is backed up before backup.exclude has its new name")
	}
}
