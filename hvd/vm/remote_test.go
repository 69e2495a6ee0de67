package vm

import (
	"os"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// remote stands for another computer in a benchmark: its answers take time, and no work of this computer's.
//
// They come by a timer of the kernel's, which wakes a thread as a socket would. Go's own timers don't do: an idle program waits for them
// in whole milliseconds (runtime/netpoll_epoll.go), which is ten round trips of a link.
type remote struct {
	answers chan remoteAnswer
	asked   atomic.Uint64
}

type remoteAnswer struct {
	at time.Time
	do func()
}

// newRemote returns a remote that answers until the benchmark has ended.
func newRemote(b *testing.B) *remote {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		b.Fatal(err)
	}
	r := &remote{answers: make(chan remoteAnswer, maxHeld)}
	b.Cleanup(func() { close(r.answers) })
	go func() {
		timer, expired := os.NewFile(uintptr(fd), "timerfd"), make([]byte, 8)
		defer timer.Close()
		for a := range r.answers {
			if left := time.Until(a.at); left > 0 {
				// Neither can fail: the descriptor is a timer's, and the time is positive.
				_ = unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}, nil)
				_, _ = timer.Read(expired)
			}
			a.do()
		}
	}()
	return r
}

// answer has do called at a time, and behind all answers that were asked for before.
func (r *remote) answer(at time.Time, do func()) {
	r.asked.Add(1)
	r.answers <- remoteAnswer{at, do}
}

// needPreciseTimers fails where the kernel's timers expire at its ticks only, as they do in the first seconds after a boot, too.
func needPreciseTimers(b *testing.B) {
	var step unix.Timespec
	if err := unix.ClockGetres(unix.CLOCK_MONOTONIC, &step); err != nil || step.Nano() > int64(time.Microsecond) {
		b.Fatalf("the kernel's timers go in steps of %v (%v): boot it with highres=on", time.Duration(step.Nano()), err)
	}
}
