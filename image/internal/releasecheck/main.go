// Command releasecheck runs the steps of a release's check, each by make, and ends with a table.
//
//	go run ./image/internal/releasecheck .ci/release-steps
//
// A step that has passed is repeated only if its inputs have changed: its commands, the tools'
// versions, and the files that its tests were built from or have used (image/inputs). Steps that
// have never passed come first. A step that fails doesn't end the check.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/tier"
)

// limit is how long a step should take at most, on two idle cores.
const limit = time.Hour

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "release-check:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("want the file with the steps, and got %q", args)
	}
	text, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	declared, err := tier.Find(".")
	if err != nil {
		return err
	}
	steps, err := readSteps(".", string(text), declared)
	if err != nil {
		return err
	}
	c := check{root: ".", dir: filepath.Join(".cache", "release-check"), tools: tools(), out: os.Stdout, do: runMake}
	return c.run(ctx, steps)
}

// runMake runs a step, and returns the inputs that its tests have recorded.
func runMake(ctx context.Context, step string, log io.Writer) ([]string, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	records, err := os.MkdirTemp("", "duet-inputs-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(records)
	cmd := exec.CommandContext(ctx, "make", append([]string{"--no-print-directory", "--keep-going"}, strings.Fields(step)...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) } // gotest then cleans up
	cmd.Env = append(os.Environ(), inputs.RecordIn+"="+records)
	if err := cmd.Run(); err != nil {
		return nil, err
	}
	return inputs.Recorded(ctx, root, records, "./image/gotest", "./image/internal/delays")
}

// check keeps a log for each step in dir, and beside it the step's last pass.
type check struct {
	root, dir string
	tools     string
	out       io.Writer
	do        func(ctx context.Context, step string, log io.Writer) (inputs []string, _ error)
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
	failed bool
}

func (c check) key(r *result, s sources) string {
	return s.key(fmt.Sprint(c.tools, r.recipe, r.tests), r.Inputs)
}

var unfitForNames = regexp.MustCompile(`[^\w=.-]+`)

func (c check) run(ctx context.Context, steps []step) error {
	now, err := readSources(c.root)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	var all, never, earlier []*result
	for _, step := range steps {
		r := &result{step: step, base: filepath.Join(c.dir, unfitForNames.ReplaceAllString(step.args, "_"))}
		kept, _ := os.ReadFile(r.base + ".passed") // none for a step that is still to do
		_ = json.Unmarshal(kept, &r.pass)
		switch all = append(all, r); {
		case r.Key == "":
			never = append(never, r)
		case r.Key != c.key(r, now):
			earlier = append(earlier, r)
		}
	}
	open := append(never, earlier...)
	for i, r := range open {
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(c.out, "step %d of %d: make %s; its output is in %s.log\n", i+1, len(open), r.args, r.base)
		if err := c.step(ctx, r); err != nil {
			return err
		}
	}
	if now, err = readSources(c.root); err != nil { // they may have been edited meanwhile
		return err
	}
	c.table(all, now)
	if open = slices.DeleteFunc(slices.Clone(all), func(r *result) bool { return r.Key == c.key(r, now) }); len(open) > 0 {
		return fmt.Errorf("%d of %d steps haven't passed on these sources; make release-check goes on with them", len(open), len(all))
	}
	return nil
}

// step runs one step and records how it ended, unless it was interrupted.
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
	begun := time.Now()
	read, err := c.do(ctx, r.args, log)
	if err != nil && ctx.Err() != nil {
		return nil
	}
	if r.Took, r.failed = time.Since(begun).Round(time.Second), err != nil; r.failed {
		fmt.Fprintln(log, err)
		r.Key = ""
		return os.RemoveAll(r.base + ".passed")
	}
	if r.Inputs = read; len(read) == 0 {
		r.Inputs = before.code()
	}
	r.Key = c.key(r, before)
	kept, _ := json.Marshal(r.pass) // texts and a number
	return os.WriteFile(r.base+".passed", kept, 0o644)
}

func (c check) table(all []*result, now sources) {
	rows := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	defer rows.Flush()
	fmt.Fprintln(rows, "\nstep\tresult\ttook\t")
	for _, r := range all {
		word, note := "passed", ""
		switch {
		case r.failed:
			word, note = "FAILED", r.base+".log"
		case r.Key == "":
			word = "to do"
		case r.Key != c.key(r, now):
			word, note = "to do", "its inputs have changed"
		case r.Took > limit:
			note = "over an hour: split it"
		}
		fmt.Fprintf(rows, "make %s\t%s\t%v\t%s\n", r.args, word, r.Took, note)
	}
}
