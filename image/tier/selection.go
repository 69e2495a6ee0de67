package tier

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Selection chooses the tests of a make target. Its fields are the first flags of image/gotest.
type Selection struct {
	Name   string // -name: what the summary calls the run
	Tiers  string // -tier: with commas between them; empty for all
	Only   string // -only: a regular expression that a test's ID must match
	Except string // -except: one that it must not match
}

// Cut takes a selection from the start of a command's arguments.
func Cut(args []string) (s Selection, rest []string) {
	flags := map[string]*string{"-name": &s.Name, "-tier": &s.Tiers, "-only": &s.Only, "-except": &s.Except}
	for len(args) > 1 && flags[args[0]] != nil {
		*flags[args[0]], args = args[1], args[2:]
	}
	return s, args
}

// Has reports whether the selection takes tests from a tier.
func (s Selection) Has(tier string) bool {
	return s.Tiers == "" || slices.Contains(strings.Split(s.Tiers, ","), tier)
}

// Of returns the selected tests. It is an error if there are none.
func (s Selection) Of(all []Test) (tests []Test, _ error) {
	only, err := regexp.Compile(s.Only)
	if err != nil {
		return nil, err
	}
	except, err := regexp.Compile(s.Except)
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		if s.Has(t.Tier) && only.MatchString(t.ID()) && (s.Except == "" || !except.MatchString(t.ID())) {
			tests = append(tests, t)
		}
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test matches %q in the tiers %q", s.Only, s.Tiers)
	}
	return tests, nil
}
