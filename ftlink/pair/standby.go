package pair

// userStops is why a VM stops that a user wants off.
var userStops = cause{ReasonUserStops, "a user stops the VM"}

// advanceStandby boots the VM from its disk when that is safe: nobody holds a
// better state, or nobody can be asked.
func (m *Machine) advanceStandby() bool {
	b := m.block
	if b.Epoch == 0 || m.blockAt < m.since || m.pending != nil || m.reading != 0 {
		return false // not read since the role was entered, or since a user asked
	}
	if !m.wantStop.none() && !m.comesBack(b) {
		m.refuseStop()
	}
	stops := !m.wantStop.none()
	if m.now < m.hold && !stops {
		return false
	}
	if m.wantStart && b.Kind != Free && b.Owner == m.cfg.Peer {
		m.wantStart = false // else it would start here when a user stops it there
		m.refuse(ReasonStartRefused, "refused to start", ReasonHeldByPeer, "the block says %v", b)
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
		m.startFromDisk(cause{ReasonUserAsks, "starts"})
	case b.Kind == Solo && b.Owner == m.cfg.Self:
		m.startFromDisk(cause{ReasonRanAlone, "restarts: this host ran the VM alone"})
	case m.inherits():
		m.startFromDisk(cause{ReasonOwnerDead, "restarts: the host that ran the VM alone is dead"})
	case b.Unheld() && b.names(m.cfg.Self):
		if !stops && !m.startsAnew(b) {
			return false
		}
		m.startFromDisk(restartCause(b))
	case b.Kind == Pair && alone && b.names(m.cfg.Self):
		m.startFromDisk(cause{ReasonStateLost, "restarts: no copy with state is heard"})
	default:
		return false
	}
	return true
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
		m.event(AboutCommand, ReasonOffAlready, cause{}, "the VM is off already")
		return
	case m.role == Standby && !b.names(m.cfg.Peer) && b.Epoch != 0:
		m.event(AboutCommand, ReasonRunsNowhere, cause{}, "the VM runs on neither host; the block says %v", b)
		return
	}
	m.refuse(ReasonStopRefused, "refused to stop", ReasonRunsElsewhere, "the VM doesn't run here; ask host %v", m.cfg.Peer)
}

// startFromDisk asks for the block. With it, and the other host fenced, the guest boots; or the VM is off, if a user wants
// that.
func (m *Machine) startFromDisk(why cause) {
	kind, r := AboutRole, ReasonStarting
	if !m.wantStop.none() {
		kind, r, why = AboutCommand, ReasonStoppingFirst, cause{m.wantStop.code, m.wantStop.text + ", which would start again"}
	}
	m.wantStart, m.boot = false, true
	m.change(kind, Starting, r, why, "%s; the block says %v", why, m.block)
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
			m.event(AboutFence, ReasonFenceFailed, because(err), "could not fence host %v, tries again: %v", m.cfg.Peer, err)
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
	m.enter(Alone, ReasonRunsHere, cause{}, "host %v is fenced; live", m.cfg.Peer)
}

func (m *Machine) command(v Verb) {
	switch v {
	case Start:
		m.commandStart()
	case ForceStart:
		m.forceStart()
	case Switchover:
		m.switchover(cause{ReasonUserAsks, "a user asks"})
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
		m.refuse(ReasonStopRefused, "refused to stop", ReasonSwitchoverUnderWay, "the VM is on its way to host %v; ask that host", m.cfg.Peer)
	case m.role.Live(), m.role == Starting, m.role == Fencing, m.role.takesOver():
		m.wantStop = userStops
		m.anew = m.anew && m.role == Stopping // then that has to be decided first
	case m.role == Standby && m.wantStart:
		m.wantStart = false
		m.event(AboutCommand, ReasonStartWithdrawn, cause{}, "the start is taken back")
	case m.role == Standby:
		m.wantStop, m.reading = userStops, m.read() // it may be about to start by itself: the block tells
	default:
		m.refuseStop()
	}
}

func (m *Machine) commandStart() {
	switch {
	case m.parked:
		m.refuse(ReasonStartRefused, "refused to start", ReasonShuttingDown, "this host is shutting down")
	case m.drained:
		m.refuse(ReasonStartRefused, "refused to start", ReasonHostDrained, "this host is drained; undrain it, or start the VM on host %v", m.cfg.Peer)
	case m.role != Standby:
		m.refuse(ReasonStartRefused, "refused to start", ReasonCopyInUse, "this copy is already in use (%v)", m.role)
	case !m.wantStop.none():
		m.wantStop, m.wantStart = cause{}, m.block.Epoch == 0 || m.block.Kind == Free
		m.event(AboutCommand, ReasonStopWithdrawn, cause{}, "the stop is taken back")
	case m.block.Epoch != 0 && m.block.Kind != Free:
		m.refuse(ReasonStartRefused, "refused to start", ReasonStartsByItself, "the block says %v; the VM starts there by itself, or by a forced start here", m.block)
	default:
		m.wantStart = true
	}
}

func (m *Machine) forceStart() {
	switch {
	case m.parked:
		m.refuse(ReasonForcedStartRefused, "refused a forced start", ReasonShuttingDown, "this host is shutting down")
	case m.drained:
		m.refuse(ReasonForcedStartRefused, "refused a forced start", ReasonHostDrained, "this host is drained; undrain it first")
	case m.role != Standby:
		m.refuse(ReasonForcedStartRefused, "refused a forced start", ReasonCopyInUse, "this copy is already in use (%v)", m.role)
	case m.block.Epoch == 0 || m.blockAt < m.since:
		m.refuse(ReasonForcedStartRefused, "refused a forced start", ReasonVolumeLost, "the volume hasn't been read")
	case m.heard() && m.peer.msg.Role.holds():
		m.refuse(ReasonForcedStartRefused, "refused a forced start", ReasonPeerAlive, "host %v is alive and its copy is %v", m.cfg.Peer, m.peer.msg.Role)
	default:
		m.wantStop = cause{}
		m.startFromDisk(cause{ReasonUserForces, "a user forces the start"})
	}
}
