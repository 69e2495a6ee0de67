package pair

import (
	"errors"
	"time"
)

// swap is a COMPARE AND WRITE whose outcome isn't known yet.
type swap struct {
	op       uint64
	old, new Block
	asked    time.Duration // of the first attempt
	until    time.Duration // when the lease of the new block would end
	retryAt  time.Duration // 0: an attempt is under way
}

var (
	errStrange = errors.New("the swap failed although the block holds what was expected")
	errOlder   = errors.New("it has an older state of the VM than this host has seen, as if it was restored from a copy")
)

// next returns the block that would follow b.
func (m *Machine) next(b Block, kind BlockKind, owner HostID) Block {
	m.nonces++
	nonce := Nonce{Incarnation: m.incarnation, N: uint64(m.nonces)}
	if kind == Solo && m.namesHeir() {
		nonce.N |= heirBits(m.cfg.Peer)
	}
	return Block{VM: m.cfg.VM, Kind: kind, Epoch: b.Epoch + 1, Owner: owner, Nonce: nonce}
}

// swapTo starts to replace the block that is known. It is tried until its
// outcome is known, and no other is begun before: the old block still being
// there proves nothing while an attempt may be on its way.
func (m *Machine) swapTo(n Block) {
	m.pending = &swap{old: m.block, new: n, asked: m.now, until: m.now + m.cfg.Lease}
	m.weighRival()
	if !m.lease.runs() {
		m.lease.renewAt = m.now + m.cfg.Renew
	}
	m.attempt()
}

func (m *Machine) attempt() {
	if m.swapping != 0 {
		m.pending.retryAt = m.now + m.cfg.Retry
		return
	}
	m.ops++
	m.pending.op, m.pending.retryAt = m.ops, 0
	m.swapping, m.askedAt = m.ops, m.now
	m.emit(Arbiter{Op: m.ops, Kind: Swap, Old: m.pending.old, New: m.pending.new})
}

// read asks for the block and returns the operation.
func (m *Machine) read() uint64 {
	m.ops++
	m.readAt = m.now + m.cfg.VolumeCheck
	m.polling, m.askedAt = m.ops, m.now
	m.emit(Arbiter{Op: m.ops, Kind: Read, Flush: m.ops == m.probe.op})
	return m.ops
}

// awaitsVolume reports whether an arbiter operation is under way.
func (m *Machine) awaitsVolume() bool { return m.polling != 0 || m.swapping != 0 }

// poll reads the block when that is due. On a slow volume, reads don't pile up.
func (m *Machine) poll() {
	if !m.wantsProbe() {
		m.probe = probe{}
	}
	if !m.awaitsVolume() && (m.startProbe() || m.now >= m.readAt) {
		m.read()
	}
}

// retry begins anew what failed and is due.
func (m *Machine) retry() {
	if p := m.pending; p != nil && p.retryAt != 0 && m.now >= p.retryAt {
		m.attempt()
	}
	if m.role == Fencing && !m.fencing && m.now >= m.fenceAt && !m.lease.over {
		m.fence()
	}
}

func (m *Machine) arbiterDone(in ArbiterDone) {
	switch in.Op {
	case m.polling:
		m.polling = 0
	case m.swapping:
		m.swapping = 0
	}
	m.probed(in)
	p := m.pending
	ours := p != nil && in.Op != 0 && in.Op == p.op
	decision := m.reading != 0 && in.Op >= m.reading // asked since the question came up
	if in.Answer == Unknown {
		m.trouble = in.Err
		if ours {
			p.retryAt = m.now + m.cfg.Retry
		}
		if decision {
			m.readAt = m.now + m.cfg.Retry
		}
		return
	}
	b := in.Block
	if in.Answer == Swapped {
		if !ours {
			m.readAt = m.now // a write from before a halt: see what it made
			return
		}
		b = p.new
	}
	if b.VM != m.cfg.VM {
		m.trouble = errors.New("the arbiter block belongs to VM " + b.VM.String())
		if ours {
			p.retryAt = m.now + m.cfg.Retry
		}
		return
	}
	if p != nil && !ours && (b == p.new || in.Op != 0 && m.swapping != 0) {
		// A read can't decide a swap: the block may be unflushed, or be overwritten by the swap.
		m.blockAt = m.now
		return
	}
	if in.Answer == Current {
		m.witness.read(in.Op, b)
		m.weighRival()
	}
	m.learn(b, ours || in.Op > m.learned)
	if ours && m.pending == p { // the block still holds what the swap expected
		m.trouble, p.retryAt = errStrange, m.now+m.cfg.Retry
	}
	if decision && m.reading != 0 {
		m.reading = 0
		m.decide()
	}
}

// decide goes on with what waited for the block to be read.
func (m *Machine) decide() {
	switch {
	case m.role == Claiming && m.pending == nil:
		m.decideClaim()
	case m.doubt:
		m.doubt = false
		m.open()
		m.event(AboutArbiter, ReasonOwnershipConfirmed, cause{}, "block", m.block)
	}
}

// learn takes in a block that was read; fresh says that it wasn't overtaken by the known one.
// Another copy's block can be undone, if its flush failed. One that this copy has won can't.
func (m *Machine) learn(b Block, fresh bool) {
	if !fresh && b.Epoch == m.block.Epoch {
		b = m.block // of two blocks that were both written, the later one counts
	}
	if b.Epoch < m.durable || b.Epoch < m.block.Epoch && !fresh {
		m.trouble = errOlder // told if it stays so
		return
	}
	if m.volumeLost() {
		m.backAt = m.now
	}
	before := m.block
	if before != b {
		m.newAt, m.learned = m.now, m.ops
	}
	m.block, m.blockAt = b, m.now
	if p := m.pending; p != nil {
		switch b {
		case p.old:
		case p.new:
			m.pending, m.durable = nil, b.Epoch
			m.beginLease(p)
			m.won()
		default:
			// A job may have held the stopped VM since the last read. The user's start still stands.
			again := m.role == Starting && p.old.Kind == Free && b.Kind == Free && m.wantStop.none()
			m.pending = nil
			m.beaten(b)
			m.wantStart = m.wantStart || again
		}
		return
	}
	switch {
	case m.role >= Secondary && m.role <= Consuming && m.given(b):
		m.takeOver()
	case m.role.owns() && before != b:
		m.beaten(b)
	}
}

// won follows a swap that took place.
func (m *Machine) won() {
	switch m.role {
	case Starting, Claiming:
		r := ReasonClaimWon
		if m.role == Claiming {
			r = ReasonTakingOver
		}
		m.enter(Fencing, r, cause{}, "block", m.block)
		m.fence()
	case Alone, Fencing:
		m.leased()
	case Pairing:
		m.enter(Primary, ReasonProtected, cause{}, "block", m.block)
	case Yielding:
		m.yielded()
	case Resolving:
		m.endSeed()
		m.open()
		m.enter(Alone, ReasonRunsAlone, cause{}, "block", m.block)
		m.holdSeed()
	case Stopping:
		switch {
		case m.anew && !m.wantStop.none(): // a user wants it off, and asked meanwhile
			m.anew = false
			m.stop()
		case m.block.Parked():
			m.halt(AboutArbiter, ReasonParked, cause{}, "block", m.block)
		case m.anew:
			m.halt(AboutArbiter, ReasonRestarting, cause{}, "block", m.block)
		default:
			m.halt(AboutArbiter, ReasonOff, cause{}, "block", m.block)
		}
	}
}

// beaten follows a block that somebody else wrote.
func (m *Machine) beaten(b Block) {
	if m.role == Starting {
		r := ReasonStartOvertaken
		if !m.wantStop.none() {
			r = ReasonStopOvertaken
		}
		m.boot, m.wantStop = false, cause{} // what was to be stopped doesn't run here
		m.change(AboutArbiter, Standby, r, cause{}, "block", b)
		return
	}
	if m.role == Claiming && m.given(b) {
		m.decideClaim()
		return
	}
	m.halt(AboutArbiter, ReasonOwnershipLost, cause{}, "block", b)
}

// suspectBlock has the block read because the other host may have won it.
func (m *Machine) suspectBlock(why cause) {
	if m.doubt {
		return
	}
	switch m.role {
	case Alone, Seeding, Gating:
		m.doubt = true
		m.emit(Gate{GateClosed})
		if m.role != Alone {
			m.abandonSeed(AboutArbiter, why)
		}
		m.event(AboutArbiter, ReasonOwnershipDoubted, why)
		m.reading = m.read()
	default: // what leaves was acknowledged, or nothing does
		m.readAt = m.now
	}
}

// volumeLost says that the volume hasn't answered for long, or isn't the peer's.
func (m *Machine) volumeLost() bool {
	return m.block.Epoch == 0 || m.witness.apart || m.now-max(m.blockAt, m.busyAt) > m.cfg.VolumeStale
}

func (m *Machine) checkVolume() {
	lost := m.volumeLost() && m.now-m.startedAt > m.cfg.VolumeStale
	if lost == m.lost {
		return
	}
	m.lost, m.tell = lost, true
	switch {
	case !lost:
		m.event(AboutVolume, ReasonVolumeBack, cause{})
	case m.witness.apart:
		m.event(AboutVolume, ReasonVolumeLost, because(errApart))
	case m.trouble != nil:
		m.event(AboutVolume, ReasonVolumeLost, because(m.trouble))
	default:
		m.event(AboutVolume, ReasonVolumeLost, cause{code: ReasonVolumeSilent})
	}
}
