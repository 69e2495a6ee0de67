// Command gotest runs go test and prints what a person wants to know: go's closing line of each package, all that a
// failed test said, and at the end the tests that were skipped and those that failed, a line each.
//
//	go run ./image/gotest [ARGUMENTS OF go test]
//
// The Makefile uses it. The exit code is go test's, or 1 for a skip that skips.txt doesn't permit.
// With -v it shows all that tests say. All that the tests leave behind goes when they end, also by
// Ctrl-C: processes, mounts and temporary files (room.go). report.go is pure: events in, text out.
// It imports image/cache and image/guest, for where they build.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"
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
	stop := make(chan os.Signal, 2)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	r, err := newRoom()
	if err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, r.leave()) }()
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Env = r.env(os.Environ())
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
	io.WriteString(os.Stdout, said.skips()+said.failures())
	if <-stopped {
		fmt.Fprint(os.Stderr, "gotest: interrupted\n", underWay)
		return interrupted, nil
	}
	if err != nil || lines.Err() != nil || len(said.failed) > 0 {
		return max(1, cmd.ProcessState.ExitCode()), nil
	}
	return 0, nil
}
