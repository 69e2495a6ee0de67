package pair

import "time"

// A primary whose commands wait behind a long flush reports the volume as lost, while the
// secondary's reads are answered at once. A failover would only make that worse. So the secondary
// first flushes the volume itself, which takes at least as long as what the primary waits for, and
// takes over only if the primary still has no answer after that. A copy whose peer is late in
// completing a switchover does the same.

// probe is that flush.
type probe struct {
	op      uint64        // of the read that carries it; 0: none is under way
	startAt time.Duration // when it was issued, or after a failure when it is issued again
	until   time.Duration // by when the peer must have the volume again; 0: not known yet
}

// wantsProbe reports whether the peer holds the VM up, and a slow volume may be the cause.
func (m *Machine) wantsProbe() bool { return m.primaryLacksVolume() || m.switchoverOverdue() }

// primaryLacksVolume reports whether this is the secondary of a primary that waits for the volume.
func (m *Machine) primaryLacksVolume() bool {
	return m.role >= Secondary && m.role <= Consuming && m.peer.msg.VolumeLost && m.needsVolume(m.peer.msg.Role)
}

// needsVolume says that a primary in this role can't go on without the volume, and its secondary may.
func (m *Machine) needsVolume(r Role) bool {
	switch r {
	case Primary, Yielding, Resolving:
		return true
	case Pairing: // the swap took place, and the answer was lost
		return m.block.Kind == Pair && m.block.Seed == m.seed
	}
	return false
}

// startProbe makes the next read a probe if one is due, and reports whether it did.
func (m *Machine) startProbe() bool {
	if !m.wantsProbe() || m.probe.op != 0 || m.probe.until != 0 || m.now < m.probe.startAt {
		return false
	}
	m.probe = probe{op: m.ops + 1, startAt: m.now}
	return true
}

// probed takes the answer to a probe. After a slow one the peer gets more time: Linux's target
// drops a connection during a long flush, and the peer has to log in again.
func (m *Machine) probed(in ArbiterDone) {
	switch {
	case in.Op == 0 || in.Op != m.probe.op:
	case in.Answer == Unknown:
		m.probe = probe{startAt: m.now + m.cfg.VolumeCheck}
	default:
		m.probe = probe{until: m.now + m.cfg.VolumeCheck/2 + min(m.now-m.probe.startAt, m.cfg.Still)}
	}
}

// onlyWeReach says that the volume answers here, and has for so long that the
// peer would know if it answered there.
func (m *Machine) onlyWeReach() bool {
	return m.probe.until != 0 && m.now >= m.probe.until &&
		m.now-m.blockAt < 2*m.cfg.VolumeCheck && m.now-m.backAt > 2*m.cfg.VolumeCheck
}
