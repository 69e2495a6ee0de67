// Command releasecheck runs the steps of a release's check, each by make, and ends with a table.
//
//	go run ./image/internal/releasecheck .ci/release-steps
//
// It remembers on which sources each step has passed, so a check that was interrupted goes on where
// it stopped. After a fix, the steps that have never passed come first, and then those that passed
// before the fix. A step that fails doesn't end the check.
package main

import (
	"context"
	"crypto/sha256"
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
	id, err := sources()
	if err != nil {
		return err
	}
	c := check{dir: filepath.Join(".cache", "release-check"), sources: id, out: os.Stdout, do: runMake}
	return c.run(ctx, steps(string(text)))
}

// steps are the lines that are neither empty nor comments: the arguments of make.
func steps(text string) (all []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			all = append(all, line)
		}
	}
	return all
}

// sources names the commit with what was changed or added since.
func sources() (string, error) {
	const script = "git rev-parse HEAD^{tree} && git diff HEAD --binary && git ls-files -zo --exclude-standard | xargs -0r sha256sum"
	out, err := exec.Command("sh", "-c", script).Output()
	if err != nil {
		return "", fmt.Errorf("it needs a git checkout: %w", err)
	}
	return fmt.Sprintf("%.6x", sha256.Sum256(out)), nil
}

func runMake(ctx context.Context, step string, log io.Writer) error {
	cmd := exec.CommandContext(ctx, "make", append([]string{"--no-print-directory", "--keep-going"}, strings.Fields(step)...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) } // gotest then cleans up
	return cmd.Run()
}

// check keeps a log for each step in dir, and beside it the sources and the time of its last pass.
type check struct {
	dir     string
	sources string
	out     io.Writer
	do      func(ctx context.Context, step string, log io.Writer) error
}

// result is a row of the table.
type result struct {
	step, base string // base is the path of its files, without their suffixes
	passedOn   string // the sources; empty if it never has, or has failed since
	took       time.Duration
	failed     bool
}

var unfitForNames = regexp.MustCompile(`[^\w=.-]+`)

func (c check) run(ctx context.Context, steps []string) error {
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	var all, never, earlier []*result
	for _, step := range steps {
		r := &result{step: step, base: filepath.Join(c.dir, unfitForNames.ReplaceAllString(step, "_"))}
		kept, _ := os.ReadFile(r.base + ".passed") // none for a step that is still to do
		_, _ = fmt.Sscan(string(kept), &r.passedOn, &r.took)
		switch all = append(all, r); {
		case r.passedOn == "":
			never = append(never, r)
		case r.passedOn != c.sources:
			earlier = append(earlier, r)
		}
	}
	open := append(never, earlier...)
	for i, r := range open {
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(c.out, "step %d of %d: make %s; its output is in %s.log\n", i+1, len(open), r.step, r.base)
		if err := c.step(ctx, r); err != nil {
			return err
		}
	}
	c.table(all)
	if open = slices.DeleteFunc(open, func(r *result) bool { return r.passedOn == c.sources }); len(open) > 0 {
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
	begun := time.Now()
	if err = c.do(ctx, r.step, log); err != nil && ctx.Err() != nil {
		return nil
	}
	if r.took, r.failed = time.Since(begun).Round(time.Second), err != nil; r.failed {
		r.passedOn = ""
		return os.RemoveAll(r.base + ".passed")
	}
	r.passedOn = c.sources
	return os.WriteFile(r.base+".passed", fmt.Appendf(nil, "%s %d\n", r.passedOn, r.took), 0o644)
}

func (c check) table(all []*result) {
	rows := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	defer rows.Flush()
	fmt.Fprintln(rows, "\nstep\tresult\ttook\t")
	for _, r := range all {
		word, note := "passed", ""
		switch {
		case r.failed:
			word, note = "FAILED", r.base+".log"
		case r.passedOn == "":
			word = "to do"
		case r.passedOn != c.sources:
			word, note = "to do", "passed on other sources"
		case r.took > limit:
			note = "over an hour: split it"
		}
		fmt.Fprintf(rows, "make %s\t%s\t%v\t%s\n", r.step, word, r.took, note)
	}
}
