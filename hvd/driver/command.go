package driver

import (
	"cmp"
	"slices"

	"github.com/duet-ft/duet/ftlink/pair"
)

// Refusal is why the protocol doesn't do what a user wants, or hasn't done it.
type Refusal struct {
	Reason pair.Reason // for programs
	Why    string      // a part of a sentence
	Begun  bool        // it was begun, and ended otherwise
}

// Error is Why.
func (r *Refusal) Error() string { return r.Why }

// decision is a command whose end somebody waits for.
type decision struct {
	verb pair.Verb
	done func(error)
}

// Command gives the protocol a user's command. The loop calls done once, when it is decided how that ends: with nil or a
// *Refusal.
func (d *Driver) Command(v pair.Verb, done func(error)) {
	switch v {
	case pair.Switchover, pair.TestFailover:
		if why := d.cfg.Machine.Unmovable(); why != "" {
			done(&Refusal{Reason: d.cfg.Machine.WhyUnmovable(), Why: why})
			return
		}
	case pair.Start, pair.ForceStart:
		if d.Role() == pair.Standby {
			d.cfg.Trouble(nil) // why it couldn't start the last time
		}
	case pair.Stop:
	default: // nothing refuses it
		d.Step(pair.Command{Verb: v})
		done(nil)
		return
	}
	d.decisions = append(d.decisions, decision{v, done})
	d.Step(pair.Command{Verb: v})
}

// transition is one step of the role machine.
type transition struct {
	from pair.Role
	in   pair.Input
	out  []pair.Output
}

// settle tells users how their commands ended, once that is decided.
func (d *Driver) settle(t transition) {
	d.decisions = slices.DeleteFunc(d.decisions, func(c decision) bool {
		decided, err := d.decided(c.verb, t)
		if decided {
			c.done(err)
		}
		return decided
	})
}

// decided reports whether a command has ended with a transition. The error is a *Refusal.
func (d *Driver) decided(verb pair.Verb, t transition) (bool, error) {
	m, role := d.cfg.Machine, d.Role()
	var under, done bool
	switch verb {
	case pair.Start, pair.ForceStart:
		for _, o := range t.out {
			if e, ok := o.(pair.Event); ok && e.Reason.Refusal() && role == pair.Standby {
				return true, &Refusal{Reason: cmp.Or(e.CauseReason, e.Reason), Why: e.Cause}
			}
		}
		done = true // a VM that runs already is as the user wants it
	case pair.Stop:
		under, done = m.Stopping(), m.Block().Off()
	case pair.Switchover:
		if !t.from.Live() {
			return d.taken(t.in)
		}
		under = role == pair.Pausing || role == pair.Yielding ||
			role == pair.Secondary || role == pair.Consuming
	case pair.TestFailover:
		done = role == pair.Standby
	}
	switch {
	case under:
		return false, nil
	case done:
		return true, nil
	}
	return true, d.why(t.out)
}

// taken decides a switchover after this copy has yielded. The arbiter block names the peer, but
// this copy takes the VM back if the peer fails before it has read that.
func (d *Driver) taken(in pair.Input) (decided bool, err error) {
	switch d.Role() {
	case pair.Secondary, pair.Diverged:
		heartbeat, ok := in.(pair.Received)
		return ok && heartbeat.Msg.Seed == d.cfg.Machine.CurrentSeed(), nil
	case pair.Consuming, pair.Claiming:
		return false, nil
	case pair.Standby: // the VM stays the peer's, without this copy
		return true, nil
	}
	return true, &Refusal{
		Begun: true, Reason: pair.ReasonSwitchoverUntaken,
		Why: "the other host didn't take over, so it continues here",
	}
}

// why is what the protocol said last in a step.
func (d *Driver) why(out []pair.Output) error {
	r := &Refusal{Begun: true, Why: "it is " + d.Role().String() + " here now"}
	for _, o := range out {
		if e, ok := o.(pair.Event); ok {
			r.Reason, r.Why = e.Reason, e.What
		}
	}
	return r
}
