// Package tier lets a test declare when it runs, and what it costs:
//
//	func TestWatchdog(t *testing.T) {
//		tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
//
// A test without that first line is in the tier "pure". The Makefile's targets choose tests by a
// [Selection], and TestEachTestIsInATier checks that a step of the release check or of make nightly
// runs each. image/TESTS.md describes the tiers.
package tier

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	// Pure is the tier of the tests that declare none.
	Pure = "pure"
	// Nightly is the tier of what doesn't fit into the release check.
	Nightly = "nightly"
	// Variable has the selected tiers in the environment, with commas between them.
	Variable = "DUET_TIER"
	// Elsewhere begins the message of a test that isn't selected.
	Elsewhere = "in another tier: "
)

// All are the tiers. CI runs the first four, and the release check all but the last.
var All = []string{Pure, "check", "slow", "ci", "native", "hosts", "cpu", Nightly}

// unasked are the tiers that a plain "go test" runs. The others start hosts or take minutes, and
// run only if -run is given.
var unasked = []string{Pure, "check", "slow"}

// Cost is what a test needs on an idle computer with warm build caches. A test that declares it is
// a step of its own. It is a plan for the scheduler, and no limit.
type Cost struct{ Cores, Minutes int }

// In skips the test unless its tier is selected. The cost is read from the source, by [Find].
func In(t *testing.T, tier string, _ ...Cost) {
	t.Helper()
	if !selected(tier) {
		t.Skip(Elsewhere + tier)
	}
}

// OneGoroutine skips a long test under -short, which make race and make delays pass. They look for
// faults between goroutines, so a test that starts none only costs time there.
func OneGoroutine(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: it has one goroutine")
	}
}

func selected(tier string) bool {
	if tiers := os.Getenv(Variable); tiers != "" {
		return slices.Contains(strings.Split(tiers, ","), tier)
	}
	return flag.Lookup("test.run").Value.String() != "" || slices.Contains(unasked, tier)
}
