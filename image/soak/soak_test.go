package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/workload"
)

// TestRunsAreDrawn checks that seeds reach every workload on every kernel with all timers, and that each run is in one
// batch, boots first.
func TestRunsAreDrawn(t *testing.T) {
	const n = 3000
	var runs []run
	kinds := map[string]int{}
	for seed := range uint64(n) {
		r := runOf(seed, run{})
		if r != runOf(seed, run{}) {
			t.Fatalf("seed %d is drawn in two ways", seed)
		}
		if slices.Contains(needV3, r.workload) && r.cpu != "x86-64-v3" {
			t.Errorf("%+v", r)
		}
		runs = append(runs, r)
		kinds[r.workload+r.kernel+r.timers]++
	}
	if len(kinds) != (len(workloads)-1)*len(kernels)*len(timers)+1 { // firmware is of one kind
		t.Errorf("%d kinds of runs are drawn", len(kinds))
	}
	seen := 0
	for _, b := range batches(runs) {
		seen += len(b)
		if len(b) > maxBatch {
			t.Errorf("a batch of %d runs", len(b))
		}
		for i, r := range b {
			if r.kernel != b[0].kernel || r.timers != b[0].timers || r.cpu != b[0].cpu || (r.workload == firmware) != (b[0].workload == firmware) {
				t.Errorf("%+v and %+v share a host", r, b[0])
			}
			if i > 0 && rank(r) < rank(b[i-1]) {
				t.Errorf("%+v comes behind %+v", r, b[i-1])
			}
		}
	}
	if seen != n {
		t.Errorf("%d of %d runs are in batches", seen, n)
	}
	for seed, want := range []string{"sqlite", "prime", "sqlite"} {
		if r := runOf(uint64(seed), run{workload: "sqlite,prime"}); r.workload != want {
			t.Errorf("seed %d of sqlite and prime runs %s", seed, r.workload)
		}
	}
	if r := runOf(1, run{workload: "redis", kernel: "6.1.", timers: "oneshot", cpu: "basic"}); r != (run{1, "redis", "6.1.", "oneshot", "basic", false}) {
		t.Errorf("fixed, and drawn as %+v", r)
	}
}

// TestScripts checks that each workload that is drawn is there.
func TestScripts(t *testing.T) {
	for _, w := range workloads {
		if w.name == boot || w.name == firmware {
			continue
		}
		b, err := workload.Script(w.name)
		if err != nil || !strings.HasPrefix(string(b), "#!/bin/") {
			t.Errorf("%s is no script: %v", w.name, err)
		}
	}
}

func TestTally(t *testing.T) {
	var out strings.Builder
	seen := newTally(&out)
	if _, err := io.WriteString(seen, "=== RUN   TestSoak\nrun: redis seed 7 kernel 6.1.0-1 timers oneshot: 12 exits: equal\nPASS\n"+
		"run: boot seed 9 kernel 6.12 timers periodic: 12 exits: it differs\nNESTED EXIT 0\n"); err != nil {
		t.Fatal(err)
	}
	want := "1 run: redis seed 7 kernel 6.1.0-1 timers oneshot: 12 exits: equal\nrun: boot seed 9 kernel 6.12 timers periodic: 12 exits: it differs\n"
	if out.String() != want || seen.runs != 1 {
		t.Errorf("%d runs, printed %q", seen.runs, out.String())
	}
	if left := seen.left(batch{{seed: 6}, {seed: 7}, {seed: 9}}); len(left) != 2 || left[0].seed != 6 || left[1].seed != 9 {
		t.Errorf("left to do: %+v", left)
	}
	if s := seen.summary(); !strings.Contains(s, "redis") || strings.Contains(s, "boot") {
		t.Errorf("summary %q", s)
	}
}

// TestSummary: runs of a workload are counted by kernel, and what they say of their inputs is put together.
func TestSummary(t *testing.T) {
	seen := newTally(io.Discard)
	for _, line := range []string{
		"run: redis seed 8 kernel 6.1 timers oneshot: 12 exits, 4 resyncs of 5000 bytes, inputs at exits 90.0 %, traps 8.0 %, resyncs 2.0 %, recorded in 1.0 s: equal",
		"run: redis seed 9 kernel 6.12 timers oneshot: 12 exits, 2 resyncs of 20000 bytes, inputs at exits 80.0 %, traps 20.0 %, resyncs 0.0 %, recorded in 1.0 s: equal",
	} {
		if _, err := io.WriteString(seen, line+"\n"); err != nil {
			t.Fatal(err)
		}
	}
	_, row, _ := strings.Cut(seen.summary(), "\n")
	want := []string{"redis", "1", "1", "85.0", "%", "14.0", "%", "1.0", "%", "3.0", "10"}
	if got := strings.Fields(row); !slices.Equal(got, want) {
		t.Errorf("summary %q, want %q", got, want)
	}
}
