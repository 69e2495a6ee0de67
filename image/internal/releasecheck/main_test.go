package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/image/tier"
)

func TestGoesOnWhereItStopped(t *testing.T) {
	all := []string{"one", "two ONLY=a|b", "three", "four"}
	ctx, interrupt := context.WithCancel(t.Context())
	var ran []string
	var out strings.Builder
	broken := true
	c := check{dir: t.TempDir(), root: t.TempDir(), out: &out, do: func(ctx context.Context, step string, _ io.Writer) ([]string, error) {
		switch ran = append(ran, step); {
		case broken && step == all[1]:
			return nil, errors.New("exit status 2")
		case broken && step == "three":
			interrupt()
		}
		return nil, ctx.Err()
	}}
	err := c.run(ctx, named(all...))
	table := regexp.MustCompile(`make one +passed .*\nmake two ONLY=a\|b +FAILED .*two_ONLY=a_b.log\nmake three +to do .*\nmake four +to do `)
	if err == nil || !slices.Equal(ran, all[:3]) || !table.MatchString(out.String()) {
		t.Fatalf("the first run: %v, ran %q\n%s", err, ran, &out)
	}
	ran, broken = nil, false
	if err := c.run(t.Context(), named(all...)); err != nil || !slices.Equal(ran, all[1:]) {
		t.Errorf("the second run: %v, ran %q", err, ran)
	}
	// After a change all steps run again, beginning with one that has never passed.
	ran, c.tools = nil, "another QEMU"
	if err := c.run(t.Context(), named(append(all, "five")...)); err != nil || !slices.Equal(ran, append([]string{"five"}, all...)) {
		t.Errorf("with other tools: %v, ran %q", err, ran)
	}
}

func named(names ...string) (all []step) {
	for _, name := range names {
		all = append(all, step{args: name})
	}
	return all
}

func TestRepeatsOnlyWhatChanged(t *testing.T) {
	var ran []string
	c := check{root: t.TempDir(), dir: t.TempDir(), out: io.Discard}
	c.do = func(_ context.Context, step string, _ io.Writer) ([]string, error) {
		ran = append(ran, step)
		return map[string][]string{"sim": {"sim", "sim/a.go"}, "manual": {"sim/README.md"}}[step], nil
	}
	steps := named("sim", "manual", "demo")
	for i, change := range []struct{ file, simRecipe, want string }{
		{"sim/a.go", "", "sim manual demo"},
		{"sim/README.md", "", "manual"},
		{"README.md", "", ""},
		{"sim/a.go", "", "sim demo"},
		{"sim/new.go", "", "sim demo"},
		{"new/package/b.go", "", "demo"},
		{".cache/x", "more seeds", "sim"},
	} {
		path := filepath.Join(c.root, change.file)
		ran, steps[0].recipe = nil, change.simRecipe
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte{byte(i)}, 0o644),
			c.run(t.Context(), steps))
		if err != nil || strings.Join(ran, " ") != change.want {
			t.Errorf("%+v: ran %q, %v", change, ran, err)
		}
	}
}

// TestEachTestIsInATier wants a step for each test that declares a tier, and all of CI as steps.
func TestEachTestIsInATier(t *testing.T) {
	tier.In(t, "check")
	const root = "../../.."
	text, noText := os.ReadFile(root + "/.ci/release-steps")
	declared, noTests := tier.Find(root)
	steps, noSteps := readSteps(root, string(text), declared)
	ci, err := readSteps(root, "check test test-ci", declared)
	if err := errors.Join(noText, noTests, noSteps, err); err != nil || len(declared) == 0 {
		t.Fatal(len(declared), err)
	}
	runs, recipes := map[string]bool{}, ""
	for _, s := range steps {
		if recipes += s.recipe; len(s.tests) == 0 && gotest.MatchString(s.recipe) {
			t.Errorf("make %s runs no test", s.args)
		}
		for _, test := range s.tests {
			runs[fmt.Sprint(test)] = true
		}
	}
	for _, test := range declared {
		if !runs[fmt.Sprint(test)] {
			t.Errorf("no step runs %v: see the Makefile and .ci/release-steps", test)
		}
	}
	for line := range strings.Lines(ci[0].recipe) {
		if gotest.MatchString(line) && !strings.Contains(recipes, line) {
			t.Errorf("CI runs this, and the release check doesn't: %s", line)
		}
	}
	if !regexp.MustCompile(`(?m)-tier pure .* \./\.\.\.$`).MatchString(ci[0].recipe) {
		t.Error("CI doesn't run the pure tests of all packages")
	}
}
