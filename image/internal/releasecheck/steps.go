package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"

	"github.com/duet-ft/duet/image/tier"
)

// step is one run of make.
type step struct {
	args   string
	recipe string      // the commands that make runs
	tests  []tier.Test // those of them that declare a tier
}

// eachTest, in a line, stands for one step for each test that the rest of the line runs.
const eachTest = " ONLY=*"

// readSteps reads the lines that are neither empty nor comments, for the Makefile in root.
func readSteps(root, text string, declared []tier.Test) (all []step, _ error) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		args, each := strings.CutSuffix(line, eachTest)
		cmd := exec.Command("make", append([]string{"--dry-run", "--no-print-directory", "summary="}, strings.Fields(args)...)...)
		cmd.Dir, cmd.Env = root, append(cmd.Environ(), "MAKEFLAGS=", "MFLAGS=")
		out, err := cmd.CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("make %s: %w: %s", args, err, out)
		}
		s := step{args, string(out), selected(string(out), declared)}
		if !each {
			all = append(all, s)
			continue
		}
		for _, t := range s.tests {
			all = append(all, step{args + " ONLY=" + t.Name + "$$", s.recipe, []tier.Test{t}})
		}
	}
	return all, nil
}

// gotest matches a command's tiers, and the part of its -run that isn't about subtests.
var gotest = regexp.MustCompile(`gotest -tier (\S+)(?:.* -run '([^'/]*))?`)

// selected returns the tests that a recipe runs in full, which they don't with -short.
func selected(recipe string, declared []tier.Test) (tests []tier.Test) {
	for line := range strings.Lines(recipe) {
		m := gotest.FindStringSubmatch(line)
		if m == nil || strings.Contains(line, " -short ") {
			continue
		}
		for _, t := range declared {
			if runs, _ := regexp.MatchString(m[2], t.Name); runs && t.InAny(m[1]) {
				tests = append(tests, t)
			}
		}
	}
	return tests
}
