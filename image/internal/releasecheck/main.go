// Command releasecheck runs the steps of a release's check, each by make, and ends with a table.
//
//	go run ./image/internal/releasecheck .ci/release-steps
//
// It remembers the steps that have passed on the present sources, and leaves them out the next
// time. So a check that was interrupted goes on where it stopped. A step that fails doesn't end it.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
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
	c := check{dir: filepath.Join(".cache", "release-check", id), out: os.Stdout, do: runMake}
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

// check keeps a log for each step in dir, and beside it the time of one that has passed.
type check struct {
	dir string
	out io.Writer
	do  func(ctx context.Context, step string, log io.Writer) error
}

var unfitForNames = regexp.MustCompile(`[^\w=.-]+`)

func (c check) run(ctx context.Context, steps []string) error {
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	var table bytes.Buffer
	rows, open := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0), 0
	fmt.Fprintln(rows, "step\tresult\ttook\t")
	for i, step := range steps {
		base := filepath.Join(c.dir, unfitForNames.ReplaceAllString(step, "_"))
		result, note := "passed", ""
		kept, err := os.ReadFile(base + ".passed")
		took, _ := time.ParseDuration(string(kept)) // none for a step that is still to do
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(c.out, "step %d of %d: make %s; its output is in %s.log\n", i+1, len(steps), step, base)
			if took, err = c.step(ctx, step, base); err != nil {
				result, note = "FAILED", base+".log"
			}
		}
		if err != nil {
			if open++; ctx.Err() != nil {
				result = "to do"
			}
		} else if took > limit {
			note = "over an hour: split it"
		}
		fmt.Fprintf(rows, "make %s\t%s\t%v\t%s\n", step, result, took, note)
	}
	rows.Flush()
	if fmt.Fprint(c.out, "\n", &table); open > 0 {
		return fmt.Errorf("%d of %d steps haven't passed; make release-check goes on with them", open, len(steps))
	}
	return nil
}

func (c check) step(ctx context.Context, step, base string) (took time.Duration, err error) {
	log, err := os.Create(base + ".log")
	if err != nil {
		return 0, err
	}
	defer log.Close()
	begun := time.Now()
	err = c.do(ctx, step, log)
	if took = time.Since(begun).Round(time.Second); err != nil {
		return took, err
	}
	return took, os.WriteFile(base+".passed", []byte(took.String()), 0o644)
}
