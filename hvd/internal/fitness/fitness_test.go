package fitness

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
)

const tick = 250 * time.Millisecond

type host struct {
	Policy
	pulled, noGateway, mute bool
	errors                  uint64
	report                  wire.Fitness
	phase                   time.Duration // of its probes and repeated reports
	lastPulled              time.Duration
}

// world is two hosts with one VM. Reports take up to a tick.
type world struct {
	*rand.Rand
	t        *testing.T
	seed     uint64
	now      time.Duration
	a, b, on *host
	moves    int
}

func eachWorld(t *testing.T, play func(w *world)) {
	for seed := range uint64(200) {
		w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, seed: seed}
		w.a, w.b = &host{phase: w.upTo(3 * tick)}, &host{phase: w.upTo(3 * tick)}
		w.on = w.a
		w.run(time.Minute + w.upTo(time.Second))
		play(w)
	}
}

func (w *world) upTo(d time.Duration) time.Duration {
	return tick * time.Duration(w.IntN(int(d/tick)+1))
}

func (w *world) run(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += tick {
		w.step(w.a, w.b)
		w.step(w.b, w.a)
	}
}

func (w *world) step(h, other *host) {
	second := w.now%time.Second == h.phase
	if second {
		h.Probed("192.0.2.1", !h.pulled && !h.noGateway)
		h.Counted(w.now, []Counter{{MemoryUncorrected, "", h.errors}})
	}
	if h.pulled {
		h.lastPulled = w.now
	}
	report, leave := h.Step(w.now, Uplink{"eth0", !h.pulled})
	if !h.mute && (second || report != h.report) {
		other.Heard(w.now, report)
	}
	h.report = report
	if leave && w.on == h {
		if report.Fit || !other.report.Fit || w.now-other.lastPulled < hold {
			w.t.Fatalf("seed %d, %v: moved from %+v to %+v", w.seed, w.now, report, other.report)
		}
		w.on = other
		w.moves++
	}
}

// expect lets time pass, and checks the moves so far and why host a is unfit.
func (w *world) expect(after time.Duration, moves int, reason api.Reason) {
	w.t.Helper()
	if w.run(after); w.moves != moves || w.a.report.Reason != string(reason) {
		w.t.Fatalf("seed %d, %v: %d moves and %+v, want %d and %q", w.seed, w.now, w.moves, w.a.report, moves, reason)
	}
}

func TestLostCarrierMovesAtOnceAndNotBack(t *testing.T) {
	eachWorld(t, func(w *world) {
		w.a.pulled = true
		w.expect(1500*time.Millisecond, 1, api.ReasonNoCarrier)
		w.a.pulled = false
		w.expect(25*time.Second, 1, api.ReasonNetworkUnsteady)
		w.expect(time.Minute, 1, "")
	})
}

func TestBondFailoverMovesNothing(t *testing.T) {
	eachWorld(t, func(w *world) {
		for range 5 {
			w.a.pulled = true
			w.run(w.upTo(3 * tick))
			w.a.pulled = false
			w.expect(time.Minute, 0, "")
		}
	})
}

func TestFlappingCableMovesOnce(t *testing.T) {
	eachWorld(t, func(w *world) {
		down, up := w.upTo(2*time.Second), w.upTo(20*time.Second)
		for range 20 {
			w.a.pulled = true
			w.run(tick + w.upTo(down))
			w.a.pulled = false
			w.run(tick + w.upTo(up))
		}
		w.expect(time.Minute, 1, "")
	})
}

func TestSwitchRestartMovesNothing(t *testing.T) {
	eachWorld(t, func(w *world) {
		w.a.pulled = true
		w.run(w.upTo(3 * tick))
		w.b.pulled = true
		w.expect(time.Minute, 0, api.ReasonNoCarrier)
		w.b.pulled = false
		w.run(w.upTo(20 * time.Second))
		w.a.pulled = false
		w.expect(time.Minute, 0, "")
	})
}

func TestGatewayCountsOnlyIfThePartnerReachesIt(t *testing.T) {
	eachWorld(t, func(w *world) {
		w.a.noGateway = true
		w.run(w.upTo(3 * time.Second))
		w.b.noGateway = true
		w.expect(time.Minute, 0, "")
		w.b.noGateway = false
		w.run(w.upTo(3 * time.Second))
		w.a.noGateway = false
		w.expect(10*time.Second, 0, "")
		w.a.noGateway = true
		w.expect(7*time.Second, 1, api.ReasonNoGateway)
	})
}

func TestTwoUnfitHostsMoveNothing(t *testing.T) {
	eachWorld(t, func(w *world) {
		w.a.errors, w.b.noGateway = 1, true
		w.expect(time.Minute, 0, api.ReasonMemoryErrors)
		w.b.noGateway = false
		w.expect(time.Minute, 1, api.ReasonMemoryErrors)
	})
}

func TestSilentPartnerGetsNothing(t *testing.T) {
	eachWorld(t, func(w *world) {
		w.a.pulled, w.b.mute = true, true
		w.expect(time.Minute, 0, api.ReasonNoCarrier)
	})
}

// TestRandomFaultsEndOnTheFitHost relies on step to check each move.
func TestRandomFaultsEndOnTheFitHost(t *testing.T) {
	eachWorld(t, func(w *world) {
		faults := []*bool{&w.a.pulled, &w.a.noGateway, &w.b.pulled, &w.b.noGateway}
		for range 40 {
			*faults[w.IntN(len(faults))] = w.IntN(4) == 0
			w.run(w.upTo(w.upTo(time.Minute)))
		}
		w.run(time.Minute)
		cut := func(h *host) bool { return h.pulled || h.noGateway }
		if cut(w.on) && cut(w.a) != cut(w.b) {
			t.Fatalf("seed %d: the VM stays on the host that is cut off", w.seed)
		}
	})
}

func TestBootWaitsForTheCarrier(t *testing.T) {
	var p Policy
	if r, _ := p.Step(10*time.Second, Uplink{Name: "eth0"}); r.Fit || r.Reason != "" {
		t.Errorf("while the link comes up: %+v", r)
	}
	if r, _ := p.Step(time.Minute, Uplink{Name: "eth0"}); r.Reason != string(api.ReasonNoCarrier) {
		t.Errorf("without a cable: %+v", r)
	}
}

func TestOnlyRisingErrorsMakeUnfit(t *testing.T) {
	for _, c := range []struct {
		name   string
		kind   Kind
		counts []uint64 // 25 minutes apart
		want   api.Reason
		events int
	}{
		{"left from the boot", PCIeUncorrected, []uint64{7, 7}, "", 0},
		{"one uncorrected", PCIeUncorrected, []uint64{7, 8}, api.ReasonPCIeErrors, 1},
		{"a trickle", MemoryCorrected, []uint64{0, 3, 6, 9, 12, 15}, "", 2},
		{"ten in an hour", MemoryCorrected, []uint64{0, 3, 6, 10}, api.ReasonMemoryErrors, 1},
		{"a storm", PCIeCorrected, []uint64{0, 1 << 63}, api.ReasonPCIeErrors, 1},
		{"quiet for an hour", MemoryRetired, []uint64{0, 1, 1, 1, 1}, "", 1},
		{"a counter that is reset", MemoryUncorrected, []uint64{5, 1}, "", 0},
	} {
		var p Policy
		now, events := time.Duration(0), 0
		for _, n := range c.counts {
			now += 25 * time.Minute
			events += len(p.Counted(now, []Counter{{c.kind, "x", n}}))
		}
		if r, _ := p.Step(now, Uplink{"eth0", true}); r.Reason != string(c.want) || events != c.events {
			t.Errorf("%s: %+v and %d events, want %q and %d", c.name, r, events, c.want, c.events)
		}
	}
}
