// Package procs keeps Go's scheduler from waking threads that a process doesn't need.
//
// With several Ps, a goroutine that becomes runnable wakes another thread, which costs more than
// relaying a small request. With one P, goroutines take turns on one thread. But a stream can need
// more than one core, and a blocking system call holds the only P until the monitor thread takes
// it away, a few milliseconds later. So a process has one P except at those times.
package procs

import (
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// judgeEvery is how long a stream may have to do with one P.
	judgeEvery = 250 * time.Millisecond
	// busyShare is the part of a core above which requests begin to queue for one P. The same work
	// costs more on several, so the number doesn't swing.
	busyShare = 0.6
)

// governor decides the number of Ps.
type governor struct {
	most    int
	now     int
	blocked bool // in this period
}

// next ends a period in which the process has used so much processor time.
func (g *governor) next(used, period time.Duration) int {
	wide := g.blocked || used.Seconds() > busyShare*period.Seconds()
	if g.blocked = false; wide {
		return g.most
	}
	return 1
}

func (g *governor) set(n int) {
	if n != g.now {
		g.now = n
		runtime.GOMAXPROCS(n)
	}
}

var process struct {
	sync.Mutex
	governor *governor // nil without Adapt
}

// Adapt gives the process one P, and most while it is busy or blocks, until stop is called.
func Adapt(most int) (stop func()) {
	process.Lock()
	defer process.Unlock()
	g, began, before := &governor{most: most}, time.Now(), processorTime()
	process.governor = g
	g.set(1)
	var timer *time.Timer
	timer = time.AfterFunc(judgeEvery, func() {
		process.Lock()
		defer process.Unlock()
		if process.governor == g {
			now, used := time.Now(), processorTime()
			g.set(g.next(used-before, now.Sub(began)))
			began, before = now, used
			timer.Reset(judgeEvery)
		}
	})
	return func() {
		process.Lock()
		defer process.Unlock()
		process.governor = nil
		g.set(most)
	}
}

// WillBlock comes before a system call that waits for a device. Without Adapt it does nothing.
func WillBlock() {
	process.Lock()
	defer process.Unlock()
	if g := process.governor; g != nil {
		g.blocked = true
		g.set(g.most)
	}
}

func processorTime() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // its arguments are right
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
