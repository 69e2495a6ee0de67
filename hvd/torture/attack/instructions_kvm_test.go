package attack

import (
	"bytes"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/torture"
)

const (
	// visits is in how many of its rounds an instruction is attacked: a loop's later ones are like these.
	visits = 2
	// stride is how many instructions are walked from one origin, at most: each run walks there anew.
	stride = 200
	// rest is how many exits a run goes on behind its attack: to the end of the handler, and beyond.
	rest = 4
)

// instructions attacks the guest between all of its instructions. It walks through the guest's run alone once, and from its
// exits, and places between them that aren't far apart, begins runs with one attack each.
func (h *Host) instructions(t *testing.T, mine *torture.Part) {
	lock(t)
	begun := time.Now()
	m, err := h.machine()
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	defer func() { h.from = nil }()
	visited := map[uint64]int{} // by address
	runs, bad := 0, 0
	for m.Ended() == 0 {
		for m.Waiting() {
			if err := m.Apply(event.Entry{Kind: event.Deadline}); err != nil {
				t.Fatal(err)
			}
		}
		at, err := m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if m.Waiting() || m.Ended() != 0 {
			continue // Snapshot has ended an instruction
		}
		h.from = &origin{at, bytes.Clone(m.Memory.Bytes())}
		fresh, err := walk(m, visited)
		if err != nil {
			t.Fatal(err)
		}
		for _, plan := range mine.Take(around(fresh)) {
			runs++
			_, err := h.once(plan)
			if err == nil {
				continue
			}
			t.Errorf("from exit %d on: %v", at.Position, err)
			if bad++; bad == maxBad {
				return
			}
		}
	}
	t.Logf("%d runs around %d instructions, %.0f s", runs, len(visited), time.Since(begun).Seconds())
}

// around are the plans that act at the instructions of these numbers.
func around(numbers []uint64) (plans []torture.Plan) {
	for _, n := range numbers {
		for _, p := range []torture.Plan{{Place: torture.Points, Action: torture.Timer}, {Place: torture.Points, Action: torture.All}, {Place: torture.Kicks, Action: torture.Timer}, {Place: torture.Kicks, Action: torture.Resync}} {
			p.First, p.Most, p.Rest = n, 1, rest
			plans = append(plans, p)
		}
	}
	return plans
}

// walk takes the guest to its next exit, or at most a stride on, and returns the numbers of the instructions on the way that
// it hasn't come to often.
func walk(m *machine.Machine, visited map[uint64]int) (fresh []uint64, err error) {
	for n := range uint64(stride) {
		// A guest that single-steps itself isn't stepped.
		if self, err := m.SelfSteps(); err != nil {
			return nil, err
		} else if self {
			_, err := m.Run(lockstep.Free)
			return fresh, err
		}
		if visited[m.RIP()]++; visited[m.RIP()] <= visits {
			fresh = append(fresh, n)
		}
		if d, _, err := m.Step(lockstep.Free); err != nil || d == machine.Exited {
			return fresh, err
		}
	}
	return fresh, m.Break()
}
