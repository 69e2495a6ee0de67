package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/duet-ft/duet/image/tier"
)

// step is one run of make.
type step struct {
	tier string
	tier.Cost
	args   string
	recipe string   // the commands that make runs
	tests  []string // the IDs of those tests that declare a tier
}

func (s step) nightly() bool { return s.tier == tier.Nightly }

// readSteps returns a step for each line that is neither empty nor a comment, and for each test
// that declares a cost. The Makefile is in root.
func readSteps(root, text string, tests []tier.Test) (all []step, _ error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		var s step
		_, err := fmt.Sscan(line, &s.tier, &s.Cores, &s.Minutes, &s.args)
		if err != nil || !slices.Contains(tier.All, s.tier) || s.Cores < 1 || s.Minutes < 1 {
			return nil, fmt.Errorf("%q: want a tier, cores, minutes and the arguments of make", line)
		}
		s.args = strings.Join(strings.Fields(line)[3:], " ")
		all = append(all, s)
	}
	for _, t := range tests {
		if t.Cost != (tier.Cost{}) {
			all = append(all, step{tier: t.Tier, Cost: t.Cost, args: "one TEST=" + t.ID()})
		}
	}
	for i := range all {
		if err := all[i].expand(root, tests); err != nil {
			return nil, fmt.Errorf("make %s: %w", all[i].args, err)
		}
	}
	return all, nil
}

// makeEnv is the environment without the variables of the make that has started this program.
// Otherwise the ONLY of make release-check would also select within each step.
func makeEnv() []string {
	return append(os.Environ(), "MAKEFLAGS=--no-print-directory", "MFLAGS=", "ONLY=", "T=")
}

var word = regexp.MustCompile(`'[^']*'|[^'\s]+`)

// expand finds the step's commands, and the tests that they run in full, which -short doesn't.
func (s *step) expand(root string, tests []tier.Test) error {
	cmd := exec.Command("make", append([]string{"--dry-run", "summary="}, strings.Fields(s.args)...)...)
	cmd.Dir, cmd.Env = root, makeEnv()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	s.recipe = strings.ReplaceAll(string(out), "\\\n", "")
	for line := range strings.Lines(s.recipe) {
		_, flags, found := strings.Cut(line, "./image/gotest ")
		if !found || strings.Contains(flags, " -short ") {
			continue
		}
		args := word.FindAllString(flags, -1)
		for i := range args {
			args[i] = strings.Trim(args[i], "'")
		}
		ids, err := selected(args, tests)
		if err != nil {
			return err
		}
		s.tests = append(s.tests, ids...)
	}
	return nil
}

// selected returns the tests that gotest runs with these arguments, but for the pure ones.
func selected(args []string, tests []tier.Test) (ids []string, _ error) {
	selection, rest := tier.Cut(args)
	chosen, err := selection.Of(tests)
	if err != nil {
		return nil, err
	}
	if i := slices.Index(rest, "-run"); i >= 0 {
		top, _, _ := strings.Cut(rest[i+1], "/") // the rest is about subtests
		chosen = slices.DeleteFunc(chosen, func(t tier.Test) bool {
			runs, _ := regexp.MatchString(top, t.Name) // a wrong pattern leaves none
			return !runs
		})
	}
	if len(chosen) == 0 {
		return nil, errors.New("its -run matches none of its tests")
	}
	for _, t := range chosen {
		if t.Tier != tier.Pure {
			ids = append(ids, t.ID())
		}
	}
	return ids, nil
}
