package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
)

// tallyFile names, in the environment, the file that collects the runs below gotest -summary.
const tallyFile = "DUET_TEST_TALLY"

// tally is the outcome of one run of go test.
type tally struct {
	Tiers            string
	Passed, Skipped  int
	Failed           []string // a line each
	Packages, Cached int
	Wall, CPU        time.Duration
}

// hand gives the tally to gotest -summary, or else prints it.
func (t tally) hand() error {
	path := os.Getenv(tallyFile)
	if path == "" {
		fmt.Print(summary([]tally{t}))
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(t), f.Close())
}

// summary has the failures near its end, which is often all that is kept of a long run.
func summary(runs []tally) string {
	var text strings.Builder
	var sum tally
	rows := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(rows, "\ntier\tpassed\tfailed\tskipped\tpackages cached\ttime\tCPU time")
	for _, t := range runs {
		fmt.Fprintf(rows, "%s\t%d\t%d\t%d\t%d of %d\t%.0f s\t%.0f s\n", t.Tiers,
			t.Passed, len(t.Failed), t.Skipped, t.Cached, t.Packages, t.Wall.Seconds(), t.CPU.Seconds())
		sum.Passed += t.Passed
		sum.Skipped += t.Skipped
		sum.Failed = append(sum.Failed, t.Failed...)
	}
	_ = rows.Flush() // to memory
	return fmt.Sprintf("%s%s%d passed, %d failed, %d skipped\n",
		&text, sum.failures(), sum.Passed, len(sum.Failed), sum.Skipped)
}

func (t tally) failures() string {
	if len(t.Failed) == 0 {
		return ""
	}
	return fmt.Sprintf("failed (%d):\n  %s\n", len(t.Failed), strings.Join(t.Failed, "\n  "))
}

// summarize runs a command that runs gotest several times, and prints one summary.
func summarize(command []string) (code int, _ error) {
	f, err := os.CreateTemp("", "duet-tally-")
	if err != nil {
		return 1, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	// The command is in this process group: it gets these, too, and cleans up first.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGHUP)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), tallyFile+"="+f.Name()), os.Stdout, os.Stderr
	failure := cmd.Run()
	var runs []tally
	for dec := json.NewDecoder(f); dec.More(); {
		var t tally
		if err := dec.Decode(&t); err != nil {
			return 1, err
		}
		runs = append(runs, t)
	}
	if len(runs) > 0 {
		fmt.Print(summary(runs))
	}
	if failure != nil {
		return 1, fmt.Errorf("%s: %w", command[0], failure)
	}
	return 0, nil
}
