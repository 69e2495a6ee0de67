// Package attack records hvd/torture's guest under a plan, replays the recording, and compares the two.
//
// # Place
//
// Its tests try all plans ("make torture"), and hvd/selftest tries some on a user's server.
package attack

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/torture"
)

// skid is by how many branches the overflow of an emulated counter comes late.
const skid = 20

// Host makes runs of the guest. Its methods belong to one goroutine, which is locked to its thread.
type Host struct {
	sys   *kvm.System
	alone *outcome // the run without attacks
	from  *origin  // where runs begin; nil: at the guest's first instruction
	rng   *rand.Rand
}

// origin is a place in the guest's run alone, from which others begin.
type origin struct {
	at     *machine.Snapshot
	memory []byte
}

// NewHost runs the guest once without attacks. The error says that the guest didn't come to its end.
func NewHost(sys *kvm.System) (h *Host, err error) {
	h = &Host{sys: sys, rng: rand.New(rand.NewPCG(1, 1))}
	if h.alone, err = h.record(nil); err != nil {
		return nil, err
	}
	if len(strings.TrimSpace(h.alone.console)) != 16 {
		return nil, fmt.Errorf("the guest printed %q, want a digest of 16 digits", h.alone.console)
	}
	return h, nil
}

// Sparse are the plans that act once, at each exit or at each trap of the guest's.
func (h *Host) Sparse(place torture.Place, action torture.Action) []torture.Plan {
	all := map[torture.Place]uint64{torture.Exits: h.alone.position, torture.Traps: h.alone.traps}
	return torture.Sparse(place, action, all[place])
}

// Attack records a run under a plan, replays it, and returns the number of attacks. The error says what differs, in many lines.
func (h *Host) Attack(plan torture.Plan) (attacks int, err error) {
	o, err := h.once(plan)
	if err != nil {
		return 0, err
	}
	return o.attacks, nil
}

// once is Attack, and returns the recorded run.
func (h *Host) once(plan torture.Plan) (*outcome, error) {
	want, err := h.record(&plan)
	if err == nil {
		var got *outcome
		got, err = h.replay(want)
		err = compare(want, got, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%v: %w", plan, err)
	}
	return want, nil
}

// machine makes one that stands where runs begin.
func (h *Host) machine() (*machine.Machine, error) {
	m, err := machine.New(h.sys, machine.Config{
		MemoryBytes: torture.MemoryBytes,
		Board:       board.Config{MAC: [6]byte{2}, NoVsock: true, Wall: time.Unix(0, 0)},
		Traps:       kvm.FlagCR3 | kvm.FlagPF,
	})
	if err != nil {
		return nil, err
	}
	if h.from != nil {
		copy(m.Memory.Bytes(), h.from.memory)
		err = m.Restore(h.from.at)
	} else {
		var entry *boot.Entry
		if entry, err = torture.Load(m.Memory); err == nil {
			err = m.Boot(entry)
		}
	}
	if err == nil {
		err = m.Locate(locate.Locator{
			Method: locate.ByStep, Event: locate.Event{Skid: skid}, Late: func() uint64 { return h.rng.Uint64N(skid + 1) },
		})
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// replay executes the log of a recording on another machine.
func (h *Host) replay(want *outcome) (*outcome, error) {
	m, err := h.machine()
	if err != nil {
		return &outcome{}, err
	}
	defer m.Close()
	if err := errors.Join(m.Track(), m.SetLogged(true)); err != nil {
		return nil, err
	}
	var out outcome
	m.Trace = out.trace
	s := &lockstep.Secondary[board.Effect]{Machine: m, Log: lockstep.NewReplayer(m.Base())}
	if err := s.Log.Feed(0, want.log); err != nil {
		return nil, err
	}
	for {
		do, err := s.Step()
		if err != nil {
			return &out, fmt.Errorf("replay: %w", err)
		}
		if do == lockstep.Wait {
			break
		}
	}
	if s.Verified() != uint64(len(want.log)) {
		return &out, fmt.Errorf("replay: verified %d of %d bytes", s.Verified(), len(want.log))
	}
	return &out, out.finish(m)
}
