package main

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/image/internal/released"
	"github.com/duet-ft/duet/image/tier"
)

const root = "../../.."

var (
	ourTests = sync.OnceValues(func() ([]tier.Test, error) { return tier.Find(root) })
	ourSteps = sync.OnceValues(func() ([]step, error) { return loadSteps(root, ".ci/release-steps") })
)

func must[T any](t *testing.T, get func() (T, error)) T {
	t.Helper()
	v, err := get()
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func expanded(t *testing.T, args string) step {
	t.Helper()
	s := step{args: args}
	if err := s.expand(root, must(t, ourTests)); err != nil {
		t.Fatalf("make %s: %v", args, err)
	}
	return s
}

// TestEachTestIsInATier wants each test to run where its tier promises, and all of CI as steps.
func TestEachTestIsInATier(t *testing.T) {
	tier.In(t, "check")
	var release, nightly step
	for _, s := range must(t, ourSteps) {
		all := &release
		if s.nightly() {
			all = &nightly
		}
		all.recipe += s.recipe
		all.tests = append(all.tests, s.tests...)
	}
	ci := expanded(t, "check test test-ci")
	for _, test := range must(t, ourTests) {
		runner, name := release, "the release check"
		switch test.Tier {
		case tier.Pure:
			continue
		case "check", "slow", "ci":
			runner, name = ci, "CI"
		case tier.Nightly:
			runner, name = nightly, "make nightly"
		}
		if !slices.Contains(runner.tests, test.ID()) {
			t.Errorf("%s doesn't run %s: give it a tier.Cost, or see the Makefile and .ci/release-steps", name, test.ID())
		}
	}
	for line := range strings.Lines(ci.recipe) {
		_, command, found := strings.Cut(line, "gotest -name")
		if found && !strings.Contains(release.recipe, command) {
			t.Errorf("CI runs this, and the release check doesn't: %s", line)
		}
	}
	if !regexp.MustCompile(`(?m)-tier pure .* \./\.\.\.$`).MatchString(ci.recipe) {
		t.Error("CI doesn't run the pure tests of all packages")
	}
}

// TestPlanOfTheReleaseCheck works with the declared minutes, so no slow computer fails it.
func TestPlanOfTheReleaseCheck(t *testing.T) {
	tier.In(t, "check")
	var steps []*result
	work, recipes, logs := 0, "", map[string]bool{}
	for _, s := range must(t, ourSteps) {
		r := check{}.newResult(s)
		if logs[r.base] {
			t.Errorf("make %s has the log of another step", s.args)
		}
		logs[r.base] = true
		if !s.nightly() {
			steps, work, recipes = append(steps, r), work+s.Cores*s.Minutes, recipes+s.recipe
		}
	}
	if minutes := plan(steps, []int{0, 1}); minutes > 150 || 2*minutes > work+2 {
		t.Errorf("%d minutes of work take %d on two cores: move something to make nightly", work, minutes)
	}
	// Each of these kinds of test has found a fault in the product.
	for _, kind := range []string{
		"-name lio ", "-name soak-native ", "-name soak-owners ", "-name soak-backups ", "-name sim ", "-name mirror-proof ",
		"-name torture ", "TestOnIntel$/", " -race ", "./image/fuzz ", "TestReleasedPartner", "stress-ng",
	} {
		if !strings.Contains(recipes, kind) {
			t.Errorf("no step of the release check has %q", kind)
		}
	}
}

// TestReleasedTargets wants each target of the last release to exist and to find its tests.
func TestReleasedTargets(t *testing.T) {
	tier.In(t, "check")
	old := must(t, exec.Command("git", "show", released.Last()+":Makefile").Output)
	var targets []string
	for _, m := range regexp.MustCompile(`(?m)^(?:([a-z-]+):|run\.([a-z-]+) +=)`).FindAllSubmatch(old, -1) {
		targets = append(targets, string(m[1])+string(m[2]))
	}
	if len(targets) < 60 {
		t.Fatalf("the last release has only the targets %v", targets)
	}
	expanded(t, strings.Join(targets, " ")+" TEST=TestReleasedTargets")
}

func TestHelpFitsOnAScreen(t *testing.T) {
	tier.In(t, "check")
	cmd := exec.Command("make", "help-all")
	cmd.Dir, cmd.Env = root, makeEnv()
	help := string(must(t, cmd.Output))
	if strings.Count(help, "\n") > 23 || regexp.MustCompile(`.{121}`).MatchString(help) {
		t.Errorf("it needs more than 24 lines of 120 columns:\n%s", help)
	}
	makefile := must(t, func() ([]byte, error) { return os.ReadFile(root + "/Makefile") })
	manual := must(t, func() ([]byte, error) { return os.ReadFile(root + "/image/TESTS.md") })
	for _, m := range regexp.MustCompile(`(?m)^run\.(\S+)`).FindAllStringSubmatch(string(makefile), -1) {
		if !slices.Contains(strings.Fields(help), m[1]) || !strings.Contains(string(manual), "make "+m[1]) {
			t.Errorf("make help-all or image/TESTS.md lacks %s", m[1])
		}
	}
}
