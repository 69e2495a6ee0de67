package shutdown

import (
	"strings"
	"testing"
	"time"
)

func TestParseStatus(t *testing.T) {
	for status, want := range map[string]Supply{
		"OL": Mains, "OL CHRG LB": Mains, "OB DISCHRG": Battery, "OL OB": Battery, "OB LB": Low, " lb  ob ": Low,
		"FSD OL": Mains, "OB LB CAL": Mains, "": Unknown, "WAIT": Unknown, "LB": Unknown, "NOBLB": Unknown,
		"OB LB TEST": Mains, "OL NOCOMM": Unknown, "BYPASS": Mains, "OFF": Mains,
	} {
		if got := ParseStatus(status); got.Supply != want || got.Forced != (status == "FSD OL") {
			t.Errorf("%q is %+v, want %q", status, got, want)
		}
	}
	for faults, words := range []string{"BOOST CAL CHRG COMM TEST TICK TOCK TRIM", "ALARM BYPASS DISCHRG LB OFF OVER RB"} {
		for word := range strings.FieldsSeq(words) {
			if got := ParseStatus("OL " + word); got.Supply != Mains || len(got.Faults) != faults {
				t.Errorf("OL %s is %+v", word, got)
			}
		}
	}
}

// staysUp runs for a time in which nothing may happen.
func (w *world) staysUp(d time.Duration) {
	w.t.Helper()
	if w.run(d); len(w.story) > 0 || w.hosts[0].Going() || w.hosts[1].Going() {
		w.t.Fatalf("a shutdown by %v: %q", w.now, w.story)
	}
}

// shutsDown expects the pair to begin now, and to end in order.
func (w *world) shutsDown(why Trigger) {
	w.t.Helper()
	w.run(3 * time.Second)
	for _, h := range w.hosts {
		if !h.Going() || h.Cause() != causes[why] || !ByUPS(h.Cause()) {
			w.t.Errorf("%+v, want a shutdown because %s", h.State, causes[why])
		}
	}
	if w.run(time.Minute); strings.Join(w.story, ", ") != "press web, web down, press db, db down, a off, b off" {
		w.t.Errorf("%q", w.story)
	}
}

// A self-test with a worn battery shows OB LB for one poll.
func TestLowBatteryForOnePoll(t *testing.T) {
	w := newWorld(t)
	for range 10 {
		w.share(Low, Low)
		w.staysUp(2 * time.Second)
		w.share(Mains, Mains)
		w.staysUp(5 * time.Minute)
	}
}

func TestSilentOnBattery(t *testing.T) {
	for _, set := range []func(*world, Supply, Supply){(*world).share, (*world).supply} {
		w := newWorld(t)
		set(w, Battery, Battery)
		w.staysUp(time.Minute)
		set(w, Unknown, Unknown)
		w.staysUp(silenceLimit - time.Second)
		w.shutsDown(silence)
	}
}

// Only one host has the setting, and mains resets the time.
func TestTimeOnBattery(t *testing.T) {
	w := newWorld(t)
	w.hosts[1].after = 5 * time.Minute
	for _, s := range []Supply{Battery, Mains, Battery} {
		w.share(s, s)
		w.staysUp(5 * time.Minute)
	}
	w.shutsDown(timeLimit)
}

func TestFSD(t *testing.T) {
	w := newWorld(t)
	w.share(Mains, Mains)
	w.staysUp(time.Minute)
	w.forced = true
	w.shutsDown(forced)

	// The hosts start again, and the flag is still set.
	w.now, w.story, w.hosts[0].on, w.hosts[1].on = 0, nil, true, true
	w.step(0, nil)
	w.step(1, nil)
	w.staysUp(startDelay)
	if w.run(time.Hour); strings.Join(w.story, ", ") != "db starts on a, web starts on a" {
		t.Fatalf("%q", w.story)
	}
	w.story, w.forced, w.find("web").on = nil, false, 1
	w.staysUp(time.Minute)
	w.forced = true
	w.run(tick)
	w.hosts[0].Machine = Machine{State: w.hosts[0].State} // a daemon's restart doesn't make it stale
	w.shutsDown(forced)
}
