// Command gotest runs go test and prints what a person wants to know: go's closing line of each
// package that wasn't cached, all that a failed test said, and a summary.
//
//	go run ./image/gotest [-name NAME] [-tier TIER,...] [-only RE] [-except RE] [ARGUMENTS OF go test]
//	go run ./image/gotest -summary COMMAND...
//
// The Makefile uses it. The first flags select tests (tier.Selection, select.go), and -summary gives
// all runs of a command one summary. Go's test cache is used unless CI is set in the environment.
// The servers that make packages has unpacked are on the tests' PATH.
//
// The exit code is go test's, or 1 for a skip that skips.txt doesn't permit. With -v it shows all
// that tests say. All that the tests leave behind goes when they end, also by Ctrl-C: processes,
// mounts and temporary files (room.go). report.go is pure: events in, text out.
package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/duet-ft/duet/image/inputs"
	"github.com/duet-ft/duet/image/needs"
	"github.com/duet-ft/duet/image/tier"
)

const (
	// maxLine is the longest line that go test may print, in bytes.
	maxLine = 16 << 20
	// grace is how long go test has to end by itself when a person has pressed Ctrl-C.
	grace = 10 * time.Second
	// interrupted is the exit code then, as shells have it.
	interrupted = 130
)

func main() {
	code, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "gotest:", err)
		code = max(1, code)
	}
	os.Exit(code)
}

func run(args []string) (code int, err error) {
	if len(args) > 1 && args[0] == "-summary" {
		return summarize(args[1:])
	}
	return goTest(tier.Cut(args))
}

func goTest(s tier.Selection, args []string) (code int, err error) {
	begun := time.Now()
	args, selected, err := selectTests(s, args)
	if err != nil {
		return 1, err
	}
	stop := make(chan os.Signal, 2)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	r, err := newRoom()
	if err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, r.leave()) }()
	cmd := exec.Command("go", slices.Concat([]string{"test", "-json"}, inputs.RecordFlags(), args)...)
	cmd.Env = append(r.env(os.Environ()),
		"PATH="+needs.Path(), tier.Variable+"="+selected, tallyFile+"=", inputs.RecordIn+"=")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches this process alone, which then ends all of them
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 1, err
	}
	if err := cmd.Start(); err != nil {
		return 1, err
	}
	ended, stopped := make(chan struct{}), make(chan bool, 1)
	go func() {
		select {
		case <-stop:
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) // it may have ended
			select {
			case <-ended:
			case <-stop: // pressed again
			case <-time.After(grace):
			}
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			r.kill() // what holds the output open
			stopped <- true
		case <-ended:
			stopped <- false
		}
	}()
	said := newReport(permittedSkips)
	said.verbose = slices.Contains(args, "-v")
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		io.WriteString(os.Stdout, said.line(lines.Bytes()))
	}
	if err := lines.Err(); err != nil {
		fmt.Fprintln(os.Stderr, "gotest: the output of go test:", err)
		io.Copy(io.Discard, out)
	}
	underWay := said.underWay() // nothing, unless somebody ended them
	err = cmd.Wait()
	close(ended)
	said.Tiers = cmp.Or(s.Name, s.Tiers, "any")
	if slices.Contains(args, "-race") {
		said.Tiers += " -race"
	}
	said.Wall, said.CPU = time.Since(begun), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
	if err := said.hand(); err != nil {
		return 1, err
	}
	if <-stopped {
		fmt.Fprint(os.Stderr, "gotest: interrupted\n", underWay)
		return interrupted, nil
	}
	if err != nil || lines.Err() != nil || len(said.Failed) > 0 {
		return max(1, cmd.ProcessState.ExitCode()), nil
	}
	if s != (tier.Selection{}) && said.Passed == 0 {
		return 1, errors.New("no test has run")
	}
	return 0, nil
}
