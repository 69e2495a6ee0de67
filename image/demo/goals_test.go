package main

import (
	"fmt"
	"slices"
	"testing"
)

// missed lists the goals that a demo's figures miss, beside its verdict. They are counts and multiples,
// which hardly depend on how fast the machine is. The exits of a request aren't among them: ticks come between its steps,
// more of them on a slow machine (5.2 and 7.3 were seen). hvd/vm's TestRecordReplay limits those of single requests.
func missed(r Result) (out []string) {
	most := func(what string, is, limit float64) {
		if !(is <= limit) { // not a number is a miss, too
			out = append(out, fmt.Sprintf("%s: %.2f, may be %g", what, is, limit))
		}
	}
	idleLog := r.LogBytesPerSecondIdle
	if neverIdle(r) {
		idleLog -= r.ResyncBytesPerTickIdle * r.TicksPerSecondIdle
	} else {
		most("exits of an idle tick", r.ExitsPerTick, 3)
	}
	// Not of a tick: a fingerprint comes every 16 ms, also where the guest gets fewer ticks than its 250 a second.
	most("bytes of log a second of an idle guest", idleLog, 8*250)
	if !neverIdle(r) {
		most("delay of effects that the secondary holds, in round trips from program to program", r.OutputDelayEchoes.Received.Median, 2)
	}
	if len(r.SeedPerUsed) != wantedFailovers+1 {
		out = append(out, fmt.Sprintf("%d seedings, should be %d", len(r.SeedPerUsed), wantedFailovers+1))
	}
	for _, n := range r.SeedPerUsed {
		most("bytes of a seeding as a multiple of the guest's used memory", n, 1.5)
	}
	return out
}

// neverIdle says that the computer was too slow for the guest's ticks. The exits of a tick measure the computer then: one guest made 2.7 at 120
// ticks a second, and 5.5 at 18. hvd/vm's TestRecordReplay has the same limit, without this exception. Resyncs measure the computer then, too: a host
// makes one when its guest has come to no exit for 24 ms of real time. The delay of effects depends on the computer as well: one build showed
// 0.7 round trips where the guest got 35 ticks a second, and 5.1 where it got 24. hvd/sim's TestOutputDelay counts the round trips
// exactly.
func neverIdle(r Result) bool { return r.TicksPerSecondIdle > 0 && r.TicksPerSecondIdle < idleTicks }

func TestMissed(t *testing.T) {
	good := Result{ExitsPerTick: 1, LogBytesPerSecondIdle: 1000, SeedPerUsed: []float64{.7, .3, 1.5}}
	if m := missed(good); m != nil {
		t.Errorf("missed: %q", m)
	}
	bad := Result{TicksPerSecondIdle: idleTicks, ExitsPerTick: 3.1, LogBytesPerSecondIdle: 2001, SeedPerUsed: []float64{1.6, .3}}
	bad.OutputDelayEchoes.Received.Median = 2.1
	want := []string{
		"exits of an idle tick: 3.10, may be 3",
		"bytes of log a second of an idle guest: 2001.00, may be 2000",
		"delay of effects that the secondary holds, in round trips from program to program: 2.10, may be 2",
		"2 seedings, should be 3",
		"bytes of a seeding as a multiple of the guest's used memory: 1.60, may be 1.5",
	}
	if m := missed(bad); !slices.Equal(m, want) {
		t.Errorf("missed: %q", m)
	}
}

func TestIdleResyncs(t *testing.T) {
	for _, c := range []struct {
		name                string
		ticks, log, resyncs float64 // a second
		missed              int
	}{
		{"a guest that has its ticks may make none", 250, 48000, 47000, 1},
		{"a guest that lacks ticks may make some", 20, 48000, 47000, 0},
		{"the rest of its log is judged all the same", 20, 48000, 45000, 1},
	} {
		r := Result{TicksPerSecondIdle: c.ticks, LogBytesPerSecondIdle: c.log, ResyncBytesPerTickIdle: c.resyncs / c.ticks, SeedPerUsed: []float64{1, 1, 1}}
		if m := missed(r); len(m) != c.missed {
			t.Errorf("%s: missed: %q", c.name, m)
		}
	}
}
