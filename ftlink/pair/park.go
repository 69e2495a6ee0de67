package pair

import "math"

// A copy is parked while its host shuts down. It starts nothing and seeds nobody. When its guest
// powers off, it writes the block of a reset instead of FREE. So the volume says at every moment
// that the VM is to run, and whichever host has power next starts it, also one of an older release.
//
// Parking isn't told to the peer. Whoever presses the guest's power button must first see to it
// that no unparked secondary exists: that one would write FREE after a failover.

// parkedSeed marks the block of a parked VM. It only chooses the words for the next start.
var parkedSeed = Seed{Incarnation: math.MaxUint64 - 1}

// shuttingDown is why a parked copy starts and seeds nothing.
var shuttingDown = cause{code: ReasonShuttingDown}

// Parked reports whether the VM was shut down with its host, and is to start again. Such a block
// is Unheld.
func (b Block) Parked() bool { return b.Kind == Pair && b.Seed == parkedSeed }

func (m *Machine) park(on bool) {
	if m.parked == on {
		return
	}
	m.parked = on
	if on {
		m.wantStart = false
		return
	}
	m.seedHold, m.seedWait = 0, 0
}

// parkNow ends the guest of a parked copy at once. A stop that is under way comes first.
func (m *Machine) parkNow() {
	if m.parked && m.mayEnd() {
		m.wantStop, m.anew = shuttingDown, true
	}
}

// mayEnd reports whether the guest runs here, and nothing else is about to end it.
func (m *Machine) mayEnd() bool {
	return m.role.Live() && m.role != Stopping && m.role != Yielding && m.wantStop.none()
}

// restartCause is why a VM with an Unheld block starts.
func restartCause(b Block) cause {
	if b.Parked() {
		return cause{code: ReasonParked}
	}
	return cause{code: ReasonGuestReset}
}
