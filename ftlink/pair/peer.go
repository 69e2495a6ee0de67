package pair

import (
	"slices"
	"time"
)

// peerView is what a machine knows of the other host's copy.
type peerView struct {
	known bool
	msg   Message       // the newest
	heard time.Duration // when it came

	unplugged bool // the direct cable has lost its carrier

	pathSeq   [paths]uint64        // newest message that came over each path
	pathHeard [paths]time.Duration // when it came
}

// receive takes a message in. Foreign, late and repeated ones are dropped;
// the other path carries a copy of each. Incarnations have no order, so a new
// one is believed when the old one has fallen silent, or when the log stream
// says so: else a message that was long on its way could pass for a restart.
func (m *Machine) receive(in Received) {
	msg, path := in.Msg, max(in.Path, Direct)
	if msg.VM != m.cfg.VM || msg.From != m.cfg.Peer || msg.Role == 0 || msg.Role >= roles || path >= paths {
		return
	}
	m.hearRival(msg)
	p := &m.peer
	if p.known && msg.Incarnation == p.msg.Incarnation {
		p.hear(path, msg.Seq, m.now)
	}
	switch {
	case p.known && msg.Incarnation == p.msg.Incarnation && msg.Seq <= p.msg.Seq:
		return
	case p.known && msg.Incarnation != p.msg.Incarnation:
		if m.now-p.heard <= 2*m.cfg.Heartbeat {
			return
		}
		p.pathSeq = [paths]uint64{}
	}
	p.hear(path, msg.Seq, m.now)
	p.known, p.msg, p.heard = true, msg, m.now
	m.hearEcho(msg)
	m.witness.hear(msg, m.ops)
	if msg.Role.Live() || msg.Role == Secondary && m.role == Primary && msg.Seed == m.seed {
		m.agreed = max(m.agreed, min(msg.Epoch, m.block.Epoch))
	}
	if msg.Role.holds() {
		m.endVigil()
	}
	if msg.Seed == m.seed {
		m.former = Seed{} // it knows of the switchover that began this seeding
	}
	if m.seedPeer == msg.Incarnation && m.seed == msg.Seed && m.role.Live() {
		m.progress.Received = max(m.progress.Received, msg.Received)
		m.progress.Verified = max(m.progress.Verified, msg.Verified)
	}
	if m.role.owns() && msg.Role.owns() && msg.Epoch > m.block.Epoch && !m.witness.apart {
		m.suspectBlock(cause{ReasonPeerClaims, ValuesOf("peer", m.cfg.Peer, "peer_epoch", msg.Epoch)})
	}
}

// hear notes that a path works.
func (p *peerView) hear(path Path, seq uint64, now time.Duration) {
	if seq > p.pathSeq[path] {
		p.pathSeq[path], p.pathHeard[path] = seq, now
		p.unplugged = p.unplugged && path != Direct
	}
}

// linkVia notes which way the stream takes.
func (m *Machine) linkVia(p Path) {
	if p = max(p, Direct); p >= paths {
		return
	}
	changed := p != m.via
	m.via, m.viaAt = p, m.now
	switch {
	case !changed || !m.role.seeded():
	case p == Management:
		m.event(AboutLink, ReasonLogOverNetwork, cause{})
	default:
		m.event(AboutLink, ReasonLogOverCable, cause{})
	}
}

// linkSilent says that nothing came for as long as d over the path that the stream
// takes, in the present role, none if something did. The stream may not notice by itself.
func (m *Machine) linkSilent(d time.Duration) cause {
	if m.now-max(m.peer.pathHeard[m.via], m.since, m.viaAt) <= d {
		return cause{}
	}
	if m.via == Management {
		return cause{code: ReasonManagementSilent}
	}
	return cause{code: ReasonDirectLinkSilent}
}

// heard says that the peer isn't suspected.
func (m *Machine) heard() bool {
	return m.peer.known && m.now-m.peer.heard <= m.silenceLimit()
}

// silenceLimit is how long the peer may be silent. A stall neither closes the stream nor takes the
// carrier from the cable that the stream uses, so with either sign the short limit applies.
func (m *Machine) silenceLimit() time.Duration {
	short := time.Duration(m.cfg.SuspectAfter) * m.cfg.Heartbeat
	if m.cfg.Stall == 0 || !m.link || m.peer.unplugged && m.via == Direct {
		return short
	}
	return max(short, m.cfg.Stall+2*m.cfg.Heartbeat) // a stall may begin when a heartbeat is due
}

// beat sends a heartbeat on both paths.
func (m *Machine) beat() {
	m.tell, m.beatAt = false, m.now+m.cfg.Heartbeat
	m.sequence++
	msg := Message{
		VM: m.cfg.VM, From: m.cfg.Self, Incarnation: m.incarnation, Seq: m.sequence, Role: m.role,
		VolumeLost: m.volumeLost(), Drained: m.drained, Epoch: m.block.Epoch, Seed: m.seed,
	}
	if !m.role.Live() {
		msg.Received, msg.Verified = m.progress.Received, m.progress.Verified
		msg.Ready, msg.Successor = m.ready, m.successor
	}
	m.stamp(&msg)
	m.out = slices.Grow(m.out, int(paths-Direct))
	for p := Direct; p < paths; p++ {
		m.emit(Send{Path: p, Msg: msg})
	}
}
