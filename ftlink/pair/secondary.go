package pair

import "cmp"

func (m *Machine) seedBegin(s Seed) {
	if m.role != Standby || m.pending != nil || s == (Seed{}) || m.drained {
		m.emit(EndSeed{s})
		m.dropLink()
		why := cause{code: ReasonCopyInUse}
		if m.drained {
			why = drained
		}
		m.event(AboutSeed, ReasonSeedingRefused, why, "seed", s, "role", m.role)
		return
	}
	m.seed, m.former, m.progress, m.torn = s, Seed{}, Progress{}, !m.link
	m.wantStart = false // it runs already
	if !m.wantStop.none() {
		m.refuseStop()
	}
	m.offerSuccessor()
	m.enter(Receiving, ReasonReceiving, cause{}, "seed", s)
}

func (m *Machine) seeded(s Seed) {
	if m.role == Receiving && s == m.seed {
		m.enter(Secondary, ReasonCopyComplete, cause{}, "seed", s)
	}
}

// advanceSecondary watches the primary.
func (m *Machine) advanceSecondary() bool {
	if why := m.dropped(); !why.none() {
		m.halt(AboutRole, ReasonCopyDropped, why)
		return true
	}
	gone, final := m.primaryGone()
	switch m.role {
	case Receiving:
		if !gone.none() || m.torn {
			why := cmp.Or(gone, cause{code: ReasonStreamDown})
			m.halt(AboutSeed, ReasonReceivingFailed, why, "seed", m.seed)
			return true
		}
	case Secondary:
		if !gone.none() {
			m.final = final
			m.enter(Consuming, ReasonPrimarySuspected, gone)
			m.emit(Consume{})
			return true
		}
		m.attend()
	case Diverged:
		if gone.none() {
			return false
		}
		if m.cfg.Level == LevelReceived {
			m.halt(AboutSuspicion, ReasonCopyUnusable, gone)
			return true
		}
		// Nothing left the pair that this copy hasn't verified.
		m.final = true
		m.enter(Consuming, ReasonPrimarySuspected, gone)
		m.claim(noFurther)
		return true
	case Consuming:
		m.final = m.final || final
		if gone.none() && !m.final {
			m.enter(Secondary, ReasonPrimaryHeard, cause{})
			if !m.wantStop.none() {
				m.refuseStop()
			}
			return true
		}
	}
	return false
}

// primaryGone says why the primary counts as gone, none if it doesn't; final
// that it can't come back.
func (m *Machine) primaryGone() (why cause, final bool) {
	msg := m.peer.msg
	silent := m.linkSilent(2 * m.cfg.LinkPatience)
	switch {
	case m.link && m.linkInc != m.seed.Incarnation:
		return cause{code: ReasonPrimaryRestarted}, true
	case !m.peer.known:
		return cause{}, false // the first heartbeat is still on its way
	case msg.Incarnation != m.seed.Incarnation:
		return cause{code: ReasonPrimaryRestarted}, true
	case m.heard() && msg.Role == Standby && m.heldBy(msg):
		return cause{code: ReasonPrimaryHalted}, true
	case !m.heard():
		return cause{code: ReasonPrimarySilent}, false
	case m.role == Receiving:
		return cause{}, false
	case m.switchoverOverdue() && m.onlyWeReach():
		return cause{code: ReasonSwitchoverUntaken}, true
	case m.torn && m.now-m.tornAt > m.cfg.LinkPatience:
		return cause{code: ReasonStreamDown}, true
	case !silent.none():
		return silent, true
	case m.primaryLacksVolume() && m.onlyWeReach():
		return cause{code: ReasonPrimaryNoVolume}, true
	}
	return cause{}, false
}

// heldBy says that the primary's last seeding is the present one, or was the one
// before it while that copy was the secondary.
func (m *Machine) heldBy(msg Message) bool {
	return msg.Seed == m.seed || m.former != Seed{} && msg.Seed == m.former
}

// dropped says why the primary goes on without this copy, none if it doesn't.
func (m *Machine) dropped() cause {
	msg := m.peer.msg
	switch {
	case !m.peer.known || msg.Incarnation != m.seed.Incarnation:
		return cause{}
	case msg.Seed.N > m.seed.N && msg.Seed.Incarnation == m.seed.Incarnation:
		return cause{code: ReasonSeedingAnew}
	case msg.Role == Alone && m.heldBy(msg):
		return cause{code: ReasonPrimaryAlone}
	}
	return cause{}
}

// noFurther is why a copy that has diverged claims.
var noFurther = cause{code: ReasonCopyDiverged}

// claim asks for the block. Everything that was received is executed, and
// from here on nothing is.
func (m *Machine) claim(why cause) {
	m.change(AboutRole, Claiming, ReasonClaiming, why)
	m.emit(Seal{})
	m.dropLink()
	m.reading = m.read()
}

// decideClaim swaps only from the very seeding that this copy holds, or from the
// one that a switchover to this copy began.
func (m *Machine) decideClaim() {
	b := m.block
	if !m.given(b) && (b.Kind != Pair || b.Secondary != m.cfg.Self || b.Seed != m.seed) {
		m.halt(AboutArbiter, ReasonCopyOutdated, cause{}, "block", b, "seed", m.seed)
		return
	}
	m.swapTo(m.next(b, Solo, m.cfg.Self))
}

// Pending reports whether this secondary has the state, but can't count on taking over yet: the
// block isn't known to name it. That lasts while it catches up, and while the primary's swap waits.
func (m *Machine) Pending() bool {
	named := m.block.Kind == Pair && m.block.Seed == m.seed
	told := m.peer.msg.Role == Primary && m.peer.msg.Seed == m.seed
	return m.role == Secondary && !named && !told
}
