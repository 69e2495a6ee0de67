package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestCommits(t *testing.T) {
	list := parse(strings.NewReader(`
BenchmarkCommit/alone/redis/clients=8-4     1   1000 passed-ns/op   10 exits/op
BenchmarkCommit/received/redis/clients=8-4  1   1600 passed-ns/op   10 exits/op
BenchmarkCommit/verified/redis/clients=8-4  1   2500 passed-ns/op   11 exits/op   90 log-B/op   3 batches/op   2000 cpu-ns/op
BenchmarkGuest/alone/GET            1   1000 passed-ns/op
`))
	lines := strings.Split(strings.TrimSpace(commits(list)), "\n")
	if len(lines) != 3 {
		t.Fatalf("it shows %q", lines)
	}
	if d := cmp.Diff([]string{"redis/clients=8", "1", "0.62", "0.40", "0.64", "MISSED", "11.0", "90", "3.0", "0.80"}, strings.Fields(lines[2])); d != "" {
		t.Error(d)
	}
	if got := commits(list[3:]); got != "" {
		t.Errorf("without such results it says %q", got)
	}
}
