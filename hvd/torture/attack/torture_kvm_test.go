package attack

import (
	"flag"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/torture"
)

var (
	full  = flag.Bool("torture.full", false, "one run for each exit, trap and instruction, and each action")
	every = flag.Uint64("torture.every", 8, "without torture.full: a run acts at each one in so many places")
	part  = flag.String("torture.part", "", "N/M: only the plans of one of M parts; together the parts have each plan once")
)

// lock keeps a test on its thread, which the virtual CPU belongs to.
func lock(t testing.TB) {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
}

// newHost makes the run without attacks, and checks it.
func newHost(t testing.TB) *Host {
	t.Helper()
	begun := time.Now()
	h, err := NewHost(kvmtest.Open(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("alone: %d exits, %d traps, digest %s, %v", h.alone.position, h.alone.traps, strings.TrimSpace(h.alone.console), time.Since(begun))
	h.endings(t)
	return h
}

// endings: each halt ends by the timer, whose interrupt makes an exit at its end
// only while the guest has no flag, which is at six halts.
func (h *Host) endings(t testing.TB) {
	t.Helper()
	halts, byExit := 0, 0
	for _, s := range h.alone.steps {
		switch {
		case s.Reason == kvm.ExitHLT:
			halts++
		case s.Reason == kvm.ExitMMIO && s.Addr == 0xfee000b0:
			byExit++
		}
	}
	if byExit != 6 || halts <= 2*byExit {
		t.Errorf("of %d interrupts of the timer, %d ended by an exit, want 6", halts, byExit)
	}
}

// same says whether a run that was stopped now and then, and was given nothing,
// did what the guest does alone.
func (h *Host) same(t testing.TB, o *outcome) {
	t.Helper()
	if o.console == h.alone.console {
		return
	}
	t.Errorf("stopping the guest changed its digest: %s instead of %s", o.console, h.alone.console)
	own := func(steps []machine.Step) (out []machine.Step) {
		for _, s := range steps {
			if s.Reason != kvm.ExitTrap {
				out = append(out, s)
			}
		}
		return out
	}
	a, b := own(h.alone.steps), own(o.steps)
	for i := range min(len(a), len(b)) {
		if a[i].Regs != b[i].Regs {
			t.Errorf("alone   %+v", a[i])
			t.Errorf("stopped %+v", b[i])
			return
		}
	}
}

// TestTorture attacks the guest at each of its exits and traps, and between its
// instructions, and replays each recording.
func TestTorture(t *testing.T) {
	lock(t)
	h := newHost(t)
	mine, err := torture.ParsePart(*part)
	if err != nil {
		t.Fatal(err)
	}
	if *full {
		t.Run("instructions", func(t *testing.T) { h.instructions(t, &mine) })
	}
	for place := torture.Exits; place <= torture.Kicks; place++ {
		for action := range torture.Actions {
			set := torture.Short(place, action, *every)
			if *full {
				set = h.Sparse(place, action) // none between instructions, which has its own test
			}
			if set = mine.Take(set); len(set) == 0 {
				continue
			}
			t.Run(fmt.Sprint(action, " at ", place), func(t *testing.T) { h.attack(t, set) })
		}
	}
}

// maxBad is how many plans may fail before a test gives up: one cause mostly
// makes many.
const maxBad = 3

// attack makes a run for each plan, and replays it.
func (h *Host) attack(t *testing.T, set []torture.Plan) {
	lock(t)
	begun := time.Now()
	var sum outcome
	digests := map[string]bool{}
	bad := 0
	for _, plan := range set {
		o, err := h.once(plan)
		if err != nil {
			t.Error(err)
			if bad++; bad == maxBad {
				return
			}
			continue
		}
		sum.add(o)
		digests[o.console] = true
		if plan.Action == torture.Resync {
			h.same(t, o)
		}
	}
	t.Logf("%d runs, %d exits, %d instructions walked, %d attacks, %d points, %d resyncs, log %d bytes, %d digests, %.1f s",
		len(set), sum.position, sum.walked, sum.attacks, sum.points, sum.resyncs, sum.logged, len(digests), time.Since(begun).Seconds())
}

func (o *outcome) add(x *outcome) {
	o.position += x.position
	o.attacks += x.attacks
	o.walked += x.walked
	o.points += x.points
	o.resyncs += x.resyncs
	o.logged += len(x.log)
}
