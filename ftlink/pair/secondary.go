package pair

import "cmp"

func (m *Machine) seedBegin(s Seed) {
	if m.role != Standby || m.pending != nil || s == (Seed{}) || m.drained {
		m.emit(EndSeed{s})
		m.dropLink()
		why := cause{ReasonCopyInUse, "this copy is " + m.role.String()}
		if m.drained {
			why = cause{ReasonHostDrained, why.text + ", and this host is drained"}
		}
		m.event(AboutSeed, ReasonSeedingRefused, why, "refused seeding %v: %s", s, why)
		return
	}
	m.seed, m.former, m.progress, m.torn = s, Seed{}, Progress{}, !m.link
	m.wantStart = false // it runs already
	if !m.wantStop.none() {
		m.refuseStop()
	}
	m.offerSuccessor()
	m.enter(Receiving, ReasonReceiving, cause{}, "is being seeded (%v)", s)
}

func (m *Machine) seeded(s Seed) {
	if m.role == Receiving && s == m.seed {
		m.enter(Secondary, ReasonCopyComplete, cause{}, "holds the full state of seeding %v", s)
	}
}

// advanceSecondary watches the primary.
func (m *Machine) advanceSecondary() bool {
	if why := m.dropped(); !why.none() {
		m.halt(AboutRole, ReasonCopyDropped, why, "%s", why)
		return true
	}
	gone, final := m.primaryGone()
	switch m.role {
	case Receiving:
		if !gone.none() || m.torn {
			why := cmp.Or(gone, cause{ReasonStreamDown, "the link is down"})
			m.halt(AboutSeed, ReasonReceivingFailed, why, "seeding %v broke off: %s", m.seed, why)
			return true
		}
	case Secondary:
		if !gone.none() {
			m.final = final
			m.enter(Consuming, ReasonPrimarySuspected, gone, "%s", gone)
			m.emit(Consume{})
			return true
		}
		m.attend()
	case Diverged:
		if gone.none() {
			return false
		}
		if m.cfg.Level == LevelReceived {
			m.halt(AboutSuspicion, ReasonCopyUnusable, gone, "%s, and this copy can't follow its log", gone)
			return true
		}
		// Nothing left the pair that this copy hasn't verified.
		m.final = true
		m.enter(Consuming, ReasonPrimarySuspected, gone, "%s", gone)
		m.claim(noFurther)
		return true
	case Consuming:
		m.final = m.final || final
		if gone.none() && !m.final {
			m.enter(Secondary, ReasonPrimaryHeard, cause{}, "the primary is heard again")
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
		return cause{ReasonPrimaryRestarted, "the primary was restarted"}, true
	case !m.peer.known:
		return cause{}, false // the first heartbeat is still on its way
	case msg.Incarnation != m.seed.Incarnation:
		return cause{ReasonPrimaryRestarted, "the primary was restarted"}, true
	case m.heard() && msg.Role == Standby && m.heldBy(msg):
		return cause{ReasonPrimaryHalted, "the primary has halted its copy"}, true
	case !m.heard():
		return cause{ReasonPrimarySilent, "the primary is silent"}, false
	case m.role == Receiving:
		return cause{}, false
	case m.former != Seed{} && msg.Seed != m.seed && m.now-m.since > m.cfg.LinkPatience:
		return cause{ReasonSwitchoverUntaken, "the host that the VM was given to doesn't take it"}, true
	case m.torn && m.now-m.tornAt > m.cfg.LinkPatience:
		return cause{ReasonStreamDown, "the log stream is down"}, true
	case !silent.none():
		return silent, true
	case m.primaryLacksVolume() && m.onlyWeReach():
		return cause{ReasonPrimaryNoVolume, "the primary has lost the volume"}, true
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
		return cause{ReasonSeedingAnew, "the primary began another seeding"}
	case msg.Role == Alone && m.heldBy(msg):
		return cause{ReasonPrimaryAlone, "the primary goes on alone"}
	}
	return cause{}
}

// noFurther is why a copy that has diverged claims.
var noFurther = cause{ReasonCopyDiverged, "executes no further"}

// claim asks for the block. Everything that was received is executed, and
// from here on nothing is.
func (m *Machine) claim(why cause) {
	m.change(AboutRole, Claiming, ReasonClaiming, why, "%s; asks for the block", why)
	m.emit(Seal{})
	m.dropLink()
	m.reading = m.read()
}

// decideClaim swaps only from the very seeding that this copy holds, or from the
// one that a switchover to this copy began.
func (m *Machine) decideClaim() {
	b := m.block
	if !m.given(b) && (b.Kind != Pair || b.Secondary != m.cfg.Self || b.Seed != m.seed) {
		m.halt(AboutArbiter, ReasonCopyOutdated, cause{}, "may not go live: the block says %v, this copy holds seeding %v", b, m.seed)
		return
	}
	m.swapTo(m.next(b, Solo, m.cfg.Self))
}
