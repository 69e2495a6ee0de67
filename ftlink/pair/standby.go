package pair

// userStops is why a VM stops that a user wants off.
var userStops = cause{code: ReasonUserStops}

// advanceStandby boots the VM from its disk when that is safe: nobody holds a
// better state, or nobody can be asked.
func (m *Machine) advanceStandby() bool {
	b := m.block
	if b.Epoch == 0 || m.blockAt < m.since || m.pending != nil || m.reading != 0 {
		return false // not read since the role was entered, or since a user asked
	}
	if m.wantStart && m.heldByOther(b) {
		m.wantStart = false
		m.refuse(ReasonStartRefused, ReasonStartsByItself, "block", b)
	}
	if !m.wantStop.none() && !m.comesBack(b) {
		m.refuseStop()
	}
	stops := !m.wantStop.none()
	if m.now < m.hold && !stops || m.witness.apart {
		return false
	}
	if m.wantStart && b.Kind != Free && b.Owner == m.cfg.Peer {
		m.wantStart = false // else it would start here when a user stops it there
		m.refuse(ReasonStartRefused, ReasonHeldByPeer, "block", b)
	}
	if msg := m.peer.msg; m.heard() && (msg.Role.holds() || msg.Role == Starting && !msg.VolumeLost) {
		return false
	}
	// A peer that is heard holds nothing; one that isn't may need a moment to
	// go live, and may only be hard to hear. A diverged one may have to win
	// before it counts as nothing.
	quiet := m.now - max(m.since, m.peer.heard)
	alone := m.heard() && m.peer.msg.Role != Diverged || quiet >= m.cfg.Grace
	if m.parked && !stops {
		return false
	}
	if m.drained && !stops {
		m.stayIdle(b)
		return false
	}
	switch {
	case b.Kind == Free && m.wantStart:
		m.startFromDisk(cause{code: ReasonUserAsks})
	case b.Kind == Solo && b.Owner == m.cfg.Self:
		m.startFromDisk(cause{code: ReasonRanAlone})
	case m.inherits():
		m.startFromDisk(cause{code: ReasonOwnerDead})
	case b.Unheld() && b.names(m.cfg.Self):
		if !stops && !m.startsAnew(b) {
			return false
		}
		m.startFromDisk(restartCause(b))
	case b.Kind == Pair && alone && b.names(m.cfg.Self):
		m.startFromDisk(cause{code: ReasonStateLost})
	default:
		return false
	}
	return true
}

// heldByOther reports whether a job on the stopped VM, or a host that was replaced, owns the block.
func (m *Machine) heldByOther(b Block) bool {
	return b.Kind == Solo && b.Owner != m.cfg.Self && b.Owner != m.cfg.Peer
}

// startsAnew says that a guest which asked for a reset is to be started here. That is its old host's
// part, whose process starts again for it; the other one leaves it some time for that.
func (m *Machine) startsAnew(b Block) bool {
	switch {
	case b.Owner == m.cfg.Self:
		return true
	case m.heard() && b.names(m.cfg.Peer) && !m.peer.msg.VolumeLost: // a host that was replaced has it done by nobody
		return m.peer.msg.Drained
	}
	return m.now-max(m.since, m.newAt) >= 3*m.cfg.Grace
}

// comesBack says that a VM which runs nowhere is about to be started by itself, here or on the other host.
func (m *Machine) comesBack(b Block) bool {
	switch {
	case b.Kind == Solo:
		return b.Owner == m.cfg.Self
	case b.Kind == Pair && b.names(m.cfg.Self):
		return b.Unheld() || !m.heard() || !m.peer.msg.Role.holds()
	}
	return false
}

// refuseStop tells a user that there is nothing to stop, or where else to ask.
func (m *Machine) refuseStop() {
	m.wantStop = cause{}
	switch b := m.block; {
	case b.Kind == Free:
		m.event(AboutCommand, ReasonOffAlready, cause{})
		return
	case m.role == Standby && !b.names(m.cfg.Peer) && b.Epoch != 0:
		m.event(AboutCommand, ReasonRunsNowhere, cause{}, "block", b)
		return
	}
	m.refuse(ReasonStopRefused, ReasonRunsElsewhere, "peer", m.cfg.Peer)
}

// startFromDisk asks for the block. With it, and the other host fenced, the guest boots; or the VM is off, if a user wants
// that.
func (m *Machine) startFromDisk(why cause) {
	kind, r := AboutRole, ReasonStarting
	if !m.wantStop.none() {
		kind, r, why = AboutCommand, ReasonStoppingFirst, m.wantStop
	}
	m.wantStart, m.boot = false, true
	m.change(kind, Starting, r, why, "block", m.block)
	m.swapTo(m.next(m.block, Solo, m.cfg.Self))
}

// fence shuts the other host out. It comes before anything of the guest's.
func (m *Machine) fence() {
	m.fencing = true
	m.emit(Fence{m.cfg.Peer})
}

func (m *Machine) fenceDone(err error) {
	if m.role != Fencing || !m.fencing {
		return
	}
	m.fencing = false
	if err != nil {
		m.fenceAt = m.now + m.cfg.Retry
		if why := err.Error(); why != m.unfenced { // ten a second would push all else out of people's sight
			m.unfenced = why
			m.event(AboutFence, ReasonFenceFailed, because(err), "peer", m.cfg.Peer)
		}
		return
	}
	m.unfenced = ""
	if m.lease.over { // the heir may have won the block, and have fenced before this copy did. Once it is won anew, the fence comes again.
		return
	}
	if m.boot && !m.wantStop.none() {
		m.boot = false
		m.stop()
		return
	}
	if m.boot {
		m.boot = false
		m.emit(Gate{GateOpen})
		m.emit(Boot{m.block.Epoch})
	} else {
		m.emit(Reissue{})
		m.emit(Gate{GateOpen})
		m.emit(GoLive{m.block.Epoch})
	}
	m.emit(Announce{})
	m.reannounce = true
	m.seedHold, m.seedWait, m.busy = 0, 0, backoff{}
	m.enter(Alone, ReasonRunsHere, cause{}, "peer", m.cfg.Peer)
}

func (m *Machine) command(v Verb) {
	switch v {
	case Start:
		m.commandStart()
	case ForceStart:
		m.forceStart()
	case Switchover:
		m.switchover(cause{code: ReasonUserAsks})
	case VolumeCut:
		if stale := m.now - m.cfg.VolumeStale - 1; m.role == Primary { // the next answer undoes it
			m.blockAt, m.busyAt, m.readAt = min(m.blockAt, stale), min(m.busyAt, stale), m.now
		}
	case TestFailover:
		m.testFailover()
	case Drain, Undrain:
		m.drain(v == Drain)
	case Unprotect, Protect:
		m.unprotect(v == Unprotect)
	case Park, Unpark:
		m.park(v == Park)
	case ParkNow:
		m.parkNow()
	case Stop:
		m.commandStop()
	}
}

// Stopping says that the VM is to stop, and that it isn't decided yet whether it does.
func (m *Machine) Stopping() bool { return !m.wantStop.none() || m.role == Stopping }

func (m *Machine) commandStop() {
	switch {
	case m.role == Yielding:
		m.refuse(ReasonStopRefused, ReasonSwitchoverUnderWay, "peer", m.cfg.Peer)
	case m.role.Live(), m.role == Starting, m.role == Fencing, m.role.takesOver():
		m.wantStop = userStops
		m.anew = m.anew && m.role == Stopping // then that has to be decided first
	case m.role == Standby && m.wantStart:
		m.wantStart = false
		m.event(AboutCommand, ReasonStartWithdrawn, cause{})
	case m.role == Standby:
		m.wantStop, m.reading = userStops, m.read() // it may be about to start by itself: the block tells
	default:
		m.refuseStop()
	}
}

func (m *Machine) commandStart() {
	switch {
	case m.parked:
		m.refuse(ReasonStartRefused, ReasonShuttingDown)
	case m.drained:
		m.refuse(ReasonStartRefused, ReasonHostDrained, "peer", m.cfg.Peer)
	case m.role != Standby:
		m.refuse(ReasonStartRefused, ReasonCopyInUse, "role", m.role)
	case !m.wantStop.none():
		m.wantStop, m.wantStart = cause{}, m.block.Epoch == 0 || m.block.Kind == Free
		m.event(AboutCommand, ReasonStopWithdrawn, cause{})
	case m.heldByOther(m.block): // a job, which may have ended since the last read
		m.wantStart, m.reading = true, m.read()
	case m.block.Epoch != 0 && m.block.Kind != Free:
		m.refuse(ReasonStartRefused, ReasonStartsByItself, "block", m.block)
	default:
		m.wantStart = true
	}
}

func (m *Machine) forceStart() {
	switch {
	case m.parked:
		m.refuse(ReasonForcedStartRefused, ReasonShuttingDown)
	case m.drained:
		m.refuse(ReasonForcedStartRefused, ReasonHostDrained)
	case m.role != Standby:
		m.refuse(ReasonForcedStartRefused, ReasonCopyInUse, "role", m.role)
	case m.block.Epoch == 0 || m.blockAt < m.since:
		m.refuse(ReasonForcedStartRefused, ReasonVolumeLost)
	case m.heard() && m.peer.msg.Role.holds():
		m.refuse(ReasonForcedStartRefused, ReasonPeerAlive, "peer", m.cfg.Peer, "peer_role", m.peer.msg.Role)
	default:
		m.wantStop, m.witness = cause{}, witness{}
		m.startFromDisk(cause{code: ReasonUserForces})
	}
}
