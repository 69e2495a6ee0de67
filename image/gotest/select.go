package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/tier"
)

// selectTiers returns go test's arguments for the tests of some tiers, and tier.Variable's value.
// With the tier "pure", args name the packages. A -run in args chooses among all tests of the
// tiers' packages.
func selectTiers(tiers string, args []string) (_ []string, selected string, _ error) {
	if os.Getenv("CI") != "" {
		args = append([]string{"-count=1"}, args...)
	}
	if tiers == "" || slices.Contains(strings.Split(tiers, ","), tier.Pure) {
		return args, tiers, nil
	}
	all, err := tier.Find(".")
	if err != nil {
		return nil, "", err
	}
	var packages, names []string
	for _, t := range all {
		if t.InAny(tiers) {
			packages, names = append(packages, t.Package), append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return nil, "", fmt.Errorf("no test is in the tier %s", tiers)
	}
	if slices.Contains(args, "-run") {
		return append(slices.Compact(packages), args...), "", nil
	}
	run := []string{"-run", "^(" + strings.Join(names, "|") + ")$"}
	return slices.Concat(slices.Compact(packages), run, args), tiers, nil
}
