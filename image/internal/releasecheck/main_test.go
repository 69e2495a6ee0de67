package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/image/tier"
)

// newCheck has one core, and runs steps by a function.
func newCheck(t *testing.T, do func(ctx context.Context, step string) ([]string, error)) (check, *strings.Builder) {
	out := new(strings.Builder)
	return check{
		root: t.TempDir(), dir: t.TempDir(), release: "0.4.0", commit: "abc", cpus: []int{0}, out: out, now: time.Now,
		do: func(ctx context.Context, step string, _ []int, _ io.Writer) ([]string, error) {
			return do(ctx, step)
		},
	}, out
}

func named(in string, names ...string) (all []step) {
	for _, name := range names {
		all = append(all, step{tier: in, Cost: tier.Cost{Cores: 1, Minutes: 10}, args: name})
	}
	return all
}

func TestGoesOnWhereItStopped(t *testing.T) {
	all := []string{"one", "two ONLY=a|b", "three", "four"}
	ctx, interrupt := context.WithCancel(t.Context())
	var ran []string
	broken := true
	c, out := newCheck(t, func(ctx context.Context, step string) ([]string, error) {
		ran = append(ran, step)
		switch {
		case broken && step == all[1]:
			return nil, errors.New("exit status 2")
		case broken && step == "three":
			interrupt()
		}
		return nil, ctx.Err()
	})
	err := c.run(ctx, named("cpu", all...))
	table := regexp.MustCompile(`passed .* make one\nFAILED .* make two ONLY=a\|b; see .*two_ONLY=a_b.log\nto do .* make three\nto do .* make four\n`)
	if err == nil || !slices.Equal(ran, all[:3]) || !table.MatchString(out.String()) {
		t.Fatalf("the first run: %v, ran %q\n%s", err, ran, out)
	}
	ran, broken = nil, false
	if err := c.run(t.Context(), named("cpu", all...)); err != nil || !slices.Equal(ran, all[1:]) {
		t.Errorf("the second run: %v, ran %q", err, ran)
	}
	// After a change all steps run again, beginning with one that has never passed.
	ran, c.tools = nil, "another QEMU"
	if err := c.run(t.Context(), named("cpu", append(all, "five")...)); err != nil || !slices.Equal(ran, append([]string{"five"}, all...)) {
		t.Errorf("with other tools: %v, ran %q", err, ran)
	}
}

// TestStepsShareTheCores has steps take random times, which aren't those that they declare.
func TestStepsShareTheCores(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			var steps []step
			var work time.Duration
			cores, takes := map[string]int{}, map[string]time.Duration{}
			for i := range 30 {
				s := step{tier: "cpu", Cost: tier.Cost{Cores: 1 + random.IntN(2), Minutes: 1 + random.IntN(20)}, args: fmt.Sprint(i)}
				cores[s.args], takes[s.args] = s.Cores, time.Duration(s.Minutes*(40+random.IntN(40)))*time.Second
				steps, work = append(steps, s), work+time.Duration(s.Cores)*takes[s.args]
			}
			var busy sync.Map
			c, _ := newCheck(t, nil)
			c.cpus = []int{4, 6}
			c.do = func(_ context.Context, step string, cpus []int, _ io.Writer) ([]string, error) {
				for _, cpu := range cpus {
					if other, taken := busy.LoadOrStore(cpu, step); taken || len(cpus) != cores[step] {
						t.Errorf("step %s got %v, where step %v runs", step, cpus, other)
					}
					defer busy.Delete(cpu)
				}
				time.Sleep(takes[step])
				return nil, nil
			}
			begun := time.Now()
			err := c.run(t.Context(), steps)
			if took := time.Since(begun); err != nil || took < work/2 || took > work/2*103/100 {
				t.Errorf("seed %d: %v of work took %v on two cores: %v", seed, work, took, err)
			}
		})
	}
}

func TestNightlyRunsWhatHasWaitedLongest(t *testing.T) {
	var ran []string
	c, out := newCheck(t, func(_ context.Context, step string) ([]string, error) {
		ran = append(ran, step)
		if step == "broken" {
			return nil, errors.New("exit status 2")
		}
		return nil, nil
	})
	if err := os.Mkdir(filepath.Join(c.root, ".ci"), 0o755); err != nil {
		t.Fatal(err)
	}
	steps := append(named("cpu", "release"), named(tier.Nightly, "a", "b X=1", "broken", "c")...)
	for day, want := range []string{"a,b X=1 true", "broken,c false", "broken,a false", "broken,b X=1 false"} {
		ran, c.now = nil, func() time.Time { return time.Date(2027, 1, 1+day, 3, 0, 0, 0, time.UTC) }
		err := c.runNightly(t.Context(), steps, 25*time.Minute)
		if got := fmt.Sprint(strings.Join(ran, ","), " ", err == nil); got != want {
			t.Errorf("night %d: %s; want %s", day, got, want)
		}
		c.release = "0.5.0"
	}
	if err := c.runNightly(t.Context(), steps, time.Minute); err == nil {
		t.Error("a night without a step has passed")
	}
	ran = nil
	out.Reset()
	err := c.run(t.Context(), steps)
	dates := regexp.MustCompile(`none +make broken\n2027-01-02T03:00Z 0.5.0 abc +make c\n.* make a\n.* make b X=1\n3 of 4 `)
	if err != nil || !slices.Equal(ran, []string{"release"}) || !dates.MatchString(out.String()) {
		t.Errorf("the release check: %v, ran %q\n%s", err, ran, out)
	}
}

func TestNightlyFailureVoidsAPass(t *testing.T) {
	var outcome error
	c, out := newCheck(t, func(context.Context, string) ([]string, error) { return nil, outcome })
	steps := named(tier.Nightly, "a")
	err := errors.Join(os.Mkdir(filepath.Join(c.root, ".ci"), 0o755), c.runNightly(t.Context(), steps, time.Hour))
	if err != nil || !strings.Contains(out.String(), "1 of 1 nightly steps have passed") {
		t.Fatalf("%v\n%s", err, out)
	}
	outcome = errors.New("exit status 2")
	err = c.runNightly(t.Context(), steps, time.Hour)
	if err == nil || !strings.Contains(out.String(), "0 of 1 nightly steps have passed") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestWrongArgumentsRunNothing(t *testing.T) {
	for _, budget := range []string{"0", "-1h", "5", "banana"} {
		if err := run(t.Context(), []string{"none"}, "", budget); !strings.Contains(fmt.Sprint(err), "T="+budget) {
			t.Errorf("T=%s: %v", budget, err)
		}
	}
	all := append(named("cpu", "torture"), named(tier.Nightly, "storm")...)
	if _, err := choose(all, "storm", false); !strings.HasSuffix(fmt.Sprint(err), "steps:\n  cpu torture") {
		t.Errorf("a nightly step in the release check: %v", err)
	}
	if chosen, err := choose(all, "storm$", true); err != nil || len(chosen) != 1 {
		t.Errorf("%v, %v", chosen, err)
	}
}

func TestEditedSourcesAreNoCommit(t *testing.T) {
	tier.In(t, "check") // make test needs no git
	root := t.TempDir()
	for _, change := range []struct {
		command string
		edited  bool
	}{
		{"git init && git -c user.name=a -c user.email=a@example.org commit --allow-empty -m first", false},
		{"mkdir .ci && touch " + passesFile, false},
		{"touch new.go", true},
	} {
		cmd := exec.Command("sh", "-c", change.command)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if name := commit(root); name == "archive" || strings.HasSuffix(name, "+edits") != change.edited {
			t.Errorf("after %s: %s", change.command, name)
		}
	}
}

func TestRepeatsOnlyWhatChanged(t *testing.T) {
	var ran []string
	c, _ := newCheck(t, func(_ context.Context, step string) ([]string, error) {
		ran = append(ran, step)
		return map[string][]string{"sim": {"sim", "sim/a.go"}, "manual": {"sim/README.md"}}[step], nil
	})
	steps := named("cpu", "sim", "manual", "demo")
	for i, change := range []struct{ file, simRecipe, want string }{
		{"sim/a.go", "", "sim manual demo"},
		{"sim/README.md", "", "manual"},
		{"README.md", "", ""},
		{"sim/a.go", "", "sim demo"},
		{"sim/new.go", "", "sim demo"},
		{"new/package/b.go", "", "demo"},
		{passesFile, "", ""},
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
