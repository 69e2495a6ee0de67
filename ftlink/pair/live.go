package pair

// advanceLive watches the secondary, or looks for one.
func (m *Machine) advanceLive() bool {
	if !m.wantStop.none() && m.pending == nil && m.role != Stopping {
		m.stop()
		return true
	}
	if m.reannounce && m.role != Stopping && m.heard() && m.peer.msg.Role == Standby {
		// A former primary that was slow may have let go what was acknowledged
		// long ago, and the network have learnt the wrong way from it. It holds
		// nothing any more.
		m.reannounce = false
		m.emit(Announce{})
	}
	switch m.role {
	case Alone:
		return m.leaseAnew() || m.beginSeed()
	case Seeding:
		return m.leaseAnew() || m.advanceSeeding()
	case Gating:
		return m.leaseAnew() || m.advanceGating()
	case Primary:
		if k, why := m.secondaryLost(); !why.none() {
			m.resolve(k, why)
			return true
		}
		return m.leave()
	case Pausing:
		return m.advancePausing()
	case Stopping:
		if m.volumeLost() { // the secondary may have it, and the guest is of no use here
			m.endSeed()
		}
	}
	return false
}

// beginSeed seeds the peer as soon as that is possible, unless Admit has to come first.
func (m *Machine) beginSeed() bool {
	if m.cfg.Queued || !m.canSeed() {
		return false
	}
	m.startSeed()
	return true
}

// canSeed says that this copy wants a secondary, and that the peer is there, empty and of use.
func (m *Machine) canSeed() bool {
	msg := m.peer.msg
	return m.WantsSecondary() && !m.doubt && m.pending == nil && !m.volumeLost() &&
		m.now >= m.seedHold && m.link && m.heard() && m.linkInc == msg.Incarnation &&
		msg.Role == Standby && !msg.VolumeLost && !msg.Drained
}

func (m *Machine) startSeed() {
	m.seeds++
	m.seed = Seed{Incarnation: m.incarnation, N: m.seeds}
	m.former = Seed{}
	m.seedPeer, m.progress, m.gated, m.torn = m.peer.msg.Incarnation, Progress{}, false, false
	m.enter(Seeding, ReasonSeeding, cause{}, "peer", m.cfg.Peer, "seed", m.seed)
	m.emit(StartSeed{m.seed})
}

func (m *Machine) advanceSeeding() bool {
	if k, why := m.secondaryLost(); !why.none() {
		m.abandonSeed(k, why)
		return true
	}
	if msg := m.peer.msg; msg.Role != Secondary || msg.Seed != m.seed {
		return false
	}
	m.busy = backoff{}
	m.enter(Gating, ReasonSeeded, cause{}, "peer", m.cfg.Peer)
	m.emit(Gate{GateAcked})
	return true
}

// advanceGating writes the PAIR block once the secondary can explain
// everything that left while the gate was open.
func (m *Machine) advanceGating() bool {
	if k, why := m.secondaryLost(); !why.none() {
		m.abandonSeed(k, why)
		return true
	}
	reached := m.progress.Verified
	if m.cfg.Level == LevelReceived {
		reached = m.progress.Received
	}
	if !m.gated || reached < m.gatedAt || m.pending != nil {
		return false
	}
	n := m.next(m.block, Pair, m.cfg.Self)
	n.Secondary, n.Seed = m.cfg.Peer, m.seed
	m.enter(Pairing, ReasonCaughtUp, cause{}, "lsn", reached, "needed", m.gatedAt)
	m.swapTo(n)
	return true
}

// secondaryLost says why the seeding or the lockstep is over, none if it isn't, and
// what that is about.
func (m *Machine) secondaryLost() (Kind, cause) {
	why := m.lostBy()
	switch why.code {
	case ReasonCopyDiverged:
		return AboutDivergence, why
	case ReasonPeerDrained, ReasonRunsUnprotected, ReasonShuttingDown:
		return AboutCommand, why
	}
	return AboutSuspicion, why
}

func (m *Machine) lostBy() cause {
	msg := m.peer.msg
	ours := msg.Seed == m.seed
	silent := m.linkSilent(m.cfg.LinkPatience)
	switch {
	case msg.Incarnation != m.seedPeer:
		return cause{code: ReasonSecondaryRestarted}
	case !m.heard():
		return cause{code: ReasonSecondarySilent}
	case m.torn:
		return cause{code: ReasonStreamDown}
	case !silent.none():
		return silent
	case ours && msg.Role == Diverged:
		return Diverge.cause()
	case ours && msg.Drained:
		return cause{code: ReasonPeerDrained}
	case m.unwanted():
		return notWanted
	case m.parked && (m.role == Seeding || m.role == Gating):
		return shuttingDown
	case m.role == Seeding:
		return cause{}
	case m.former != Seed{} && msg.Seed == m.former && (msg.Role == Primary || msg.Role == Pausing || msg.Role == Yielding):
		// What it said since, or will say, is still on its way.
		if m.switchoverOverdue() && m.onlyWeReach() {
			return cause{code: ReasonSwitchoverUnnoticed}
		}
		return cause{}
	case !ours || msg.Role != Secondary && msg.Role != Consuming:
		return cause{ReasonSecondaryGone, ValuesOf("peer_role", msg.Role)}
	}
	return cause{}
}

// abandonSeed gives up a seeding whose PAIR block was never asked for, so that
// nobody else can run the VM.
func (m *Machine) abandonSeed(k Kind, why cause) {
	m.endSeed()
	m.open()
	m.change(k, Alone, ReasonSeedingFailed, why)
	m.holdSeed()
}

// holdSeed puts the next seeding off: twice as long as the last time, unless the VM was protected for longer than that in
// between. A host that is too slow, or a cable that comes and goes, would cost the guest a state transfer a second.
func (m *Machine) holdSeed() {
	if m.unprotected {
		return
	}
	m.seedWait = min(max(2*m.seedWait, m.cfg.Reseed), m.cfg.ReseedMost)
	m.seedHold = m.now + m.seedWait
	if m.seedWait >= 8*m.cfg.Reseed {
		m.event(AboutSeed, ReasonSeedingPostponed, cause{}, "wait", m.seedWait)
	}
}

// resolve asks for the block after the secondary is lost. Until it is won,
// effects wait: the secondary may win instead.
func (m *Machine) resolve(k Kind, why cause) {
	if m.role == Primary && m.now-m.since > m.seedWait {
		m.seedWait = 0
	}
	if m.role == Pausing {
		m.emit(Resume{})
	}
	m.change(k, Resolving, ReasonProtectionLost, why)
	m.swapTo(m.next(m.block, Solo, m.cfg.Self))
}

// stop writes the FREE block, or after a reset of the guest's one that has either host start it:
// this one may die before it does.
//
// A secondary that loses its stream soon claims the block, and would undo a user's stop whose write
// is slow. So it is kept until the swap is decided. A guest that ends by itself does so there, too.
func (m *Machine) stop() {
	m.emit(Gate{GateClosed})
	m.keepsSeed = m.wantStop == userStops && (m.role == Primary || m.role == Pausing)
	if !m.keepsSeed {
		m.endSeed()
	}
	m.enter(Stopping, ReasonStopping, m.wantStop)
	m.wantStop, m.doubt = cause{}, false // the swap finds out whose the block is; the gate stays closed
	if !m.anew {
		m.swapTo(m.next(m.block, Free, 0))
		return
	}
	n := m.next(m.block, Pair, m.cfg.Self)
	n.Secondary, n.Seed = m.cfg.Peer, Seed{Incarnation: m.incarnation}
	if m.parked {
		n.Seed = parkedSeed
	}
	m.swapTo(n)
}

// fault takes a fault of the local copy in.
func (m *Machine) fault(f Fault) {
	switch f {
	case Crashed, WentBack:
		if m.role == Standby || m.role == Starting {
			return
		}
		m.hold = m.now + m.cfg.Grace
		m.halt(AboutRole, f.cause().code, cause{})
	case Diverge:
		m.diverged()
	case Shutdown, Unbootable, Reset:
		if m.mayEnd() {
			m.wantStop, m.anew = f.cause(), f == Reset || f == Shutdown && m.parked
		}
	case SeedFailed, Lagging:
		switch m.role {
		case Seeding, Gating:
			m.abandonSeed(AboutSeed, f.cause())
		case Primary, Pausing:
			m.resolve(AboutSeed, f.cause())
		case Receiving:
			if f == SeedFailed {
				m.halt(AboutSeed, ReasonReceivingFailed, f.cause())
			}
		}
	case TooBusy:
		m.tooBusy()
	case Refused:
		if m.role.Live() {
			m.suspectBlock(f.cause())
		}
	}
}

func (m *Machine) diverged() {
	switch {
	case m.role == Receiving: // it followed the log before it said so
		m.halt(AboutDivergence, ReasonCopyDropped, Diverge.cause())
	case m.role == Secondary:
		m.enter(Diverged, ReasonCopyDiverged, cause{})
	case m.role == Consuming && m.cfg.Level == LevelVerified:
		m.event(AboutDivergence, ReasonDivergedLate, Diverge.cause())
		m.claim(noFurther)
	case m.role == Consuming:
		m.halt(AboutDivergence, ReasonCopyUnusable, Diverge.cause())
	}
}
