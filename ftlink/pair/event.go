package pair

import "fmt"

// Kind is what an event is about.
type Kind uint8

// The kinds of events. One that changes the role has two roles, whatever its kind.
const (
	AboutRole       Kind = 1 + iota // a change of role that is about nothing else
	AboutSuspicion                  // the peer is suspected, or no longer
	AboutArbiter                    // how an operation on the block ended, and what it decides
	AboutFence                      // how a fence ended
	AboutDivergence                 // executions differ
	AboutSeed                       // a state transfer begins, ends or fails
	AboutVolume                     // the volume answers, or doesn't
	AboutLink                       // which way the log takes
	AboutCommand                    // what a user told this copy, or why that is refused
	kinds
)

var kindNames = [kinds]string{
	AboutRole: "role", AboutSuspicion: "suspicion", AboutArbiter: "arbiter", AboutFence: "fence",
	AboutDivergence: "divergence", AboutSeed: "seed", AboutVolume: "volume", AboutLink: "link", AboutCommand: "command",
}

// String is the kind's name, as the API has it.
func (k Kind) String() string {
	if k < kinds && kindNames[k] != "" {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// about is the kind of a change of role that says nothing else.
func about(from, to Role) Kind {
	switch to {
	case Fencing, Primary:
		return AboutArbiter
	case Consuming, Resolving:
		return AboutSuspicion
	case Diverged:
		return AboutDivergence
	case Receiving, Seeding, Gating, Pairing:
		return AboutSeed
	case Alone:
		switch from {
		case Fencing:
			return AboutFence
		case Resolving:
			return AboutArbiter
		}
		return AboutSeed
	case Secondary:
		switch from {
		case Consuming:
			return AboutSuspicion
		case Yielding:
			return AboutArbiter
		}
		return AboutSeed
	}
	return AboutRole
}

// event tells of something that changes no role. values are as ValuesOf takes them.
func (m *Machine) event(k Kind, r Reason, why cause, values ...any) {
	m.emit(m.eventOf(k, m.role, r, why, values...))
}

func (m *Machine) eventOf(k Kind, from Role, r Reason, why cause, values ...any) Event {
	return Event{
		At: m.now, Epoch: m.block.Epoch, Kind: k, From: from, Role: m.role,
		Reason: r, CauseReason: why.code, Values: why.values.With(values...),
	}.Render()
}

// refuse tells a user that a command isn't carried out, and why.
func (m *Machine) refuse(r, why Reason, values ...any) {
	m.event(AboutCommand, r, cause{code: why}, values...)
}

// enter changes the role, for a reason.
func (m *Machine) enter(role Role, r Reason, why cause, values ...any) {
	m.change(about(m.role, role), role, r, why, values...)
}

// change changes the role, and tells what that is about, and why.
func (m *Machine) change(k Kind, role Role, r Reason, why cause, values ...any) {
	from := m.role
	m.role, m.since, m.tell = role, m.now, true
	m.emit(m.eventOf(k, from, r, why, values...))
}
