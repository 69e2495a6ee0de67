package machine

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSignals makes, runs and copies machines while their thread gets the signal by which Go's scheduler preempts. KVM gives up making a
// virtual machine when any signal is pending.
func TestSignals(t *testing.T) {
	for round := range 40 {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			signalThread(t)
			from, to := newTiny(t, outLoop), newTiny(t, outLoop)
			_, err := toOut(from)
			must(t, err, transfers["snapshot"](from, to))
			_, err = toOut(to)
			must(t, err)
		})
	}
}

// signalThread has the caller's thread get SIGURG some thousand times a second, until the test ends.
func signalThread(t *testing.T) {
	runtime.LockOSThread()
	thread := unix.Gettid()
	var sender sync.WaitGroup
	t.Cleanup(runtime.UnlockOSThread)
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		for t.Context().Err() == nil {
			if err := unix.Tgkill(unix.Getpid(), thread, unix.SIGURG); err != nil {
				t.Error(err)
			}
			_ = unix.Nanosleep(&unix.Timespec{Nsec: 200_000}, nil) // a shorter pause does no harm
		}
	})
}
