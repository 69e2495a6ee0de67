package nativetest

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/pairlab"
)

var (
	placesFlag = flag.String("places", "release,istgt,leader,follower", "BenchmarkAtSizeMirrorCommits: where the primary is")
	detailFlag = flag.Bool("detail", false, "BenchmarkAtSizeMirrorCommits: print the costs of each process")
	callsFlag  = flag.String("calls", "", "BenchmarkAtSizeMirrorCommits: system calls to count one by one, such as futex,read")
)

// commitGoals are for one client. QEMU's writer is next to one of its disks, as on the leader.
var commitGoals = map[string]struct{ rate, calls, overIstgt, overQEMU string }{
	onLeader:   {"at least 1.2", "at most 125", "at most 1.2", "at most 0.6"},
	onFollower: {"at least 1.1", "at most 135", "at most 1.4", ""},
}

// idle returns what the side's programs use in a second without clients.
func (s *side) idle(tracepoint uint64) costs {
	return s.programs.meter(s, tracepoint, func() float64 {
		begun := time.Now()
		s.sleep(*rowFlag / 2)
		return time.Since(begun).Seconds()
	})
}

// sample returns the commits a second, and what the programs use for each beyond their idle costs.
func (s *side) sample(sessions []session, tracepoint uint64, idle costs) (rate float64, used costs) {
	used = s.programs.meter(s, tracepoint, func() float64 {
		begun, clients := time.Now(), s.commit(sessions, 0)
		s.sleep(*rowFlag / 2)
		clients.stop()
		rate = float64(clients.commits.Load()) / time.Since(begun).Seconds()
		return float64(clients.commits.Load())
	})
	for name, c := range idle {
		used[name] = used[name].plus(-1/rate, c)
	}
	return rate, used
}

// BenchmarkAtSizeMirrorCommits has clients of a guest in lockstep commit without a pause. The places
// and QEMU's mirror take turns, and each ratio is of one turn's samples. Costs are those of the
// product's programs on both hosts: the clients, the cable and istgt aren't counted.
func BenchmarkAtSizeMirrorCommits(b *testing.B) {
	var sides []*side
	for place := range strings.SplitSeq(*placesFlag, ",") {
		sides = append(sides, startSide(b, place, pairlab.Config{}))
	}
	for _, clients := range []int{1, 32} {
		b.Run(fmt.Sprint(clients), func(b *testing.B) { compareCommits(b, sides, clients) })
	}
}

func compareCommits(b *testing.B, sides []*side, clients int) {
	var qemu *qemuMirror
	goals := commitGoals
	if clients == 1 {
		qemu = startQEMUMirror(b)
	} else {
		goals = nil
	}
	all, sessions, idle := samples{}, map[*side][]session{}, map[*side]costs{}
	for _, s := range sides {
		s.B, sessions[s] = b, s.dialClients(clients)
		s.sample(sessions[s], 0, nil) // the first commits allocate memory and blocks
		idle[s] = s.idle(0)
	}
	for range *turnsFlag {
		for _, s := range sides {
			rate, used := s.sample(sessions[s], 0, idle[s])
			all.add(s.place+" rate", rate)
			all.add(s.place+" µs", used.of("").micros)
			all.add(s.place+" switches", used.of("").switches)
			all.add(s.place+" mirrors", used.of("mirror").micros)
		}
		if qemu != nil {
			rate, used := qemu.sample(0)
			all.add("QEMU rate", rate)
			all.add("QEMU µs", used.of("").micros)
			all.add("QEMU switches", used.of("").switches)
		}
	}
	for _, s := range sides {
		at, goal := s.place, goals[s.place]
		show(b, at+": commits a second", all[at+" rate"], "")
		if at != onRelease {
			show(b, at+": commits against the last release on istgt", over(all[at+" rate"], all[onRelease+" rate"]), goal.rate)
		}
		show(b, at+": µs of CPU per commit", all[at+" µs"], "")
		if s.pair.Mirrored() {
			show(b, at+": the same against istgt", over(all[at+" µs"], all[onIstgt+" µs"]), goal.overIstgt)
			show(b, at+": the mirrors' µs of CPU per commit", all[at+" mirrors"], "")
			show(b, at+": the same against QEMU's", over(all[at+" mirrors"], all["QEMU µs"]), goal.overQEMU)
		}
		show(b, at+": context switches per commit", all[at+" switches"], "")
		if clients == 1 {
			s.showCalls(sessions[s], goal.calls)
		}
		s.verify()
	}
	show(b, "QEMU: commits a second, without a guest", all["QEMU rate"], "")
	show(b, "QEMU: its servers' µs of CPU per commit", all["QEMU µs"], "")
	show(b, "QEMU: context switches per commit", all["QEMU switches"], "")
	if tracepoint, err := tracepointOf(""); err == nil && qemu != nil {
		_, used := qemu.sample(tracepoint)
		show(b, "QEMU: system calls per commit", []float64{used.of("").calls}, "")
	}
}

// showCalls takes samples of its own, since counting slows the calls down.
func (s *side) showCalls(sessions []session, goal string) {
	count := func(call, what, goal string) {
		tracepoint, err := tracepointOf(call)
		if err != nil {
			fmt.Printf("%s: %s not counted, which takes make bench-pair as root: %v\n", s.place, what, err)
			return
		}
		_, used := s.sample(sessions, tracepoint, s.idle(tracepoint))
		show(s.B, s.place+": "+what+" per commit", []float64{used.of("").calls}, goal)
		for _, name := range slices.Sorted(maps.Keys(used)) {
			if c := used[name]; *detailFlag {
				fmt.Printf("    %-18s %7.1f µs %6.1f switches %6.1f calls\n", name, c.micros, c.switches, c.calls)
			}
		}
	}
	count("", "system calls", goal)
	for _, call := range strings.Fields(strings.ReplaceAll(*callsFlag, ",", " ")) {
		count(call, "calls of "+call, "")
	}
}

// BenchmarkAtSizeMirrorIdle counts how often each mirror gets a processor, beside one idle VM.
func BenchmarkAtSizeMirrorIdle(b *testing.B) {
	s, all := startSide(b, onLeader, pairlab.Config{}), samples{}
	s.sleep(*rowFlag) // the start's work ends
	for range *turnsFlag {
		used := s.idle(0)
		all.add(onLeader, used["primary mirror"].switches)
		all.add(onFollower, used["secondary mirror"].switches)
	}
	s.verify()
	for _, place := range []string{onLeader, onFollower} {
		show(b, place+": wake-ups a second", all[place], "at most 400")
	}
}
