package vm

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestReplicaKeepsPrimarysTime follows a primary for a day, over a link whose delay varies and that
// is congested for the last half minute, and then hears nothing for a minute.
func TestReplicaKeepsPrimarysTime(t *testing.T) {
	const day = 24 * time.Hour
	for _, ppm := range []time.Duration{-1000, 0, 1000} {
		random, begun := rand.New(rand.NewPCG(1, 2)), time.Now()
		guest := func(d time.Duration) time.Duration { return time.Hour + d + d/1e6*ppm }
		var c clock
		c.start(uint64(guest(-20 * time.Second))) // the state transfer took long
		for d := time.Duration(0); d < day; d += time.Second / 4 {
			delay := time.Duration(random.Int64N(int64(maxBehind))) + max(0, d-day+30*time.Second)
			c.follow(begun.Add(d+delay), uint64(guest(d)))
		}
		end := day + 90*time.Second
		if off := time.Duration(c.at(begun.Add(end))) - guest(end); off.Abs() > time.Second/3 {
			t.Errorf("with a drift of %d ppm the clock is off by %v", ppm, off)
		}
	}
}
