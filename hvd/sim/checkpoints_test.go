package sim

import (
	"strings"
	"testing"
	"time"
)

// TestCheckpointsMeetAll: what matters to a VM with checkpoints happens to one, since TestSeeds
// counts both kinds together.
func TestCheckpointsMeetAll(t *testing.T) {
	const most = 2000
	var c Counters
	for seed := uint64(1); min(c.GoLives-c.TakeOvers, c.Switchovers, c.GivenUp, c.CutOff, c.Damaged, c.Stalls, c.HotWrites) <= 0; seed++ {
		count, err := Run(seed, Options{Kind: Checkpoints})
		if err != nil || seed == most {
			t.Fatalf("after %d seeds: %v\n%v", seed, err, c)
		}
		c.Add(count)
	}
	t.Log(c)
}

// TestCheckpointMutations breaks one rule of checkpoints at a time and wants the checks to find it.
func TestCheckpointMutations(t *testing.T) {
	for _, m := range []mutation{
		{name: "output leaves one checkpoint early", bugs: bugs{leavesEarly: true}, finds: "effect"},
		{name: "a write that the guest was told is done isn't carried", bugs: bugs{dropsToldWrite: true}, finds: "its guest was told"},
		{name: "a page written by a device is missed", bugs: bugs{missesDevicePage: true}, finds: "its memory"},
		{name: "a page that stayed writable changes and isn't sent", bugs: bugs{staysWritable: true}, finds: "its memory"},
		{name: "PAIR written before the checkpoint behind the open gate", bugs: bugs{gatedAtLast: true}, finds: "can't explain effect", seed: 252},
		{name: "a switchover without a last checkpoint", bugs: bugs{noLastCheckpoint: true}, finds: "stood still"},
		{name: "the guest gets its new host's time", bugs: bugs{hostsTime: true}, finds: "time goes back"},
	} {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			most := uint64(20)
			if m.seed > 0 { // few find it, and a change of the protocol may make that another one
				most = 3000
			}
			for seed := max(1, m.seed); seed <= m.seed+most; seed++ {
				_, err := Run(seed, Options{Kind: Checkpoints, bugs: m.bugs})
				if err == nil || !strings.Contains(err.Error(), m.finds) {
					continue
				}
				t.Log(err)
				if _, err := Run(seed, Options{Kind: Checkpoints}); err != nil {
					t.Fatalf("without the mistake: %v", err)
				}
				return
			}
			t.Fatalf("not found in %d seeds", most)
		})
	}
}

// TestClocksAreMonotonic: a guest's time follows its host's clock, also one that is slow.
func TestClocksAreMonotonic(t *testing.T) {
	w := &World{hostWays: hostWays{drift: [2]time.Duration{-1, 1}}}
	for host, atEnd := range []time.Duration{9900, 10100} {
		p, last := &process{w: w, host: host}, time.Duration(0)
		for w.now = 0; w.now <= 10*time.Microsecond; w.now++ {
			if p.time() < last {
				t.Fatalf("at %v, host %d's clock goes back from %v to %v", w.now, host, last, p.time())
			}
			last = p.time()
		}
		if last != atEnd {
			t.Errorf("after 10 µs, host %d's clock shows %v, want %v", host, last, atEnd)
		}
	}
}
