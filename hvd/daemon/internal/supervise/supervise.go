// Package supervise keeps a child process running.
//
// # Place
//
// Package fleet supervises each VM's process with it, and package mirrorctl the mirror's.
//
//	          start                 ended              pause is over
//	(Run) ------------> running ----------------> waiting -----------+
//	                     ^  |                        |               |
//	                     |  | ctx: SIGTERM, after    | ctx           |
//	                     |  | Grace SIGKILL          v               |
//	                     |  +--------------------> (Run returns)     |
//	                     +-------------------------------------------+
//
// The child has its own session, so signals to the daemon's terminal or group don't reach it. The
// kernel kills it when the daemon dies, since two processes of one VM must never run at once.
package supervise

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// Spec is the process to run.
type Spec struct {
	Path string
	Args []string // without the program's name
	Env  []string // nil inherits the daemon's
	// Grace is how long the process has to end after SIGTERM. Default: 5 s.
	Grace time.Duration
	// MaxPause caps the pause before a restart. 0 means no cap beyond Backoff's.
	MaxPause time.Duration
	// Prepare, if set, runs before each start. An error counts as an immediate exit.
	Prepare func() error
	// Line is called with each line of the process's standard output and standard error.
	Line func(line string)
	// Changed is called when the process starts and when it exits, never concurrently.
	Changed func(Change)
}

// Change describes a start or an exit of the process.
type Change struct {
	Running bool
	PID     int           // while running
	Reason  string        // why it ended, one line
	Done    bool          // it ended by itself, with exit status 0
	Last    string        // the last line that it wrote, or empty
	Again   time.Duration // the pause before the next start
	Final   bool          // Run's context has ended, so there is no restart
}

// Run keeps the process running until ctx ends, and returns when it is gone.
func Run(ctx context.Context, s Spec) {
	if s.Grace == 0 {
		s.Grace = 5 * time.Second
	}
	var backoff Backoff
	for ctx.Err() == nil {
		start := time.Now()
		reason, last, done := once(ctx, s)
		next := backoff.Next
		if done {
			next = backoff.Done
		}
		again := next(time.Since(start))
		if s.MaxPause > 0 {
			again = min(again, s.MaxPause)
		}
		final := ctx.Err() != nil
		s.Changed(Change{Reason: reason, Last: last, Done: done, Again: again, Final: final})
		if final {
			return
		}
		Sleep(ctx, again)
	}
}

// Sleep waits for d, and returns false as soon as ctx ends.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// once runs the process to its end. Its results are Change's Reason, Last and Done.
func once(ctx context.Context, s Spec) (reason, last string, done bool) {
	// Pdeathsig is sent when the forking thread exits, so that thread must stay alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if s.Prepare != nil {
		if err := s.Prepare(); err != nil {
			return oneLine(err), "", false
		}
	}
	out := &lines{pass: s.Line}
	cmd := exec.CommandContext(ctx, s.Path, s.Args...)
	cmd.Env = s.Env
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	// After this, exec kills the process, and doesn't wait for a grandchild that holds the pipe.
	cmd.WaitDelay = s.Grace
	if err := cmd.Start(); err != nil {
		return oneLine(err), "", false
	}
	s.Changed(Change{Running: true, PID: cmd.Process.Pid})
	err := cmd.Wait()
	// Kill any children that it left behind. No other process shares its group.
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	last = out.end()
	var exit *exec.ExitError
	switch {
	case cmd.ProcessState == nil:
		return oneLine(err), last, false
	case err == nil || errors.As(err, &exit) || errors.Is(err, exec.ErrWaitDelay) || ctx.Err() != nil:
		return cmd.ProcessState.String(), last, err == nil && ctx.Err() == nil
	}
	return fmt.Sprintf("%s (%s)", cmd.ProcessState, oneLine(err)), last, false
}

func oneLine(err error) string {
	return strings.ReplaceAll(err.Error(), "\n", " ")
}
