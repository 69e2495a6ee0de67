package pair

import "time"

// A standby is the heir of a VM that its peer runs alone. It starts the VM from its disk when, for one and the same Config.Still by its own clock,
//
//   - the block has stayed the same,
//   - no copy with state was heard on any path,
//   - and the counter has stood still: a read that was asked for at the end of that time has found what one found that was answered before its beginning.
//
// Then the owner's lease has ended (lease.go). The wait begins anew whenever this host has not seen the volume all the while: the owner may have
// been kept from it, too, and a volume that has restarted may have lost a write of the counter.

// vigil is how long the owner has shown no life.
type vigil struct {
	block  Block   // that it is about; Epoch 0: the wait has to begin anew
	seen   Counted // the last read that went well
	seenAt time.Duration
	since  time.Duration // of the first tick after the counter was found so; 0: that is yet to come
	over   bool          // the wait is over

	reading uint64 // op of the ReadCounter under way, 0: none
	asked   time.Duration
	readAt  time.Duration
	told    Reason // to people, last
}

// keepsVigil says that this copy is the heir of a VM whose owner isn't heard to have it. The owner
// needn't be the peer any more: a dead host may be replaced before its VMs were started here.
func (m *Machine) keepsVigil() bool {
	b := m.block
	others := b.Owner == m.cfg.Peer || b.Owner != m.cfg.Self && !b.Off()
	return m.cfg.Counter && m.role == Standby && !m.drained && !m.parked && others && b.Heir(m.cfg.Self) &&
		(!m.heard() || !m.peer.msg.Role.holds())
}

// endVigil has the wait begin anew.
func (m *Machine) endVigil() {
	v := &m.vigil
	v.block, v.over, v.told = Block{}, false, ""
}

// watchOwner comes at each tick. Only a tick begins the wait: at other inputs the machine doesn't know how late it is.
func (m *Machine) watchOwner() {
	v := &m.vigil
	if !m.keepsVigil() {
		if v.block.Epoch != 0 {
			m.endVigil()
		}
		return
	}
	if v.since == 0 {
		v.since = m.now
	}
	if v.reading == 0 && m.now >= v.readAt {
		m.ops++
		v.reading, v.asked, v.readAt = m.ops, m.now, m.now+m.cfg.VolumeCheck
		m.emit(ReadCounter{m.ops})
	}
}

func (m *Machine) counted(in Counted) {
	v := &m.vigil
	if in.Op != v.reading || in.Op == 0 {
		return
	}
	if v.reading = 0; in.Err != nil || !m.keepsVigil() {
		return
	}
	unbroken := v.block == m.block && v.seen.Login == in.Login && m.now-v.seenAt <= m.cfg.VolumeStale
	moved := v.seen.Mark != in.Mark
	v.seen, v.seenAt = in, m.now
	if !unbroken || moved {
		v.block, v.since, v.over = m.block, 0, false
		if unbroken && v.told != ReasonOwnerLives {
			v.told = ReasonOwnerLives
			m.event(AboutSuspicion, v.told, cause{}, "peer", m.cfg.Peer)
		}
		return
	}
	switch still := v.asked - v.since; {
	case v.since == 0:
	case still >= m.cfg.Still:
		v.over = true
	case still >= 2*m.cfg.Renew && v.told != ReasonOwnerStill:
		v.told = ReasonOwnerStill
		m.event(AboutSuspicion, v.told, cause{}, "peer", m.cfg.Peer, "time", m.cfg.Still)
	}
}

// inherits says that the owner is dead, or lets nothing out any more.
func (m *Machine) inherits() bool { return m.vigil.over && m.vigil.block == m.block && m.keepsVigil() }

// OwnerLives says that the peer isn't heard to run the VM, and that its counter has moved within the last few seconds.
func (m *Machine) OwnerLives() bool {
	return m.vigil.told == ReasonOwnerLives && m.now-m.vigil.seenAt <= m.cfg.VolumeStale
}
