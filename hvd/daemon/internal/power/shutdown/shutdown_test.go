package shutdown

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func TestStories(t *testing.T) {
	const inOrder = "press web, web down, press db, db down, "
	a := func(w *world) *host { return &w.hosts[0] }
	for name, c := range map[string]struct {
		do   func(w *world)
		want string
	}{
		"host": {func(w *world) { a(w).Host = true }, "db moves, a off"},
		"host whose VM can't leave": {
			func(w *world) { a(w).Host, w.find("db").stuck = true, true },
			"a stays: db can't leave it",
		},
		"forced host with an unprotected VM": {
			func(w *world) {
				a(w).Host, a(w).Force = true, true
				w.find("db").unprotected, w.find("db").copied = true, false
			},
			"press db, db down, a off, db starts on b",
		},
		"forced host leaves a protected VM to its secondary": {
			func(w *world) { a(w).Host, a(w).Force, w.find("db").stuck = true, true, true },
			"a off, db fails over",
		},
		"both hosts, each on its own": {
			func(w *world) { a(w).Host, w.hosts[1].Host = true, true },
			"a stays: the other host is shutting down, too, b stays: the other host is shutting down, too",
		},
		"pair": {func(w *world) { a(w).Pair = true }, inOrder + "a off, b off"},
		"pair with a deaf guest": {
			func(w *world) { a(w).Pair, w.find("web").takes = true, never },
			"press web, cut web, web down, press db, db down, a off, b off",
		},
		"pair whose partner is off": {
			func(w *world) { w.kill(1); a(w).Pair = true },
			"web fails over, " + inOrder + "a off",
		},
		"pair whose first host dies": {
			func(w *world) { w.hosts[1].Pair = true; w.run(5 * time.Second); w.kill(1) },
			"press web, web fails over, web down, press db, db down, a off",
		},
		"pair whose partner restarts": {
			func(w *world) { a(w).Pair = true; w.run(5 * time.Second); w.kill(1); w.hosts[1].on = true },
			"press web, web fails over, web down, press db, db down, a off, b off",
		},
		"pair with a daemon that restarts": {
			func(w *world) {
				w.find("web").on, a(w).Pair = 0, true
				w.run(5 * time.Second)
				w.find("web").copied, w.find("db").copied = false, false
				w.hosts[1] = host{Machine: Machine{State: w.hosts[1].State}, on: true}
				w.step(1, nil)
			},
			inOrder + "a off, b off",
		},
		"on battery":          {func(w *world) { w.share(Battery, Battery) }, ""},
		"unreadable":          {func(w *world) { w.share(Mains, Mains); w.run(time.Minute); w.share(Unknown, Unknown) }, ""},
		"low":                 {func(w *world) { w.share(Low, Low) }, inOrder + "a off, b off"},
		"low, seen by one":    {func(w *world) { w.share(Unknown, Mains); w.run(tick); w.share(Unknown, Low) }, inOrder + "a off, b off"},
		"low, and on battery": {func(w *world) { w.supply(Battery, Battery); w.run(tick); w.supply(Battery, Low) }, inOrder + "a off, b off"},
		"low, and on mains":   {func(w *world) { w.supply(Low, Mains) }, "db moves, a off"},
		"low, and no UPS":     {func(w *world) { a(w).ups = UPS{"a", Low} }, "db moves, a off"},
		"low, then the server dies": {
			func(w *world) { w.share(Low, Low); w.run(lowLimit + 5*time.Second); w.share(Unknown, Unknown) },
			inOrder + "a off, b off",
		},
		"power returns": {
			func(w *world) { w.share(Low, Low); w.run(lowLimit + 5*time.Second); w.share(Mains, Mains) },
			inOrder + "a stays: the power is back, b stays: the power is back, db starts on a, web starts on a",
		},
		"power returns before a button is pressed": {
			func(w *world) { w.kill(1); w.share(Low, Low); w.run(lowLimit + 2*tick); w.share(Mains, Mains) },
			"web fails over, a stays: the power is back",
		},
		"on battery, and one host can still read it": {
			func(w *world) { w.share(Battery, Battery); w.run(time.Minute); w.share(Unknown, Battery) }, "",
		},
		"removed on battery": {func(w *world) { w.supply(Battery, Mains); w.run(time.Minute); a(w).ups = UPS{} }, ""},
		"power returns to one": {
			func(w *world) { w.supply(Low, Low); w.run(lowLimit + 5*time.Second); w.supply(Low, Mains) },
			inOrder + "a off, b stays: the power is back, db starts on b, web starts on b",
		},
		"power returns before a VM has left": {
			func(w *world) {
				w.find("db").stuck = true
				w.supply(Low, Mains)
				w.run(lowLimit + 5*time.Second)
				w.supply(Mains, Mains)
			},
			"a stays: the power is back",
		},
		"power returns, and a user wants the pair off": {
			func(w *world) {
				w.share(Low, Low)
				w.run(lowLimit + 5*time.Second)
				w.share(Mains, Mains)
				a(w).Pair = true
			},
			inOrder + "a off, b off",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.run(time.Second)
			c.do(w)
			w.run(10 * time.Minute)
			if got := strings.Join(w.story, ", "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestDeafGuestLimit(t *testing.T) {
	for limit, begin := range map[time.Duration]func(*world){
		usualLimit:   func(w *world) { w.hosts[0].Pair = true },
		batteryLimit: func(w *world) { w.share(Low, Low); w.run(lowLimit) },
	} {
		w := newWorld(t)
		w.find("web").takes = never
		begin(w)
		w.run(limit)
		early := slices.Contains(w.story, "cut web")
		if w.run(5 * time.Second); early || !slices.Contains(w.story, "cut web") {
			t.Errorf("limit %v: cut before it: %t; %q", limit, early, w.story)
		}
	}
}

func TestUnfit(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(*world)
		want bool
	}{
		"only a":                      {func(w *world) { w.supply(Battery, Mains) }, true},
		"b has no UPS":                {func(w *world) { w.hosts[0].ups = UPS{"a", Battery} }, true},
		"both":                        {func(w *world) { w.supply(Battery, Battery) }, false},
		"shared, and b can't read it": {func(w *world) { w.share(Battery, Unknown) }, false},
		"unreadable":                  {func(w *world) { w.supply(Unknown, Mains) }, false},
	} {
		w := newWorld(t)
		c.do(w)
		w.run(unfitAfter - time.Second)
		early := w.hosts[0].unfit
		if w.run(2 * time.Second); early || w.hosts[0].unfit != c.want || w.hosts[1].unfit {
			t.Errorf("%s: a is unfit: %t, too early: %t; b: %t", name, w.hosts[0].unfit, early, w.hosts[1].unfit)
		}
	}
}

// TestKindsOfGuests steps a parked host without a partner.
func TestKindsOfGuests(t *testing.T) {
	old := uint64(time.Hour)
	for name, c := range map[string]struct {
		vm   api.VM
		want string // in its first 7 s, and at its limit
	}{
		"old":     {api.VM{Role: "solo", Live: true, ClockNS: old}, "press | cut"},
		"young":   {api.VM{Role: "solo", Live: true}, "press press | cut"},
		"booting": {api.VM{Role: "solo", Live: true, VMState: api.VMState{Booting: true}}, "cut | cut"},
		"hung":    {api.VM{Role: "solo", Live: true, VMState: api.VMState{Hung: &api.Hang{}}}, "cut | cut"},
		"shut down by a user": {
			api.VM{Role: "solo", Live: true, ClockNS: old, VMState: api.VMState{PowerButton: &time.Time{}}}, "press | stop",
		},
		"silent": {api.VM{Silent: true}, "|"},
	} {
		m := Machine{State: State{Pair: true}}
		f := Facts{Told: Hold{Parked: true}, VMs: []api.VM{c.vm}}
		var got []string
		step := func(now time.Duration) bool {
			out := m.Step(now, f)
			for what, names := range map[string][]string{"press": out.Press, "cut": out.Cut, "stop": out.Stop} {
				if len(names) > 0 && (what == "press" || !slices.Contains(got, what) || now >= usualLimit) {
					got = append(got, what)
				}
			}
			return out.PowerOff
		}
		for now := time.Duration(0); now < 7*time.Second; now += tick {
			step(now)
		}
		got = append(got, "|")
		early := step(usualLimit)
		step(usualLimit + patience)
		if off := step(usualLimit + patience + tick); strings.Join(got, " ") != c.want || early || !off {
			t.Errorf("%s: %q, want %s; off too early: %t, in the end: %t", name, got, c.want, early, off)
		}
	}
}

// TestRandomHistories mixes orders, deaths and power failures. No VM may end up off for good (see
// world.move), no host may stay half shut down, and what ran runs again.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(500) {
		r, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t)
		some := func() Supply { return []Supply{Unknown, Mains, Battery, Low}[r.IntN(4)] }
		for _, v := range w.vms {
			v.takes = []time.Duration{tick, 10 * time.Second, 50 * time.Second}[r.IntN(3)]
			v.unprotected, v.stuck = r.IntN(4) == 0, r.IntN(4) == 0
			v.copied = v.copied && !v.unprotected
		}
		shared := r.IntN(2) == 0
		for range 8 {
			switch n := r.IntN(2); r.IntN(8) {
			case 0:
				w.hosts[n].Host, w.hosts[n].Force = w.hosts[n].on, w.hosts[n].on && (w.hosts[n].Force || r.IntN(2) == 0)
			case 1:
				w.hosts[n].Pair = w.hosts[n].on
			case 2:
				w.kill(n)
			case 3, 4:
				w.hosts[n].on = true
			default:
				if w.supply(some(), some()); shared {
					w.share(some(), some())
				}
			}
			w.run(time.Duration(1+r.IntN(1<<r.IntN(8))) * tick)
		}
		w.supply(Mains, Mains)
		w.run(10 * time.Minute)
		if w.hosts[0].Going() || w.hosts[1].Going() {
			t.Errorf("a shutdown doesn't end: %q", w.story)
		}
		w.hosts[r.IntN(2)].on = true
		w.run(time.Second)
		for _, v := range w.vms {
			if (v.on != nowhere) != v.toRun {
				t.Errorf("%s runs on host %d: %q", v.name, v.on, w.story)
			}
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}
