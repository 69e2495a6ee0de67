package virtio_test

import (
	"flag"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/mem"
)

var mutations = flag.Duration("mutations", 0, "race for longer, and for up to this time without each fence and second look; needs two cores")

// A mutation takes a precaution out of a contest's device.
type mutation string

const (
	intact       mutation = "intact"
	noFence      mutation = "no fence"
	noSecondLook mutation = "no second look"
)

// eachContest runs a test for each contest with and without EVENT_IDX, and with the chosen
// mutations.
func eachContest(t *testing.T, chosen func(name string, m mutation) bool, test func(*testing.T, func() (*rig, contest))) {
	for _, c := range contests {
		for _, m := range append([]mutation{intact}, c.mutations...) {
			if m != intact && !chosen(c.name, m) {
				continue
			}
			for i, suppression := range []string{"flags", "EVENT_IDX"} {
				t.Run(c.name+"/"+suppression+"/"+string(m), func(t *testing.T) {
					test(t, func() (*rig, contest) {
						r := newRig(t, i == 1)
						r.mutation = m
						return r, c.make(r)
					})
				})
			}
		}
	}
}

func (r *rig) verdict(lost string, rounds int) {
	r.t.Helper()
	switch {
	case r.dev.Fault != "":
		r.t.Fatalf("the device broke: %s", r.dev.Fault)
	case r.mutation == intact && lost != "":
		r.t.Fatalf("round %d: %s", rounds, lost)
	case r.mutation != intact && lost == "":
		r.t.Fatalf("the mutation wasn't found in %d rounds", rounds)
	case lost != "":
		r.t.Logf("found in round %d: %s", rounds, lost)
	default:
		r.t.Logf("%d rounds", rounds)
	}
}

// TestRaceWithStoreBuffer models x86: the driver doesn't see the device's stores until a fence.
// Round n runs the driver's step at the n-th of these moments: before the device, on both sides of
// each fence, when the device is done, and when its stores have drained.
func TestRaceWithStoreBuffer(t *testing.T) {
	eachContest(t, func(string, mutation) bool { return true }, func(_ *testing.T, fresh func() (*rig, contest)) {
		r, c := fresh()
		used := r.used
		drain := func() { r.used = slices.Clone(used) }
		for round := 1; ; round++ {
			r.used, r.fence = used, func() {}
			c.prepare()
			left := round
			moment := func() {
				if left--; left == 0 {
					c.driver()
				}
			}
			drain()
			r.fence = func() { moment(); drain(); moment() }
			moment()
			c.device()
			moment()
			drain()
			moment()
			if left > 0 {
				r.verdict("", round-1)
				return
			}
			r.used, r.fence = used, func() {}
			if lost := c.lost(); lost != "" {
				r.verdict(lost, round)
				return
			}
		}
	})
}

// TestRaceOnRealCores starts both sides at nearly the same time, and judges when both are done.
// Time limits only the number of rounds.
func TestRaceOnRealCores(t *testing.T) {
	chosen := func(name string, m mutation) bool {
		return *mutations > 0 && (m != noFence || strings.HasPrefix(name, tight))
	}
	eachContest(t, chosen, func(t *testing.T, fresh func() (*rig, contest)) {
		r, c := fresh()
		limit, attempts := 20*time.Millisecond, 1
		if *mutations > 0 {
			limit, attempts = attempt, 4
			if r.mutation != intact {
				attempts = int(*mutations / attempt)
			} else if strings.Contains(t.Name(), "/tight") {
				attempts = 25
			}
		}
		for total := 0; ; r, c = fresh() {
			r.fence = mem.Fence
			lost, rounds := race(c, time.Now().Add(limit))
			total += rounds
			if attempts--; lost != "" || attempts <= 0 {
				r.verdict(lost, total)
				return
			}
			r.close()
		}
	})
}

// attempt is how long a race keeps its memory and threads. The odds vary a thousandfold with these.
const attempt = 100 * time.Millisecond

func race(c contest, until time.Time) (lost string, rounds int) {
	var begun, done turn
	var sides sync.WaitGroup
	sides.Go(func() {
		pin(0)
		random := rand.New(rand.NewPCG(1, 1))
		for round := int64(1); begun.await(round) != over; round++ {
			dawdle(random, 12)
			c.driver()
			done.Store(round)
		}
	})
	sides.Go(func() {
		pin(1)
		defer begun.Store(over)
		random := rand.New(rand.NewPCG(2, 2))
		for lost == "" && (rounds == 0 || time.Now().Before(until)) {
			c.prepare()
			rounds++
			begun.Store(int64(rounds))
			dawdle(random, 9)
			c.device()
			done.await(int64(rounds))
			lost = c.lost()
		}
	})
	sides.Wait()
	return lost, rounds
}

// pin keeps the two sides on different cores, as far as the system allows. A busy one would put
// them on the same. The thread ends with the goroutine.
func pin(side int) {
	runtime.LockOSThread()
	var allowed, own unix.CPUSet
	if unix.SchedGetaffinity(0, &allowed) != nil || allowed.Count() < 2 {
		return
	}
	for cpu, n := 0, 0; n < allowed.Count(); cpu++ {
		if allowed.IsSet(cpu) {
			if n++; n%2 == side {
				own.Set(cpu)
			}
		}
	}
	_ = unix.SchedSetaffinity(0, &own)
}

// turn is a round's number, in a cache line of its own.
type turn struct {
	atomic.Int64
	_ [120]byte
}

const over = 1 << 62

// await spins, since a wakeup takes far longer than the race lasts.
func (t *turn) await(round int64) int64 {
	for spins := 1; ; spins++ {
		if now := t.Load(); now >= round {
			return now
		}
		if spins%(1<<16) == 0 {
			runtime.Gosched()
		}
	}
}

// dawdle spends up to 1<<bits cycles, so that the two sides meet at all offsets.
func dawdle(random *rand.Rand, bits int) {
	for range random.IntN(2 << random.IntN(bits)) {
		runtime.KeepAlive(random)
	}
}
