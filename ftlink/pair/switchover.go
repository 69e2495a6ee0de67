package pair

// A switchover exchanges the roles of two copies that are in lockstep:
//
//	the primary, A                              the secondary, B
//	Primary --Switchover--> Pausing             hears of it: Register
//	  its guest stands still, the log ends      executes all of the log
//	  and is executed there, B is ready         Registered: ready
//	Pausing --> Yielding
//	  PAIR(A, B, seed) -> PAIR(B, A, seed')
//	  won: Secondary of seed'                   reads it: Primary of seed'
//
// B names seed' while it is a secondary: one for each seeding that it holds, and
// no other. So the block gives the VM to the very state that B has.
//
// What follows if the volume is lost on the way depends on A's role, and on who lost it:
//
//	Pausing             A gives the switchover up, and its guest goes on (advancePausing)
//	Yielding, by A      B takes over as from a dead host; A asks for the block until it hears of that (primaryGone, retry)
//	after it, by B      B never learns that it is the primary, and A takes the VM back (primaryGone)
//	Yielding, by both   the guest stands still until the volume answers

// Unmovable says in a part of a sentence why a switchover or a test of the
// failover can't begin here now; "" if it can.
func (m *Machine) Unmovable() string {
	why := m.hindrance()
	if why.none() {
		return ""
	}
	return m.eventOf(AboutCommand, m.role, ReasonSwitchoverRefused, why).Cause
}

// WhyUnmovable is Unmovable's reason; empty if a switchover can begin.
func (m *Machine) WhyUnmovable() Reason { return m.hindrance().code }

// hindrance is why no switchover can begin, none if one can.
func (m *Machine) hindrance() cause {
	msg := m.peer.msg
	switch m.role {
	case Primary:
	case Pausing, Yielding:
		return cause{code: ReasonSwitchoverUnderWay}
	case Alone, Seeding, Gating, Pairing:
		switch {
		case m.unprotected:
			return cause{code: ReasonRunsUnprotected}
		case m.role != Alone, m.AwaitsTurn():
			return cause{code: ReasonNotProtectedYet}
		}
		return cause{code: ReasonNoCopy}
	case Resolving:
		return cause{code: ReasonProtectionLost}
	case Stopping:
		return cause{code: ReasonStopping}
	default:
		return cause{ReasonRunsElsewhere, ValuesOf("role", m.role)}
	}
	switch {
	case !m.wantStop.none():
		return cause{code: ReasonStopping}
	case m.unprotected:
		return cause{code: ReasonRunsUnprotected}
	case msg.Role != Secondary || msg.Seed != m.seed || m.torn || !m.heard():
		return cause{code: ReasonCopyInDoubt}
	case msg.VolumeLost || m.volumeLost():
		return cause{code: ReasonVolumeLost}
	}
	return cause{}
}

// switchover begins one, for a reason.
func (m *Machine) switchover(why cause) {
	if no := m.hindrance(); !no.none() {
		m.event(AboutCommand, ReasonSwitchoverRefused, no)
		return
	}
	m.ops++
	m.pausing, m.paused = m.ops, false
	m.change(AboutCommand, Pausing, ReasonSwitchoverBegins, why, "peer", m.cfg.Peer)
	m.emit(Pause{m.pausing})
}

// drained is why no copy stays here, or starts.
var drained = cause{code: ReasonHostDrained}

// drain keeps copies off this host, or lets them come again. A secondary stays
// until its primary goes on alone, which it asks for: that one may be dead.
func (m *Machine) drain(on bool) {
	if m.drained == on {
		return
	}
	m.drained, m.switchoverAt, m.idle, m.tell = on, m.now, false, true
	if on {
		m.wantStart = false
		m.event(AboutCommand, ReasonLeavesHost, cause{})
		return
	}
	m.event(AboutCommand, ReasonMayReturn, cause{})
}

// leave begins a switchover if this host is drained.
func (m *Machine) leave() bool {
	if !m.drained || m.now < m.switchoverAt || !m.hindrance().none() {
		return false
	}
	m.switchoverAt = m.now + m.cfg.MoveAgain
	m.switchover(drained)
	return true
}

// stayIdle tells once that a VM which could be started here isn't.
func (m *Machine) stayIdle(b Block) {
	if m.idle || b.Kind == Free || b.Kind == Solo && b.Owner != m.cfg.Self {
		return
	}
	m.idle = true
	m.event(AboutCommand, ReasonStartWithheld, drained, "block", b)
}

// testFailover drops this copy as if it had crashed.
func (m *Machine) testFailover() {
	if why := m.hindrance(); !why.none() {
		m.event(AboutCommand, ReasonFailoverTestRefused, why)
		return
	}
	m.hold = m.now + m.cfg.Grace
	m.halt(AboutCommand, ReasonFailoverTest, cause{})
}

// pausedAt takes in that the guest stands still.
func (m *Machine) pausedAt(in Paused) {
	if m.role == Pausing && in.Op == m.pausing && !m.paused {
		m.paused, m.logEnd = true, in.LSN
	}
}

// advancePausing has the block written once the secondary has executed all there is,
// at either level: what it would find out later could cost the guest's memory.
func (m *Machine) advancePausing() bool {
	if k, why := m.secondaryLost(); !why.none() {
		m.resolve(k, why)
		return true
	}
	msg := m.peer.msg
	executed := m.paused && m.progress.Verified >= m.logEnd
	switch {
	case msg.VolumeLost || m.volumeLost():
		m.resume(cause{code: ReasonVolumeLost})
	case executed && msg.Ready && msg.Role == Secondary && msg.Successor != 0:
		m.yield()
	case m.now-m.since <= m.cfg.PausePatience:
		return false
	case !m.paused:
		m.resume(cause{code: ReasonGuestBusy})
	case !executed:
		m.resume(cause{code: ReasonLogUnfinished})
	default:
		m.resume(cause{code: ReasonPeerNotReady})
	}
	return true
}

// resume gives the switchover up. The block was never asked for.
func (m *Machine) resume(why cause) {
	m.emit(Resume{})
	m.change(AboutRole, Primary, ReasonSwitchoverGivenUp, why)
}

// yield writes the PAIR block with the roles exchanged.
func (m *Machine) yield() {
	n := m.next(m.block, Pair, m.cfg.Peer)
	n.Secondary, n.Seed = m.cfg.Self, Seed{Incarnation: m.seedPeer, N: m.peer.msg.Successor}
	m.enter(Yielding, ReasonSwitchoverReady, cause{}, "peer", m.cfg.Peer)
	m.swapTo(n)
}

// yielded follows: the state at the log's end is that of the new seeding.
func (m *Machine) yielded() {
	m.former, m.seed, m.progress = m.seed, m.block.Seed, Progress{}
	m.wantStop = cause{}
	m.offerSuccessor()
	m.emit(Yield{m.seed})
	m.enter(Secondary, ReasonMovedAway, cause{}, "peer", m.cfg.Peer, "block", m.block)
}

// switchoverOverdue reports whether this copy has had its new role for some time, and the peer
// still has its old one. The peer learns of it from the volume, so it gets as long as any command
// before the volume counts as lost. Even then it may only be waiting for a flush: see probe.go.
func (m *Machine) switchoverOverdue() bool {
	patience := m.cfg.VolumeStale
	if m.peer.msg.VolumeLost {
		patience = m.cfg.LinkPatience
	}
	return (m.role == Primary || m.role >= Secondary && m.role <= Consuming) &&
		m.former != Seed{} && m.peer.msg.Seed != m.seed && m.now-m.since > patience
}

// offerSuccessor names the seeding that a switchover from the present one would
// begin. Each seeding has another one.
func (m *Machine) offerSuccessor() {
	m.seeds++
	m.successor, m.ready, m.registering, m.called = m.seeds, false, 0, false
}

// withdrawSuccessor forgets it: this copy holds no seeding any more.
func (m *Machine) withdrawSuccessor() {
	m.successor, m.ready, m.registering, m.called = 0, false, 0, false
	m.former = Seed{}
}

// given says that a block makes this copy the primary, by a switchover from the
// seeding that it holds.
func (m *Machine) given(b Block) bool {
	return m.successor != 0 && b.Kind == Pair && b.Owner == m.cfg.Self && b.Secondary == m.cfg.Peer &&
		b.Seed == Seed{Incarnation: m.incarnation, N: m.successor}
}

// attend does a secondary's part in a switchover: it gets ready,
// and looks at the block when its turn may have come.
func (m *Machine) attend() {
	msg := m.peer.msg
	ours := msg.Seed == m.seed
	if ours && msg.Role == Pausing && !m.ready && m.registering == 0 && m.now >= m.registerAt {
		m.ops++
		m.registering = m.ops
		m.emit(Register{m.ops})
	}
	called := msg.Seed == Seed{Incarnation: m.incarnation, N: m.successor}
	if called && !m.called || (called || ours && msg.Role == Yielding) && m.now >= m.lookAt && m.polling == 0 {
		m.called, m.lookAt = called, m.now+m.cfg.Retry
		m.read()
	}
}

func (m *Machine) registered(in Registered) {
	if m.registering == 0 || in.Op != m.registering {
		return
	}
	m.registering = 0
	if in.Err != nil {
		m.registerAt = m.now + m.cfg.Retry
		m.event(AboutVolume, ReasonWriteAwaited, because(in.Err))
		return
	}
	m.ready, m.tell = true, true
}

// takeOver makes the secondary the primary: the block says so.
func (m *Machine) takeOver() {
	if m.role == Diverged {
		m.halt(AboutDivergence, ReasonSwitchoverMissed, Diverge.cause(), "block", m.block)
		return
	}
	former := m.seed
	m.withdrawSuccessor()
	m.former, m.seed, m.seedPeer, m.progress = former, m.block.Seed, former.Incarnation, Progress{}
	m.final, m.reannounce = false, false
	m.emit(TakeOver{m.seed})
	m.emit(Reissue{})
	m.emit(GoLive{m.block.Epoch})
	m.emit(Announce{})
	m.enter(Primary, ReasonMovedHere, cause{}, "block", m.block)
}
