package attack

import (
	"errors"
	"fmt"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/torture"
)

// maxInputs bounds the attacks on a run: a guest that gets an input at each exit
// of the handler of the last one would never end.
const maxInputs = 3000

// maxPosition is where a run that doesn't end is given up.
const maxPosition = 200_000

// walker is a machine that a plan stops between two instructions.
type walker struct {
	*machine.Machine
	plan  *torture.Plan
	exits *uint64 // the guest's own, so far
	at    uint64  // instructions walked
	acted bool    // at this one
	limit *int    // attacks so far
	last  uint64  // the exit behind which it walked last
	here  int     // attacks behind that one
}

// enough says that there were as many attacks behind the last exit as may be.
func (w *walker) enough() bool {
	if w.last != *w.exits {
		w.last, w.here = *w.exits, 0
	}
	return w.here >= w.plan.Most
}

// Run ends as Pointed or Async where the plan acts.
func (w *walker) Run(stop uint64) (lockstep.Exit, error) {
	if w.plan.Place < torture.Points || !w.plan.Walks(*w.exits) || *w.limit == maxInputs || w.enough() {
		return w.Machine.Run(stop)
	}
	for {
		if w.plan.At(w.at) && !w.acted {
			w.acted = true
			if w.plan.Place == torture.Kicks {
				w.here++
				w.Kick() // before the first instruction, the machine has to be entered at least
				return w.Machine.Run(stop)
			}
			if exit, err := w.PointHere(0); err != nil || exit.Kind != lockstep.Async {
				w.here++
				return exit, err
			}
		}
		if w.plan.Every == 0 && w.at >= w.plan.First { // it was the only one
			return w.Machine.Run(stop)
		}
		// As a host: a guest that single-steps itself isn't stepped.
		if self, err := w.SelfSteps(); err != nil || self {
			if err != nil {
				return lockstep.Exit{}, err
			}
			return w.Machine.Run(stop)
		}
		d, exit, err := w.Step(stop)
		if err != nil || d == machine.Exited {
			return exit, err
		}
		if d == machine.Stepped {
			w.at, w.acted = w.at+1, false
		}
	}
}

// recorder runs the guest as a primary under a plan.
type recorder struct {
	m       *machine.Machine
	walk    walker
	p       *lockstep.Primary[board.Effect]
	plan    torture.Plan
	exits   uint64 // the guest's own, so far
	seen    uint64 // above exits: this one has been attacked
	attacks int
	hit     uint64 // exits when the last attack came
	out     outcome
}

// record runs the guest to its end, attacked by plan; nil for no attack.
func (h *Host) record(plan *torture.Plan) (*outcome, error) {
	m, err := h.machine()
	if err != nil {
		return nil, err
	}
	defer m.Close()
	r := &recorder{m: m}
	m.Trace = r.out.trace
	if err := errors.Join(m.LogDirty(true), m.SetLogged(true)); err != nil {
		return nil, err
	}
	r.walk = walker{Machine: m, plan: &r.plan, exits: &r.exits, limit: &r.attacks}
	r.p = &lockstep.Primary[board.Effect]{Machine: &r.walk, Log: lockstep.NewRecorder(m.Base())}
	r.attacks = maxInputs
	if plan != nil {
		r.plan, r.attacks = *plan, 0
	}
	for m.Ended() == 0 && !r.over() {
		if err := r.step(); err != nil {
			return nil, fmt.Errorf("recording, exit %d: %w\nthe last exits:%s", m.Position(), err, lastOf(r.out.steps))
		}
	}
	r.p.Mark()
	if plan != nil {
		r.out.attacks, r.out.walked = r.attacks, r.walk.at
	}
	_, r.out.log = r.p.Log.Take()
	return &r.out, r.out.finish(m)
}

// over says that the plan wants to see no more of the guest.
func (r *recorder) over() bool {
	return r.plan.Rest > 0 && r.exits >= r.hit+r.plan.Rest
}

// step attacks at the present position, and runs the guest once.
func (r *recorder) step() error {
	if r.m.Position() > maxPosition {
		return errors.New("the guest doesn't come to its end")
	}
	r.p.Mark()
	if r.plan.Place == torture.Exits && r.plan.At(r.exits) && r.seen == r.exits {
		r.seen++
		if err := r.attack(r.exits); err != nil {
			return err
		}
	}
	for n := 0; r.m.Waiting(); n++ {
		if n == 3 {
			return errors.New("the guest has halted, and its timer doesn't wake it")
		}
		if err := r.p.Input(event.Entry{Kind: event.Deadline}); err != nil {
			return err
		}
	}
	stop := lockstep.Free
	if r.plan.Place == torture.Traps && r.attacks < maxInputs {
		if at, ok := r.plan.Next(r.m.Base().Traps); ok {
			stop = at
		}
	}
	exit, effects, _, err := r.p.Run(stop)
	if err != nil {
		return err
	}
	for _, e := range effects {
		if e.Kind == board.Console {
			r.out.console += string(e.Data)
		}
	}
	switch exit.Kind {
	case lockstep.Async:
		if err := r.capture(); err != nil || r.plan.Place != torture.Kicks {
			return err
		}
		r.p.Mark()
		return r.attack(r.walk.at)
	case lockstep.Pointed:
		r.out.points++
		r.p.Mark()
		return r.attack(r.walk.at)
	case lockstep.Trapped:
		r.p.Mark()
		if r.plan.Place != torture.Traps {
			break
		}
		return r.attack(exit.Traps)
	}
	r.exits++
	r.seen = r.exits
	return nil
}

func (r *recorder) capture() error {
	pos := r.m.Position()
	data, err := r.m.Capture()
	if err == nil {
		r.out.resyncs++
		r.p.Log.Input(event.Entry{Pos: pos, Kind: event.Resync, Data: data})
	}
	return err
}

// attack acts at place n.
func (r *recorder) attack(n uint64) error {
	if r.attacks == maxInputs {
		return nil
	}
	r.attacks++
	r.hit = r.exits
	if r.plan.Action == torture.Resync {
		if r.plan.Place < torture.Points {
			r.m.Kick()
		}
		return nil
	}
	for _, e := range r.plan.Action.Inputs(n) {
		if _, armed := r.m.Deadline(); e.Kind == event.Deadline && !armed {
			continue
		}
		if err := r.p.Input(e); err != nil {
			return err
		}
	}
	return nil
}
