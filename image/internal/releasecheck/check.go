package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"text/tabwriter"
	"time"
)

// check keeps a log for each step in dir, and beside it the step's last pass.
type check struct {
	root, dir       string
	tools           string
	release, commit string
	cpus            []int
	out             io.Writer
	now             func() time.Time
	do              func(ctx context.Context, step string, cpus []int, log io.Writer) (inputs []string, _ error)
}

// pass is what is kept of a step that has passed.
type pass struct {
	Key    string // empty if it never has, or has failed since
	Inputs []string
	Took   time.Duration
}

// result is a row of the table.
type result struct {
	step
	pass
	base   string // the path of its files, without their suffixes
	cpus   []int  // while it runs
	failed bool
}

var unfitForNames = regexp.MustCompile(`[^\w=.-]+`)

func (c check) newResult(s step) *result {
	return &result{step: s, base: filepath.Join(c.dir, unfitForNames.ReplaceAllString(s.args, "_"))}
}

func (c check) key(r *result, s sources) string {
	return s.key(fmt.Sprint(c.tools, r.recipe, r.tests), r.Inputs)
}

// run is the release check. It also prints when each nightly step last passed.
func (c check) run(ctx context.Context, steps []step) error {
	now, err := readSources(c.root)
	if err != nil {
		return err
	}
	var all []*result
	for _, s := range steps {
		if !s.nightly() {
			r := c.newResult(s)
			kept, _ := os.ReadFile(r.base + ".passed") // none for a step that is still to do
			_ = json.Unmarshal(kept, &r.pass)
			all = append(all, r)
		}
	}
	passed := func(r *result) bool { return r.Key == c.key(r, now) }
	begun := c.now()
	due := slices.DeleteFunc(slices.Clone(all), passed)
	if len(due) < len(all) {
		fmt.Fprintf(c.out, "%d of %d steps have passed on these sources already\n", len(all)-len(due), len(all))
	}
	if err := c.runAll(ctx, due, keep); err != nil {
		return err
	}
	now, err = readSources(c.root) // they may have been edited meanwhile
	if err != nil {
		return err
	}
	if err := c.printNightly(steps); err != nil {
		return err
	}
	c.table(all, passed, begun)
	if open := slices.DeleteFunc(slices.Clone(all), passed); len(open) > 0 {
		return fmt.Errorf("%d of %d steps haven't passed on these sources; make release-check goes on with them", len(open), len(all))
	}
	return nil
}

// keep stores how a step of the release check has ended.
func keep(r *result) error {
	if r.failed {
		return os.RemoveAll(r.base + ".passed")
	}
	kept, _ := json.Marshal(r.pass) // texts and a number
	return os.WriteFile(r.base+".passed", kept, 0o644)
}

// runAll runs steps side by side, and calls record for each that ends without being interrupted.
func (c check) runAll(ctx context.Context, steps []*result, record func(*result) error) (failure error) {
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	fmt.Fprintf(c.out, "%d steps are planned to take %d minutes on %d cores; their output is in %s\n",
		len(steps), plan(steps, c.cpus), len(c.cpus), c.dir)
	type end struct {
		*result
		err error
	}
	q, ends := newQueue(steps, c.cpus), make(chan end)
	for running, started := 0, 0; ; running-- {
		for ctx.Err() == nil && failure == nil {
			r := q.next()
			if r == nil {
				break
			}
			running++
			started++
			fmt.Fprintf(c.out, "step %d of %d: make %s\n", started, len(steps), r.args)
			go func() { ends <- end{r, c.step(ctx, r)} }()
		}
		if running == 0 {
			return failure
		}
		e := <-ends
		q.ended(e.result)
		switch {
		case e.err == nil:
			if e.failed {
				fmt.Fprintf(c.out, "FAILED: make %s; see %s.log\n", e.args, e.base)
			}
			failure = errors.Join(failure, record(e.result))
		case !errors.Is(e.err, ctx.Err()):
			failure = errors.Join(failure, e.err)
		}
	}
}

// step runs one step, and notes in r how it ended. It returns ctx's error if it was interrupted.
func (c check) step(ctx context.Context, r *result) error {
	log, err := os.Create(r.base + ".log")
	if err != nil {
		return err
	}
	defer log.Close()
	before, err := readSources(c.root)
	if err != nil {
		return err
	}
	begun := c.now()
	read, err := c.do(ctx, r.args, r.cpus, log)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	r.pass = pass{Inputs: read, Took: c.now().Sub(begun).Round(time.Second)}
	r.failed = err != nil
	if r.failed {
		fmt.Fprintln(log, err)
		return nil
	}
	if len(read) == 0 {
		r.Inputs = before.code()
	}
	r.Key = c.key(r, before)
	return nil
}

func (c check) table(all []*result, passed func(*result) bool, begun time.Time) {
	rows := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(rows, "\nresult\ttier\tcores\tplanned\ttook\tstep")
	for _, r := range all {
		word, note := "passed", ""
		switch {
		case r.failed:
			word, note = "FAILED", "; see "+r.base+".log"
		case r.Key == "":
			word = "to do"
		case !passed(r):
			word, note = "to do", "; its inputs have changed"
		}
		fmt.Fprintf(rows, "%s\t%s\t%d\t%dm\t%v\tmake %s%s\n", word, r.tier, r.Cores, r.Minutes, r.Took, r.args, note)
	}
	_ = rows.Flush() // the exit status has the verdict, too
	fmt.Fprintf(c.out, "this run took %v, on commit %s\n", c.now().Sub(begun).Round(time.Second), c.commit)
}
