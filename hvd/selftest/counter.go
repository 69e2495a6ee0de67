package selftest

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/locate"
)

// testCounter repeats the counter's self-test, on one CPU after the other. It returns how guests may be stopped here.
// A host whose counter fails still protects VMs, so that is graded "missing".
func testCounter(ctx context.Context, sys *kvm.System, until time.Time) (api.Finding, locate.Locator) {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		return broken(api.TestCounter, err), locate.Locator{}
	}
	unprepared := locate.Prepare()
	var event locate.Event
	passed := 0
	for ; passed < cpus.Count() && ctx.Err() == nil || goesOn(ctx, until); passed++ {
		cpu := nth(&cpus, passed%cpus.Count())
		var err error
		if event, err = probeOn(sys, cpu); err == nil {
			continue
		}
		line := fmt.Sprintf("%v. Guests are stopped at traps instead", cmp.Or(unprepared, err))
		if passed > 0 {
			line = fmt.Sprintf("%d self-tests passed, then on CPU %d: %s", passed, cpu, line)
		}
		return api.Finding{What: api.TestCounter, Grade: api.Missing, Line: line}, locate.Locator{}
	}
	return fine(api.TestCounter, "%d self-tests on %d CPUs of this %s counted exactly", passed, cpus.Count(), event.Name),
		locate.Locator{Method: locate.ByPMU, Event: event}
}

// nth is the number of a set's CPU; n counts from 0, and is below the set's Count.
func nth(set *unix.CPUSet, n int) int {
	for cpu := 0; ; cpu++ {
		if set.IsSet(cpu) {
			if n == 0 {
				return cpu
			}
			n--
		}
	}
}

// probeOn makes the self-test on one CPU.
func probeOn(sys *kvm.System, cpu int) (event locate.Event, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // for good: the thread ends with this goroutine, and its affinity with it
		var only unix.CPUSet
		only.Set(cpu)
		if err = unix.SchedSetaffinity(0, &only); err == nil {
			event, err = locate.Probe(sys)
		}
	}()
	<-done
	return event, err
}
