// Package tier lets a test declare which targets of the Makefile run it:
//
//	func TestWatchdog(t *testing.T) {
//		tier.In(t, "host")
//
// A test without that first line is in the tier "pure", which make test runs. image/gotest selects
// tests by their tier, and TestEachTestIsInATier checks that the release check runs each.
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
	// Variable has the selected tiers in the environment, with commas between them.
	Variable = "DUET_TIER"
	// Elsewhere begins the message of a test that isn't selected.
	Elsewhere = "in another tier: "
)

// unasked are the tiers that a plain "go test" runs. The others take minutes to hours for each test,
// and run only if -run is given.
var unasked = []string{Pure, "check", "slow", "web-ui", "native", "native-failovers"}

// In skips the test unless one of the tiers is selected.
func In(t *testing.T, tiers ...string) {
	t.Helper()
	if !slices.ContainsFunc(tiers, Selected) {
		t.Skip(Elsewhere + strings.Join(tiers, ", "))
	}
}

// Selected reports whether the tests of a tier run.
func Selected(tier string) bool {
	if selected := os.Getenv(Variable); selected != "" {
		return slices.Contains(strings.Split(selected, ","), tier)
	}
	return flag.Lookup("test.run").Value.String() != "" || slices.Contains(unasked, tier)
}
