package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/google/renameio/v2"
)

// passesFile is committed, because make nightly and the release check run on different computers.
const passesFile = ".ci/nightly-passes"

const passesHeader = "# When each nightly step last passed: time, release, commit, step. make nightly writes this file.\n"

// passes has the time, release and commit of each nightly step's last pass, by the step's arguments.
// The time comes first and is in UTC, so an older entry is the smaller text.
type passes map[string]string

func (c check) readPasses() (passes, error) {
	text, err := os.ReadFile(filepath.Join(c.root, passesFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	p := passes{}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 3 && f[0] != "#" {
			args := strings.Join(f[3:], " ")
			p[args] = max(p[args], strings.Join(f[:3], " ")) // a merge may have left two
		}
	}
	return p, nil
}

// record stores a step's pass. A failure voids the earlier one, so the step runs first next time.
func (c check) record(r *result) error {
	p, err := c.readPasses()
	if err != nil {
		return err
	}
	p[r.args] = fmt.Sprint(c.now().UTC().Format("2006-01-02T15:04Z"), " ", c.release, " ", c.commit)
	if r.failed {
		delete(p, r.args)
	}
	text := passesHeader
	for _, args := range slices.Sorted(maps.Keys(p)) {
		text += p[args] + " " + args + "\n"
	}
	return renameio.WriteFile(filepath.Join(c.root, passesFile), []byte(text), 0o644)
}

// longestWaiting returns the nightly steps, from the one that has waited longest.
func (p passes) longestWaiting(steps []step) []step {
	steps = slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return !s.nightly() })
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(p[a.args], p[b.args]) })
	return steps
}

// runNightly runs as many steps as fit into the budget, whether their inputs have changed or not.
func (c check) runNightly(ctx context.Context, steps []step, budget time.Duration) error {
	p, err := c.readPasses()
	if err != nil {
		return err
	}
	var due []*result
	for _, s := range p.longestWaiting(steps) {
		more := append(due, c.newResult(s))
		if time.Duration(plan(more, c.cpus))*time.Minute <= budget {
			due = more
		}
	}
	if len(due) == 0 {
		return fmt.Errorf("each selected step is planned to take longer than T=%v", budget)
	}
	begun := c.now()
	if err := c.runAll(ctx, due, c.record); err != nil {
		return err
	}
	if err := c.printNightly(steps); err != nil {
		return err
	}
	passed := func(r *result) bool { return r.Key != "" }
	c.table(due, passed, begun)
	if open := slices.DeleteFunc(slices.Clone(due), passed); len(open) > 0 {
		return fmt.Errorf("%d of %d steps haven't passed", len(open), len(due))
	}
	return nil
}

func (c check) printNightly(steps []step) error {
	p, err := c.readPasses()
	steps = p.longestWaiting(steps)
	if err != nil || len(steps) == 0 {
		return err
	}
	rows, current := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0), 0
	fmt.Fprintln(rows, "\nlast passed\tnightly step")
	for _, s := range steps {
		if strings.Contains(p[s.args], " "+c.release+" ") {
			current++
		}
		fmt.Fprintf(rows, "%s\tmake %s\n", cmp.Or(p[s.args], "none"), s.args)
	}
	fmt.Fprintf(rows, "%d of %d nightly steps have passed on %s\n", current, len(steps), c.release)
	return rows.Flush()
}
