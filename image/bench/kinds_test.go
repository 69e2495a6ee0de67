package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestKinds(t *testing.T) {
	list := parse(strings.NewReader(`
BenchmarkWork/alone/compile-4  1  1 cpu-ns/op
BenchmarkKinds/lockstep/alone/compile-4  1  80 cpu-ns/op  1000 passed-ns/op
BenchmarkKinds/lockstep/protected/compile-4  1  100 cpu-ns/op  2000 passed-ns/op  500 log-B/op  1000 resync-B/op
BenchmarkKinds/checkpoints/alone/compile-4  1  84 cpu-ns/op  1000 passed-ns/op
BenchmarkKinds/checkpoints/alone/postgres/clients=32-4  1  75 cpu-ns/op  3000 passed-ns/op
BenchmarkKinds/checkpoints/protected/compile-4  1  100 cpu-ns/op  4000 passed-ns/op  9000 log-B/op
BenchmarkKinds/checkpoints/protected/postgres/clients=32-4  1  100 cpu-ns/op  4000 passed-ns/op  7000 added-ns
`))
	var got []string
	for _, line := range strings.Split(strings.TrimSpace(kinds(list)), "\n")[2:] {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	want := []string{
		"lockstep compile 0.80 2 0.50 0 1.5",
		"checkpoints compile 0.84 0.92 MISSED 4 0.25 0 9.0",
		"checkpoints postgres/clients=32 0.75 0.7 met 4 0.75 7 0.0",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	if got := kinds(list[:1]); got != "" {
		t.Errorf("without such results it says %q", got)
	}
}
