package main

import (
	"os"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/tier"
)

// selectTests returns go test's arguments for a selection, and tier.Variable's value. If it has no
// pattern and includes the pure tests, args name the packages. A -run in args chooses among all
// tests of the selected packages.
func selectTests(s tier.Selection, args []string) (_ []string, tiers string, _ error) {
	if os.Getenv("CI") != "" {
		args = append([]string{"-count=1"}, args...)
	}
	if s.Only == "" && s.Has(tier.Pure) {
		return args, s.Tiers, nil
	}
	all, err := tier.Find(".")
	if err != nil {
		return nil, "", err
	}
	tests, err := s.Of(all)
	if err != nil {
		return nil, "", err
	}
	var packages, names, of []string
	for _, t := range tests {
		packages, names, of = addOnce(packages, t.Package()), addOnce(names, t.Name), addOnce(of, t.Tier)
	}
	if slices.Contains(args, "-run") {
		return append(packages, args...), "", nil
	}
	run := []string{"-run", "^(" + strings.Join(names, "|") + ")$"}
	return slices.Concat(packages, run, args), strings.Join(of, ","), nil
}

func addOnce(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
