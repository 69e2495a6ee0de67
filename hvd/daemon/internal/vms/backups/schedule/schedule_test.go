package schedule

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const allGone = "[{vm0 the destination is gone} {vm1 the destination is gone} {vm2 the destination is gone}]"

func TestOneBackupForEachTime(t *testing.T) {
	w := newWorld(t, 1)
	w.times, w.contacts = daily("Europe/Berlin", "02:30"), 0 // which March 29 doesn't have
	w.run(7 * day)
	w.want("after a week", 8, 8, 8)
	if w.by["vm0"] != 0 || w.by["vm1"] != 1 || w.by["vm2"] != 0 || w.contacts != 3*7 {
		t.Errorf("backups by %v, with %d listings", w.by, w.contacts)
	}
	w.hosts[0].drained = true
	if w.run(day); w.by["vm2"] != 1 {
		t.Error("a drained host takes the stopped VM")
	}
	w.hosts[0].drained = false
	w.kill(0)
	w.run(day)
	w.want("with one host", 10, 10, 10)
	w.missed("with one host", "[]")
}

func TestNewcomersWaitForTheirTime(t *testing.T) {
	w := newWorld(t, 1)
	w.create(0)
	w.exclude = []string{"vm1"}
	w.run(time.Hour)
	w.kill(0)
	w.boot(0)
	w.run(time.Hour)
	w.want("before the time", 1, 1, 1, 0)
	w.run(day)
	w.want("after it", 2, 1, 2, 1)

	w.times = daily("")
	if w.run(3 * day); !w.hosts[0].core.Summary().Next.IsZero() {
		t.Error("there is a schedule")
	}
	w.missed("without a schedule", "[]")
	w.times = daily("", "02:00")
	w.run(time.Hour)
	w.want("with a new schedule", 2, 1, 2, 1)
}

func TestPairThatWasOffCatchesUpOnce(t *testing.T) {
	w := newWorld(t, 1)
	w.wall = w.wall.Add(5 * day)
	w.boot(0)
	w.boot(1)
	w.run(6 * time.Hour)
	w.want("after the start", 2, 2, 2)
}

func TestFailoverAndUpdateCostNoBackup(t *testing.T) {
	w := newWorld(t, 1)
	w.takes = time.Hour
	w.run(14*time.Hour + 30*time.Minute)
	for i := range 2 { // as an update does it
		if w.hosts[i].job == nil {
			t.Fatalf("host %d makes no backup", i)
		}
		w.kill(i)
		w.run(10 * time.Minute)
		w.boot(i)
		w.run(10 * time.Minute)
		w.missed("after a restart", "[]")
	}
	w.run(5 * time.Hour)
	w.want("in the morning", 2, 2, 2)
}

func TestMissedUntilTheNextSuccess(t *testing.T) {
	w := newWorld(t, 1)
	w.gone, w.contacts = true, 0
	w.run(14*time.Hour + 2*pause)
	w.missed("after two attempts", "[]")
	w.run(10 * time.Hour)
	if w.missed("at noon", allGone); w.contacts > 2*16 {
		t.Errorf("%d attempts in 10 hours", w.contacts)
	}
	w.kill(0)
	w.run(tick)
	w.missed("after a failover", allGone)
	w.boot(0)
	w.run(tick)
	w.missed("after a restart", allGone)

	w.gone, w.takes = false, time.Hour
	w.boot(0)
	w.boot(1)
	for len(w.stored["vm0"])+len(w.stored["vm1"])+len(w.stored["vm2"]) < 6 {
		if !w.hosts[0].core.Summary().Unsure || !w.hosts[1].core.Summary().Unsure || w.hosts[0].up > day {
			t.Fatalf("hosts that have forgotten the failures say %+v", w.hosts[0].core.Summary())
		}
		w.run(tick)
	}
	w.run(tick)
	if s := w.hosts[0].core.Summary(); s.Unsure || len(s.Missed)+len(s.Pending) > 0 || !s.Last["vm1"].Equal(w.stored["vm1"][1]) {
		t.Errorf("in the end: %+v", s)
	}
}

func TestSlowBackupIsMissed(t *testing.T) {
	w := newWorld(t, 1)
	w.exclude, w.takes = []string{"vm1", "vm2"}, 30*time.Hour
	w.run(37 * time.Hour)
	w.missed("after 23 hours", "[]")
	w.run(2 * time.Hour)
	w.missed("after 25 hours", "[{vm0 backups take more than a day; the destination or backup.rate_mib is too slow}]")
	w.run(6 * time.Hour)
	w.missed("at its end", "[]")
}

func TestCancelledBackupWaitsForTheNextTime(t *testing.T) {
	w := newWorld(t, 1)
	w.run(14*time.Hour + tick)
	w.hosts[1].job = nil
	w.hosts[1].core.Cancelled("vm1", "cancelled")
	w.run(20 * time.Hour)
	w.want("that day", 2, 1, 2)
	w.missed("that day", "[{vm1 cancelled}]")
	w.run(5 * time.Hour)
	w.missed("the next day", "[]")
}

func TestClockChanges(t *testing.T) {
	for _, by := range []time.Duration{30 * time.Minute, 11 * time.Hour, 3 * day, 3650 * day} {
		for _, jump := range []time.Duration{by, -by} {
			w := newWorld(t, 1)
			for range 2 { // there, and back
				before := len(w.stored["vm0"])
				w.wall, jump = w.wall.Add(jump), -jump
				w.run(2*day + time.Hour)
				if n := len(w.stored["vm0"]) - before; n < 2 || n > 4 {
					t.Errorf("%d backups in two days after a change by %v", n, -jump)
				}
				w.missed("after a change", "[]")
			}
		}
	}
}

// TestRandomDays has faults at any moment. They must neither cost a backup for longer than they
// last, nor add any, nor end a warning before the backup is made.
func TestRandomDays(t *testing.T) {
	for seed := range uint64(25) {
		w := newWorld(t, seed)
		jumps, warned := 0, map[string]int{} // the number of backups at the warning
		for range 60 {
			i, vm := w.r.IntN(2), w.names[w.r.IntN(3)]
			switch w.r.IntN(12) {
			case 0, 1:
				if w.hosts[1-i].core != nil {
					w.kill(i)
				}
			case 2, 3, 4:
				w.boot(i)
			case 5, 6, 7:
				if on := w.r.IntN(3) - 1; on == off || w.hosts[on].core != nil {
					w.on[vm] = on
				}
			case 8, 9, 10:
				w.gone = !w.gone
			case 11:
				w.wall = w.wall.Add(time.Duration(w.r.Int64N(int64(20*day))) - 10*day)
				jumps, warned = jumps+1, map[string]int{}
			}
			w.takes = time.Duration(1+w.r.IntN(20)) * tick
			w.run(time.Duration(2+w.r.IntN(68)) * tick)
			w.checkWarnings(seed, warned)
		}
		w.gone = false
		w.run(4 * time.Hour)
		last, _ := w.times.Around(w.wall.Add(-3 * time.Hour))
		for vm, all := range w.stored {
			// Without changes of the clock, this takes less than six days.
			if newest := w.wall.Add(w.began[vm] - w.elapsed); newest.Before(last) || len(all) > 1+6+2*jumps {
				t.Fatalf("seed %d: at %v, after %d changes of the clock, %s has %v", seed, w.wall, jumps, vm, all)
			}
			for n := 1; n < len(all) && jumps == 0; n++ {
				if at, _ := w.times.Around(all[n]); !all[n-1].Before(at) {
					t.Fatalf("seed %d: two backups of %s for one time: %v", seed, vm, all)
				}
			}
		}
		w.missed(fmt.Sprint("at the end of seed ", seed), "[]")
	}
}

func (w *world) checkWarnings(seed uint64, warned map[string]int) {
	for _, h := range w.hosts {
		if h.core == nil {
			continue
		}
		s := h.core.Summary()
		for vm, n := range warned {
			if n == len(w.stored[vm]) && !s.Unsure && len(s.Missed) == 0 && slices.Contains(s.Pending, vm) {
				w.t.Fatalf("seed %d: the warning about %s is gone without a backup: %+v", seed, vm, s)
			}
		}
		for _, p := range s.Missed {
			// A host that has never reached the destination also warns of what is there.
			if all := w.stored[p.VM]; all[len(all)-1].Before(h.core.last) {
				warned[p.VM] = len(all)
			}
		}
	}
}

func TestReportFitsIntoACall(t *testing.T) {
	const maxCall = 30 << 10 // link.MaxPart
	a, b, now := New(pause, Report{}), New(pause, Report{}), time.Date(2026, 3, 25, 10, 0, 0, 123456789, time.UTC)
	f := Facts{Host: strings.Repeat("h", 63), Destination: strings.Repeat("d", 64), Times: daily("", "02:00")}
	for i := range 64 {
		f.VMs = append(f.VMs, VM{Name: fmt.Sprint("vm", i), UUID: fmt.Sprintf("%036d", i)})
	}
	a.Observe(Moment{Wall: now}, f)
	b.Observe(Moment{Wall: now}, f)
	for _, vm := range f.VMs {
		a.Succeeded(vm.UUID, Backup{now, 1 << 31}, -1000*day)
		a.Listed(vm.UUID, Backup{now, 1 << 31}, strings.Repeat("i", 40))
		a.Suspect(vm.UUID[10:])
		a.Checked(vm.UUID, strings.Repeat(`"`, 1000), true)
		a.Cancelled(vm.UUID, strings.Repeat(`"`, 1000))
	}
	var heard Report
	if text, _ := json.Marshal(a.Report()); len(text) > maxCall || json.Unmarshal(text, &heard) != nil {
		t.Fatalf("a report of %d bytes doesn't pass", len(text))
	}
	b.Hear(heard)
	if s := b.Summary(); len(s.Missed) != 64 || len(s.Damaged) != 64 || len(s.Unverified) != 64 || s.Missed[0] != a.Summary().Missed[0] {
		t.Errorf("the partner says %+v", s)
	}
}
