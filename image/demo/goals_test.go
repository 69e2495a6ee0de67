package main

import (
	"fmt"
	"slices"
	"testing"
)

// missed lists the goals that a demo's figures miss, beside its verdict. They are counts that a
// slow computer can't raise. Exits, resyncs and delays depend on its speed: image/bench has the
// goals for exits, by counted instructions, and hvd/sim's TestOutputDelay counts an effect's round
// trips.
func missed(r Result) (out []string) {
	most := func(what string, is, limit float64) {
		if !(is <= limit) { // not a number is a miss, too
			out = append(out, fmt.Sprintf("%s: %.2f, may be %g", what, is, limit))
		}
	}
	idleLog := r.LogBytesPerSecondIdle - r.ResyncBytesPerTickIdle*r.TicksPerSecondIdle
	// Not of a tick: a fingerprint comes every 16 ms, also where the guest gets fewer ticks than its 250 a second.
	most("bytes of log a second of an idle guest", idleLog, 8*250)
	if len(r.SeedPerUsed) != wantedFailovers+1 {
		out = append(out, fmt.Sprintf("%d seedings, should be %d", len(r.SeedPerUsed), wantedFailovers+1))
	}
	for _, n := range r.SeedPerUsed {
		most("bytes of a seeding as a multiple of the guest's used memory", n, 1.5)
	}
	return out
}

func TestMissed(t *testing.T) {
	good := Result{TicksPerSecondIdle: 20, LogBytesPerSecondIdle: 48000, ResyncBytesPerTickIdle: 2350, SeedPerUsed: []float64{.7, .3, 1.5}}
	if m := missed(good); m != nil {
		t.Errorf("missed: %q", m)
	}
	bad := Result{LogBytesPerSecondIdle: 2001, SeedPerUsed: []float64{1.6, .3}}
	want := []string{
		"bytes of log a second of an idle guest: 2001.00, may be 2000",
		"2 seedings, should be 3",
		"bytes of a seeding as a multiple of the guest's used memory: 1.60, may be 1.5",
	}
	if m := missed(bad); !slices.Equal(m, want) {
		t.Errorf("missed: %q", m)
	}
}
