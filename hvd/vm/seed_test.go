package vm

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/image/tier"
)

// seedModel is a guest and a link in simulated time. The guest writes 64 pages at a time.
type seedModel struct {
	gib, busy float64       // its memory, and how much of it the guest writes to
	writes    float64       // pages a second, while it runs
	link      float64       // MB/s
	sweeps    bool          // it writes in order, and not at random
	overruns  time.Duration // until it stops when it is asked to
	calms     time.Duration // it writes a hundredth from then on; 0: never
	refusals  int           // how often the last round turns out too large
}

// seedRun is a state transfer of a seedModel, and its Sink.
type seedRun struct {
	seedModel
	stale           []uint64 // pages that the receiver lacks
	owed            time.Duration
	begun           time.Time
	ran             time.Duration // since the written pages were taken
	at              uint64
	stood, longest  time.Duration
	took, lastStood time.Duration
	left            int
	stats           SeedStats
	told            []toldProgress
	err             error
}

func (r *seedRun) Snapshot(*machine.Snapshot, event.Base) error { return nil }

func (r *seedRun) Pages(pages []int, _ func(int) []byte) error {
	if pages[0] > pages[len(pages)-1] {
		return errors.New("pages out of order")
	}
	for _, p := range pages {
		r.stale[p>>6] &^= 1 << (p & 63)
	}
	if r.owed += time.Duration(float64(len(pages)) * mem.PageSize * 1e3 / r.link); r.owed > 5*time.Millisecond {
		time.Sleep(r.owed)
		r.owed = 0
	}
	return nil
}

func (r *seedRun) take(written []uint64) error {
	rate := r.writes
	if r.calms > 0 && time.Since(r.begun) > r.calms {
		rate /= 100
	}
	for range int(rate * r.ran.Seconds() / 64) {
		r.at++
		i := r.at
		if !r.sweeps {
			r.at *= 6364136223846793005
			i = r.at >> 32
		}
		i %= uint64(r.busy * (1 << 12))
		written[i], r.stale[i] = math.MaxUint64, math.MaxUint64
	}
	r.ran = 0
	return nil
}

// loop stands for the engine's.
func (r *seedRun) loop(e *replaying) {
	since := time.Now()
	for f := range e.do {
		if time.Since(since) > 0 {
			time.Sleep(r.overruns)
		}
		stopped := time.Now()
		r.ran += stopped.Sub(since)
		f()
		if since = time.Now(); since.After(stopped) {
			r.stood, r.longest, r.lastStood = r.stood+since.Sub(stopped), max(r.longest, since.Sub(stopped)), since.Sub(r.begun)
		}
	}
}

func (c seedModel) run(t *testing.T) *seedRun {
	if testing.Short() && c.gib > 16 {
		t.Skip("skipped with -short: smaller guests run the same goroutines")
	}
	set := slices.Repeat([]uint64{math.MaxUint64}, int(c.gib*(1<<12)))
	r := &seedRun{seedModel: c, stale: slices.Clone(set)}
	synctest.Test(t, func(t *testing.T) {
		e := bare(&engine{memory: &mem.Memory{}, do: make(chan func(), 16), over: make(chan struct{})})
		e.m = &machine.Machine{}
		defer close(e.do)
		r.begun = time.Now()
		go r.loop(e)
		r.err = e.converge(t.Context(), r, nil, set, &r.stats, r.take, func() error {
			if r.refusals--; r.refusals >= 0 {
				return ErrTooBusy
			}
			if r.left = count(set); r.ran > 0 || !slices.Equal(set, r.stale) {
				return errors.New("the last round isn't what the receiver lacks")
			}
			return nil
		})
		r.took = time.Since(r.begun)
		time.Sleep(time.Minute)
	})
	if r.lastStood > r.took || r.longest > maxBrakeStop {
		t.Errorf("stops of up to %v, the last one after %v of a transfer of %v", r.longest, r.lastStood, r.took)
	}
	t.Logf("%v, braked for %v; sent %.2f x the memory; last round %d MiB; %v",
		r.took.Round(time.Second), r.stood.Round(time.Second), r.times(), r.left>>8, r.err)
	return r
}

func (r *seedRun) times() float64 { return float64(r.stats.Pages) / (r.gib * (1 << 18)) }

func (c seedModel) name() string {
	return fmt.Sprintf("%g of %g GiB, %g pages a second, %g MB a second", c.busy, c.gib, c.writes, c.link)
}

func TestSeedBoundsLastRound(t *testing.T) {
	tier.In(t, "slow")
	for _, c := range []seedModel{
		{gib: 16, busy: 8, writes: 50e3, link: 1200},
		{gib: 16, busy: 8, writes: 50e3, link: 200, refusals: 2},
		{gib: 16, busy: 8, writes: 250e3, link: 200},
		{gib: 16, busy: 8, writes: 250e3, link: 75, overruns: 5 * time.Millisecond},
		{gib: 16, busy: 8, writes: 50e3, link: 30},
		{gib: 16, busy: 8, writes: 50e3, link: 19},
		{gib: 16, busy: 8, writes: 1e6, link: 1200, overruns: 5 * time.Millisecond},
		{gib: 16, busy: 4, writes: 333e3, link: 117, sweeps: true},
		{gib: 16, busy: 0.03, writes: 5e3, link: 4},
		{gib: 256, busy: 128, writes: 250e3, link: 200},
		{gib: 0.375, busy: 0.15, writes: 10e3, link: 20, overruns: 50 * time.Millisecond}, // an emulated host
	} {
		t.Run(c.name(), func(t *testing.T) {
			r := c.run(t)
			if r.err != nil || r.refusals >= 0 || r.left > maxLastPages || r.times() > 2.5 {
				t.Error("want a last round within its bound, after 2.5 x the memory at most")
			}
			if s := float64(r.left) * mem.PageSize / 1e6 / c.link; s > lastRoundTime.Seconds() {
				t.Errorf("the last round takes %.1f s to send", s)
			}
		})
	}
}

// TestSeedAtWireSpeed has the figures of the manual's planning page.
func TestSeedAtWireSpeed(t *testing.T) {
	tier.In(t, "slow")
	for _, link := range []float64{1100, 115} {
		for _, gib := range []float64{16, 64, 256} {
			c := seedModel{gib: gib, busy: gib / 2, writes: 50e3, link: link}
			t.Run(c.name(), func(t *testing.T) {
				if r := c.run(t); r.err != nil || r.left > maxLastPages || link > 1000 && r.stood > 0 {
					t.Error("want a last round within its bound, and no brake at 10 Gbit/s")
				}
			})
		}
	}
}

func TestSeedBrakesOnlyAsNeeded(t *testing.T) {
	for _, c := range []seedModel{{gib: 16, busy: 8, writes: 20e3, link: 200}, {gib: 16, busy: 0.02, writes: 1e6, link: 200}} {
		if r := c.run(t); r.err != nil || r.stood > 0 {
			t.Errorf("%s needs no brake", c.name())
		}
	}
	c := seedModel{gib: 16, busy: 16, writes: 500e3, link: 200, calms: 2 * time.Minute}
	if r := c.run(t); r.err != nil || r.stood == 0 || r.lastStood > c.calms+6*roundTime {
		t.Errorf("a guest that calms down after %v is braked until %v", c.calms, r.lastStood)
	}
}

func TestSeedGivesUp(t *testing.T) {
	for _, c := range []seedModel{
		{gib: 16, busy: 8, writes: 500e3, link: 30},
		{gib: 16, busy: 1, writes: 500e3, link: 30, sweeps: true},
		{gib: 256, busy: 128, writes: 1e6, link: 117},
	} {
		t.Run(c.name(), func(t *testing.T) {
			r := c.run(t)
			var outrun *OutrunError
			if !errors.As(r.err, &outrun) || math.Abs(outrun.Sent/1e6/c.link-1) > 0.1 || outrun.Written < outrun.Sent*3/4 {
				t.Error("want an error with both rates")
			}
			if r.stood > 2*time.Minute {
				t.Error("the guest was braked in vain for too long")
			}
		})
	}
}

func TestLastRoundRefusesTooManyPages(t *testing.T) {
	set := append(slices.Repeat([]uint64{math.MaxUint64}, maxLastPages/64), 1)
	if err := new(last).copyPages(nil, set); !errors.Is(err, ErrTooBusy) {
		t.Error(err)
	}
}

func TestSeedListsNoWholeRound(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	seedModel{gib: 16, link: 1200}.run(t)
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 8<<20 {
		t.Errorf("%d bytes were allocated", after.TotalAlloc-before.TotalAlloc)
	}
}
