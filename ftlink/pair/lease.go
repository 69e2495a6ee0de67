package pair

import (
	"math"
	"time"
)

// A copy that runs the VM alone has a lease: effects may leave until a time by its own clock. Its heir, the other host, takes the VM over when
// that time is certainly past (heir.go). The lease begins when the copy first asks for the block, and lasts for Config.Lease. Two things extend it,
// because each makes the heir begin its wait anew:
//
//	a write of the counter   to Config.Lease after the write was asked for
//	an echo of the heir's    to Config.Lease after the heartbeat that the heir has heard; so a link that works one way extends nothing
//
// Both count only if they are known before the lease ends. A lease that has ended stays so, whatever comes later: the heir may have asked for the
// block by then, and its command may be on its way for any time. Only a swap of the block makes a new lease, and then the heir's swap fails.
//
// The counter is also written during the swap, whose flush may take longer than a lease. Where
// those writes wait behind the flush, as on Linux's target, no lease survives its swap. The copy
// then writes a block without an heir, which needs no lease, and names the heir again later.

const (
	// maxWasted is how many leases in a row may end unused before a copy does without an heir.
	maxWasted = 2
	// heirBackoff is how many times as long as its swap took a block without an heir stays. The
	// next attempt may silence the VM for two such swaps.
	heirBackoff = 10
)

// Forever is the end of the lease of a copy that needs none.
const Forever time.Duration = math.MaxInt64

// lease is what the owner of a block with an heir keeps.
type lease struct {
	until  time.Duration // 0: this copy needs no lease
	shown  time.Duration // the heir begins its wait no earlier
	over   bool          // a tick came at until or later
	unused bool          // it was over when it began, since the swap took so long
	wasted int           // leases in a row under which nothing could leave
	heirAt time.Duration // no heir is named before

	renewing uint64 // op of the Renew under way, 0: none
	asked    time.Duration
	renewAt  time.Duration
}

func (l *lease) runs() bool { return l.until != 0 && !l.over }

// heirFlag marks a nonce whose upper half names an heir. No earlier release counts that far.
const heirFlag = 1 << 63

// heirBits is the upper half of the nonce's counter in a block whose heir is h. The lowest bit of a host's number is always set.
func heirBits(h HostID) uint64 { return heirFlag | uint64(h)>>1<<32 }

// HasHeir says that the block's owner runs the VM alone and keeps a lease, so that its heir may start the VM when the owner is dead. A host of
// an earlier release writes no such block, nor does one without a partner. Of a block that is Off, the answer means nothing.
func (b Block) HasHeir() bool { return b.Kind == Solo && b.Nonce.N&heirFlag != 0 }

// Heir says that the block has an heir, and that this is h.
func (b Block) Heir(h HostID) bool { return b.HasHeir() && b.Nonce.N>>32 == heirBits(h)>>32 }

// namesHeir says that this copy's SOLO blocks have the peer as their heir.
func (m *Machine) namesHeir() bool {
	return m.cfg.Counter && m.cfg.Peer != m.cfg.Nobody && m.now >= m.lease.heirAt
}

// beginLease follows a swap that has taken place.
func (m *Machine) beginLease(s *swap) {
	l := &m.lease
	had := l.until != 0
	l.until, l.shown, l.over = 0, max(l.shown, s.asked), false
	switch {
	case m.block.HasHeir():
		m.leaseUntil(s.until)
		l.over = m.now >= l.until
	case had && m.role != Stopping:
		m.emit(Lease{Forever})
	}
	l.unused = l.over
	switch {
	case m.block.Kind != Solo:
		l.wasted, l.heirAt = 0, 0
	case l.heirAt == Forever:
		l.heirAt = m.now + heirBackoff*min(m.now-m.askedAt, heirBackoff*m.cfg.Still)
	}
}

func (m *Machine) leaseUntil(t time.Duration) {
	m.lease.until = t
	m.emit(Lease{t})
}

// keepLease comes at each tick. Only a tick extends the lease: at other inputs the machine doesn't know how late it is.
func (m *Machine) keepLease() {
	l := &m.lease
	l.over = l.until != 0 && m.now >= l.until
	until := l.shown + m.cfg.Lease
	if l.runs() && until >= l.until+m.cfg.Renew/2 { // not at each heartbeat
		m.leaseUntil(until)
	}
	if s := m.pending; s != nil && s.new.HasHeir() && m.now < s.until {
		s.until = max(s.until, until)
	} else if !l.runs() {
		return
	}
	if l.renewing == 0 && m.now >= l.renewAt {
		m.ops++
		l.renewing, l.asked, l.renewAt = m.ops, m.now, m.now+m.cfg.Renew
		m.emit(Renew{Op: m.ops, Count: Nonce{Incarnation: m.incarnation, N: m.ops}})
	}
}

func (m *Machine) renewed(in Renewed) {
	l := &m.lease
	if in.Op != l.renewing || in.Op == 0 {
		return
	}
	l.renewing = 0
	if in.Err != nil {
		l.renewAt = m.now + m.cfg.Renew/4
		return
	}
	l.shown = max(l.shown, l.asked)
}

// stamps says that the heartbeats of a copy in this role have a stamp, for the heir to echo.
func (r Role) stamps() bool { return r == Alone || r == Seeding }

// echoes says that those of a copy in this role have the last stamp that it has heard.
func (r Role) echoes() bool { return r == Standby || r == Receiving }

// stampBase is added to the time in a stamp, so that no process takes another one's stamp for its own.
func (m *Machine) stampBase() uint64 { return m.incarnation * 0x9e3779b97f4a7c15 }

// stamp puts a stamp or its echo into a heartbeat, in roles that have no other use for that field.
func (m *Machine) stamp(msg *Message) {
	switch {
	case !m.cfg.Counter:
	case m.role.stamps() && m.lease.until != 0:
		msg.Successor = m.stampBase() + uint64(m.now)
	case m.role.echoes() && m.peer.msg.Role.stamps():
		msg.Successor = m.peer.msg.Successor
	}
}

// hearEcho takes the echo in a heartbeat of the heir's.
func (m *Machine) hearEcho(msg Message) {
	sent := time.Duration(msg.Successor - m.stampBase())
	if msg.Role.echoes() && m.block.Heir(m.cfg.Peer) && sent <= m.now {
		m.lease.shown = max(m.lease.shown, sent)
	}
}

// leaseAnew swaps this copy's SOLO block for the next one when the lease has ended, or when the block's heir isn't the peer any more. It says
// whether it has begun that.
func (m *Machine) leaseAnew() bool {
	otherHeir := m.role == Alone && m.block.HasHeir() != m.namesHeir() || m.block.HasHeir() && !m.block.Heir(m.cfg.Peer)
	if m.pending != nil || !m.lease.over && !otherHeir {
		return false
	}
	if m.role != Fencing {
		m.emit(Gate{GateClosed})
	}
	switch {
	case m.lease.unused:
	case m.lease.over:
		why := cause{code: ReasonCounterUnwritten}
		if m.role.seeded() {
			m.abandonSeed(AboutArbiter, why)
		}
		m.event(AboutArbiter, ReasonLeaseEnded, why)
	case m.lease.until == 0: // the swap may take place, and its answer come late
		m.lease.shown = m.now
		m.leaseUntil(m.now + m.cfg.Lease)
	}
	m.countWasted()
	m.swapTo(m.next(m.block, Solo, m.cfg.Self))
	return true
}

// countWasted gives up the heir when leases keep ending before anything could leave.
func (m *Machine) countWasted() {
	l := &m.lease
	switch {
	case !l.over:
	case !l.unused && m.role != Fencing:
		l.wasted = 0
	case l.wasted+1 < maxWasted:
		l.wasted++
	default:
		l.heirAt = Forever // until the swap is over
		m.event(AboutArbiter, ReasonLeaseWaived, cause{}, "peer", m.cfg.Peer)
	}
}

// leased follows the swap that leaseAnew began.
func (m *Machine) leased() {
	switch {
	case m.lease.over:
	case m.role == Alone:
		m.open()
		m.emit(Announce{})
		m.event(AboutArbiter, ReasonOwnershipConfirmed, cause{}, "block", m.block)
	case !m.fencing:
		m.fence()
	}
}

// open lets everything leave, unless this copy waits to learn whether it has the block.
func (m *Machine) open() {
	if !m.doubt && !m.lease.over && m.pending == nil {
		m.emit(Gate{GateOpen})
	}
}
