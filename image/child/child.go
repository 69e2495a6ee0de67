// Package child runs programs that start others, such as go, monogok and mmdebstrap, so that all of them are gone when the
// caller ends them: by Ctrl-C, by its context, or by its own death.
//
// The commands of image use it, and image/{compile,disk,guest} and the emulators of image/lab. It imports nothing of ours.
package child

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pipesWait is how long is waited for what a killed program printed, should a process that left its group still hold
// the other end.
const pipesWait = 10 * time.Second

// Command is like [exec.CommandContext] for a process group of its own: a terminal's Ctrl-C doesn't reach it, and the end
// of ctx kills all of it, by SIGKILL. What that leaves behind in directories is the caller's to remove. Start it with Run.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGKILL}
	cmd.WaitDelay = pipesWait
	cmd.Cancel = func() error {
		if err := unix.Kill(-cmd.Process.Pid, unix.SIGKILL); errors.Is(err, unix.ESRCH) {
			return os.ErrProcessDone
		} else if err != nil {
			return err
		}
		return nil
	}
	return cmd
}

// Run is cmd.Run on a thread that lives as long as the program: Linux sends Pdeathsig when the thread ends that
// started it (prctl(2), PR_SET_PDEATHSIG). If the context of cmd has ended, the error is that.
func Run(ctx context.Context, cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := cmd.Run()
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// UntilEnded is a context that ends when somebody ends this program: by Ctrl-C, kill, a closed terminal, or by closing the
// pipe that it prints to. Further signals change nothing: cleaning up goes on.
func UntilEnded() (ctx context.Context, stop context.CancelFunc) {
	ctx, stopSignals := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM, unix.SIGHUP)
	ctx, cancel := context.WithCancelCause(ctx)
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, unix.SIGPIPE)
	go func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-broken:
				if outputClosed() {
					cancel(errOutputClosed)
				}
			}
		}
	}()
	return ctx, func() {
		signal.Stop(broken)
		stopSignals()
		cancel(nil)
	}
}

var errOutputClosed = fmt.Errorf("nobody reads what this program prints: %w", context.Canceled)

// outputClosed says that standard output or standard error has lost its reader. SIGPIPE alone doesn't: it comes for a write to any
// socket whose other end is gone, such as that of an emulated host that was just killed.
func outputClosed() bool {
	out := []unix.PollFd{{Fd: int32(unix.Stdout)}, {Fd: int32(unix.Stderr)}}
	_, err := unix.Poll(out, 0)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Poll(out, 0)
	}
	return (out[0].Revents|out[1].Revents)&(unix.POLLERR|unix.POLLHUP) != 0
}

// Scheduled is for how long the threads of a process, all together, have run so far, and for how long they could have but had no processor.
func Scheduled(pid int) (ran, waited time.Duration, err error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil || len(threads) == 0 {
		return 0, 0, errors.Join(err, fmt.Errorf("process %d has no threads", pid))
	}
	for _, path := range threads {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has ended
		}
		var on, off time.Duration // in ns (Linux, scheduler/sched-stats)
		if _, err := fmt.Sscan(string(b), &on, &off); err != nil {
			return 0, 0, fmt.Errorf("%s: %w", path, err)
		}
		ran += on
		waited += off
	}
	return ran, waited, nil
}
