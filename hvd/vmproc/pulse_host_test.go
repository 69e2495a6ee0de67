package vmproc

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// collectorWork is how long the collector is kept busy.
	collectorWork = 20 * time.Second
	// deepStack is how many calls lie below the pulse's, so that the collector takes long to look at its stack.
	deepStack = 5000
	// maxShare bounds the pulse's share of the processor. It is a share of the whole run, since an
	// emulated host charges the time for which it is descheduled to whichever thread was running.
	maxShare = 0.25
)

// TestPulseBesideTheCollector keeps Go's garbage collector busy on a host with one processor, where the thread that
// looks at the pulse's stack can't run beside the pulse: the pulse may not stand in its way.
func TestPulseBesideTheCollector(t *testing.T) {
	if n := runtime.NumCPU(); n != 1 {
		t.Skipf("needs a host with one processor; this one has %d (image/internal/cputest makes one)", n)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(minProcs))
	ctx, cancel := context.WithTimeout(t.Context(), collectorWork)
	defer cancel()
	begun := time.Now()
	var beats, collections int
	p := &pulse{say: func(string) {}, begun: begun, send: func([]byte) error { beats++; return nil }}
	var collector sync.WaitGroup
	collector.Go(func() {
		for ; ctx.Err() == nil; collections++ {
			runtime.GC()
			p.turn(time.Now())
		}
	})
	used := func(who int) float64 {
		var u unix.Rusage
		if err := unix.Getrusage(who, &u); err != nil {
			t.Fatal(err)
		}
		return float64(u.Utime.Nano() + u.Stime.Nano())
	}
	runtime.LockOSThread()
	thread, process := used(unix.RUSAGE_THREAD), used(unix.RUSAGE_SELF)
	p.turn(begun)
	if err := p.beat(message, begun); err != nil {
		t.Fatal(err)
	}
	below(deepStack, func() { p.run(ctx) })
	if attr, err := unix.SchedGetAttr(0, 0); err != nil || attr.Policy != unix.SCHED_NORMAL {
		t.Errorf("the pulse's thread doesn't yield to ordinary ones: %+v, %v", attr, err)
	}
	collector.Wait()
	share := (used(unix.RUSAGE_THREAD) - thread) / (used(unix.RUSAGE_SELF) - process)
	t.Logf("%d heartbeats beside %d collections, with %.2f of the processor", beats, collections, share)
	if beats < 10 || share > maxShare {
		t.Error("the pulse's thread doesn't beat, or keeps the processor")
	}
}

// below calls f below n other calls.
func below(n int, f func()) {
	if n == 0 {
		f()
		return
	}
	below(n-1, f)
}
