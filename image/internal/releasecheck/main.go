// Command releasecheck runs the steps of a release's check, each by make, and ends with a table.
//
//	go run ./image/internal/releasecheck [-nightly DURATION] [-only REGEXP] .ci/release-steps
//
// Steps run side by side, each on cores of its own (schedule.go). A step that has passed is repeated
// only if its inputs have changed: its commands, the tools' versions, and the files that its tests
// were built from or have used (image/inputs). A step that fails doesn't end the check.
//
// With -nightly it runs steps of the tier "nightly" instead, for about that long (nightly.go).
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/tier"
)

func main() {
	nightly := flag.String("nightly", "", "run the nightly steps that have waited longest, for about this `time`")
	only := flag.String("only", "", "run only the steps whose \"TIER ARGUMENTS\" match this `regexp`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, flag.Args(), *only, *nightly)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "release-check:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, only, nightly string) error {
	if len(args) != 1 {
		return fmt.Errorf("want the file with the steps, and got %q", args)
	}
	budget, err := time.ParseDuration(nightly)
	if nightly != "" && (err != nil || budget <= 0) {
		return fmt.Errorf("want a length of time, such as 90m or 8h, and got T=%s", nightly)
	}
	all, err := loadSteps(".", args[0])
	if err != nil {
		return err
	}
	steps, err := choose(all, only, nightly != "")
	if err != nil {
		return err
	}
	if len(steps) < len(all) {
		defer fmt.Printf("this was not the whole check: ONLY has selected %d of %d steps\n", len(steps), len(all))
	}
	cpus, err := child.Processors()
	if err != nil {
		return err
	}
	c := check{
		root: ".", dir: filepath.Join(".cache", "release-check"), tools: tools(), cpus: cpus,
		release: api.Release, commit: commit("."), out: os.Stdout, now: time.Now, do: runMake,
	}
	if nightly != "" {
		return c.runNightly(ctx, steps, budget)
	}
	return c.run(ctx, steps)
}

// choose returns the steps that match a pattern. If the command would run none of them, the error
// lists those that it can run.
func choose(all []step, pattern string, nightly bool) (chosen []step, _ error) {
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	var others strings.Builder
	for _, s := range all {
		if name := s.tier + " " + s.args; wanted.MatchString(name) {
			chosen = append(chosen, s)
		} else if s.nightly() == nightly {
			fmt.Fprintf(&others, "\n  %s", name)
		}
	}
	if !slices.ContainsFunc(chosen, func(s step) bool { return s.nightly() == nightly }) {
		return nil, fmt.Errorf("ONLY=%s matches none of these steps:%s", pattern, &others)
	}
	return chosen, nil
}

func loadSteps(root, file string) ([]step, error) {
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		return nil, err
	}
	tests, err := tier.Find(root)
	if err != nil {
		return nil, err
	}
	return readSteps(root, string(text), tests)
}

// commit names the sources in root. It has a suffix if they differ from the commit's.
func commit(root string) string {
	head, err := exec.Command("git", "-C", root, "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return "archive"
	}
	name := strings.TrimSpace(string(head))
	edits, err := exec.Command("git", "-C", root, "status", "--porcelain", "--", ":!"+passesFile).Output()
	if err != nil || len(edits) > 0 {
		name += "+edits"
	}
	return name
}

// runMake runs a step on some processors, and returns the inputs that its tests have recorded.
func runMake(ctx context.Context, step string, cpus []int, log io.Writer) ([]string, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	records, err := os.MkdirTemp("", "duet-inputs-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(records)
	var list []string
	for _, cpu := range cpus {
		list = append(list, strconv.Itoa(cpu))
	}
	args := []string{"--cpu-list", strings.Join(list, ","), "make", "--keep-going", "-o", "packages", "-o", "test-packages"}
	cmd := exec.CommandContext(ctx, "taskset", append(args, strings.Fields(step)...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) } // gotest then cleans up
	cmd.Env = append(makeEnv(), inputs.RecordIn+"="+records)
	if err := cmd.Run(); err != nil {
		return nil, err
	}
	return inputs.Recorded(ctx, root, records, "./image/gotest", "./image/internal/delays")
}
