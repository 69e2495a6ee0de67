package attack

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/torture"
)

var stormFor = flag.Duration("torture.storm", 0, "for how long TestStorm makes runs")

// stormPeriod is the time between two interrupts.
const stormPeriod = 300 * time.Microsecond

// TestStorm records and replays while a timer interrupts the host. Each interrupt is an exit that only one copy makes, and which must leave no
// trace in the guest.
func TestStorm(t *testing.T) {
	if *stormFor == 0 {
		t.Skip("skipped without -torture.storm: make torture STORM=20m")
	}
	lock(t)
	h := newHost(t)
	storm(t)
	var plans []torture.Plan
	for place := torture.Exits; place <= torture.Kicks; place++ {
		for action := range torture.Actions {
			plans = append(plans, torture.Short(place, action, *every)...)
		}
	}
	rand.Shuffle(len(plans), func(i, j int) { plans[i], plans[j] = plans[j], plans[i] })
	runs, bad := 0, 0
	for end := time.Now().Add(*stormFor); time.Now().Before(end); runs++ {
		if _, err := h.once(plans[runs%len(plans)]); err != nil {
			bad++
			t.Error(err)
		}
	}
	t.Logf("%d of %d runs were replayed equally; there are %d plans", runs-bad, runs, len(plans))
	var step unix.Timespec
	if err := unix.ClockGetres(unix.CLOCK_MONOTONIC, &step); err != nil || step.Nano() > int64(stormPeriod) {
		t.Errorf("there was no storm: the kernel's timers go in steps of %v (%v)", time.Duration(step.Nano()), err)
	}
}

// storm has the kernel sample the calling thread by a timer, until the test ends. Nothing reads the samples.
func storm(t *testing.T) {
	t.Helper()
	clock := unix.PerfEventAttr{
		Type: unix.PERF_TYPE_SOFTWARE, Config: unix.PERF_COUNT_SW_CPU_CLOCK, Size: unix.PERF_ATTR_SIZE_VER0, Sample: uint64(stormPeriod),
	}
	fd, err := unix.PerfEventOpen(&clock, 0, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
}
