package sim

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/tier"
)

var (
	seedFlag    = flag.Uint64("sim.seed", 0, "play this one seed, with a trace")
	singleFlag  = flag.Bool("sim.single", false, "with -sim.seed: one fault at a time")
	longFlag    = flag.Bool("sim.long", false, "with -sim.seed: the product's times, and outages of minutes")
	siliconFlag = flag.Bool("sim.silicon", false, "with -sim.seed: what real processors do, too")
	offFlag     = flag.Bool("sim.shutdowns", false, "with -sim.seed: hosts shut down, too")
	mirrorFlag  = flag.Bool("sim.mirror", false, "with -sim.seed: the volume is a mirror")
	backFlag    = flag.Bool("sim.rollbacks", false, "with -sim.seed: the volume goes back to an earlier state")
	varyFlag    = flag.Uint64("sim.vary", 0, "with -sim.seed: another draw of all that isn't a step")
	keepFlag    = flag.String("sim.keep", "", "with -sim.seed: the only steps that take place, as in f3,u1,w0")
	kindFlag    = flag.String("sim.kind", "", "lockstep or checkpoints; by default each seed draws its VM's kind")
	fromFlag    = flag.Uint64("sim.from", 1, "play seeds from this one on")
	seedsFlag   = flag.Uint64("sim.seeds", 10000, "play so many seeds")
)

// withKind gives options the kind of VM that -sim.kind asks for, unless they need one.
func withKind(t *testing.T, o Options) Options {
	t.Helper()
	kind, ok := map[string]Kind{"": EitherKind, "lockstep": Lockstep, "checkpoints": Checkpoints}[*kindFlag]
	if !ok {
		t.Fatalf("-sim.kind is %q: want lockstep or checkpoints", *kindFlag)
	}
	if !o.Silicon {
		o.Kind = kind
	}
	return o
}

// TestSeed plays one seed and writes down what happens: go test -run
// TestSeed$ -sim.seed N.
func TestSeed(t *testing.T) {
	if *seedFlag == 0 {
		t.Skip("no -sim.seed")
	}
	o := Options{Trace: os.Stdout, OneAtATime: *singleFlag, Long: *longFlag, Silicon: *siliconFlag, Shutdowns: *offFlag, Mirror: *mirrorFlag, Rollbacks: *backFlag, Vary: *varyFlag}
	if *keepFlag != "" {
		var err error
		if o.Keep, err = ParseSteps(*keepFlag); err != nil {
			t.Fatal(err)
		}
	}
	w, err := run(*seedFlag, withKind(t, o))
	t.Log(w.count)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range o.Keep { // else a typing mistake would look like a cure
		if !slices.Contains(w.plan.done, step) {
			t.Errorf("this history has no step %v", step)
		}
	}
}

// shrinkRuns bounds the search for a shorter schedule of a seed that failed.
const shrinkRuns = 1500

// play plays n histories on all processors and returns what happened in all of
// them. Of a history that fails it tells which steps are needed for that.
func play(t *testing.T, n uint64, o Options) Counters {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(1600)) // little is alive at a time
	o = withKind(t, o)
	t.Logf("seeds %d to %d: make sim FROM=%[1]d SEEDS=%[3]d", *fromFlag, *fromFlag+n-1, n)
	start := time.Now()
	var next atomic.Uint64
	next.Store(*fromFlag)
	var mu sync.Mutex
	var total Counters
	var failed uint64 // the lowest seed that did; 0: none
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			var mine Counters
			for seed := next.Add(1) - 1; seed < *fromFlag+n; seed = next.Add(1) - 1 {
				count, err := Run(seed, o)
				mine.Add(count)
				if err != nil {
					mu.Lock()
					if failed == 0 || seed < failed {
						failed = seed
					}
					mu.Unlock()
					next.Store(*fromFlag + n) // those that were begun come to their end
				}
			}
			mu.Lock()
			total.Add(mine)
			mu.Unlock()
		})
	}
	all.Wait()
	if failed != 0 {
		_, err := Run(failed, o)
		single := map[bool]string{true: " SINGLE=1"}[o.OneAtATime] + map[bool]string{true: " LONG=1"}[o.Long] + map[bool]string{true: " SILICON=1"}[o.Silicon]
		if o.Mirror {
			single += " TARGET=mirror"
		}
		if o.Rollbacks {
			single += " ROLLBACKS=1"
		}
		if *kindFlag != "" {
			single += " KIND=" + *kindFlag
		}
		if o.Shutdowns {
			single += " (as go test, with -sim.shutdowns)"
		}
		t.Fatalf("%v\n%v\nmake sim SEED=%d%s [VARY=... KEEP=...] plays it, with a trace", err, Shrink(failed, o, shrinkRuns), failed, single)
	}
	took := time.Since(start)
	t.Logf("%d seeds in %v, %.0f a second\n%v\n%v", n, took.Round(time.Millisecond), float64(n)/took.Seconds(), total, total.Coverage)
	return total
}

// TestSeeds: nothing is lost and nothing speaks twice, whatever breaks.
func TestSeeds(t *testing.T) {
	tier.In(t, "slow")
	n := *seedsFlag
	if testing.Short() {
		n /= 10
	}
	// TestMirrorLosesItsLeader and TestRollbacks require what only their options bring about.
	elsewhere := []string{"NewLeaders", "SkippedSyncs", "Reported", "Unheard"}
	missing := slices.DeleteFunc(play(t, n, Options{}).Missing(), func(name string) bool { return slices.Contains(elsewhere, name) })
	if len(missing) > 0 && n >= 10000 && *kindFlag == "" {
		t.Errorf("the histories never met: %v", missing)
	}
}

// TestLongOutages: the same with the product's times, where hosts are off or frozen for minutes and the volume stalls for 30 s.
func TestLongOutages(t *testing.T) {
	tier.In(t, "slow")
	if total := play(t, max(20, *seedsFlag/200), Options{Long: true}); total.Inherited == 0 || total.LeasesAnew == 0 {
		t.Errorf("%d VMs were inherited, and %d leases won anew", total.Inherited, total.LeasesAnew)
	}
}

// TestOneFaultAtATime: whatever single thing breaks while the VM is protected,
// the guest survives it with its memory.
func TestOneFaultAtATime(t *testing.T) {
	tier.In(t, "slow")
	n := *seedsFlag / 5
	if testing.Short() {
		n /= 10
	}
	total := play(t, n, Options{OneAtATime: true})
	if total.Boots != int(n) || total.GoLives == 0 {
		t.Errorf("%d boots and %d takeovers in %d histories", total.Boots, total.GoLives, n)
	}
}

// TestMirrorLosesItsLeader has hosts take the volume's server along when they die or freeze. That
// is still one fault, which the guest survives.
func TestMirrorLosesItsLeader(t *testing.T) {
	tier.In(t, "slow")
	for _, single := range []bool{true, false} {
		n := max(50, *seedsFlag/50)
		total := play(t, n, Options{Mirror: true, OneAtATime: single})
		if total.NewLeaders == 0 || single && total.Boots != int(n) {
			t.Errorf("%d new leaders and %d boots in %d histories", total.NewLeaders, total.Boots, n)
		}
		if total.SkippedSyncs == 0 {
			t.Error("no epoch was written with FUA")
		}
	}
}

// TestOwnerHeardForAMoment has an owner thaw and die 1.2 ms later. Its heir has heard it, and rightly begins its wait anew.
func TestOwnerHeardForAMoment(t *testing.T) {
	if _, err := Run(335389, Options{}); err != nil {
		t.Error(err)
	}
}

// TestSwitchoverByUndoneBlock has a secondary take over by a block whose flush has failed, and
// which the target forgets at that moment.
func TestSwitchoverByUndoneBlock(t *testing.T) {
	if _, err := Run(28422, Options{OneAtATime: true}); err != nil {
		t.Error(err)
	}
}

// TestSameSeedSameHistory: a seed is a bug report.
func TestSameSeedSameHistory(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		a, errA := Run(seed, Options{Kind: EitherKind})
		b, errB := Run(seed, Options{Kind: EitherKind})
		if a != b || errA != nil || errB != nil {
			t.Fatalf("seed %d: %+v, %v and %+v, %v", seed, a, errA, b, errB)
		}
	}
}

// TestShrink shortens the schedules of three histories with a planted mistake, to
// steps that are enough for it and are told.
func TestShrink(t *testing.T) {
	tier.In(t, "slow")
	o := Options{bugs: bugs{pauseWithTasks: true}, noCounter: true}
	var seed uint64
	var s Shrunk
	for found, steps, of := 0, 0, 0; found < 3; {
		seed++
		if w, err := run(seed, o); err == nil || len(w.plan.done) < 9 { // too few to leave some out
			continue
		}
		found++
		s = Shrink(seed, o, shrinkRuns)
		t.Logf("seed %d: %v", seed, s)
		if steps, of = steps+len(s.Steps), of+s.Of; found == 3 && 3*steps > of {
			t.Errorf("%d steps of %d", steps, of)
		}
		if s.Err == nil || len(s.Steps) == 0 || len(s.Story) < len(s.Steps) {
			t.Errorf("%d steps, %d lines, %v", len(s.Steps), len(s.Story), s.Err)
		}
	}
	_, keep, _ := strings.Cut(s.String(), "KEEP=")
	steps, err := ParseSteps(keep)
	if err != nil {
		t.Fatal(err)
	}
	o.Keep, o.Vary = steps, s.Vary
	if _, err := Run(seed, o); err == nil || err.Error() != s.Err.Error() {
		t.Errorf("played again: %v, want %v", err, s.Err)
	}
	for _, bad := range []string{"", "f", "x1", "f1,,u2", "fx"} {
		if _, err := ParseSteps(bad); err == nil {
			t.Errorf("%q is taken for steps", bad)
		}
	}
}
