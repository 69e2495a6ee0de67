// Package detour decides what a secondary's network port does for the guest, so that clients wait
// no longer than the VM is away.
//
// # Place
//
// Pure. hvd/vmproc feeds a Policy with frames, heartbeats and both hosts' carriers, and carries out
// each Step. It needs no knowledge of TCP.
//
// # Rules
//
//   - Keep: a secondary keeps the guest's frames that arrive at its port, and the guest gets them
//     at the takeover.
//   - Draw: when the primary is silent, the secondary announces the guest's addresses, so that the
//     clients' first retransmissions come to it. It can't rely on flooding: a host that hangs keeps
//     its link, and this host's own bridge drops frames for addresses that it knows at its uplink.
//   - Detour: a primary without a carrier sends and receives through its secondary's port.
//
// # Why a false suspicion is harmless
//
// A secondary that has attracted the guest's addresses relays their frames to the primary until it
// has seen them come from elsewhere. No timeout ends that, because on a starved host any timeout is
// too short. A primary that sees a draw announces the guest again, as soon as it may send.
package detour

import (
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/event"
)

const (
	// movesPerMinute bounds the draws, and also the detours. Each moves an address to another switch
	// port and back, and some switches block an address that moves often.
	movesPerMinute = 3
	// relayAfter is how long relaying goes on once the addresses seem to be back. The frame that
	// showed this may have crossed the draw, and the primary's next announcement takes up to 4 s.
	relayAfter = 5 * time.Second
	// keptWhileHeard is how long a frame is kept although the primary is heard. That may have lost
	// its carrier without knowing it yet.
	keptWhileHeard = 2 * time.Second
	// maxAge is the age above which the guest gets no frame.
	maxAge = 30 * time.Second
)

// Class is what a frame at a secondary's port has to do with the guest.
type Class int

// The classes.
const (
	ToOther   Class = iota // the switch has flooded it
	ToGuest                // to one of its cards, or to an address that it bridges
	ToAll                  // a broadcast or multicast
	FromGuest              // the primary has sent it
)

// Policy is that of one replica. Its zero value has no guest, and needs only a Heartbeat.
type Policy struct {
	Heartbeat time.Duration

	role   role
	own    wire.Port
	cutOff bool // own.Carrier is known to be false, and not just unknown
	peer   wire.Port
	linked bool // there is a stream to the peer
	// peerReclaims is false beside release 0.3.0, which wouldn't undo a draw.
	peerReclaims bool

	stepped, heard time.Duration
	silence        time.Duration // of the primary, without the time that this host stood still

	attracts   bool // switches may send the guest's frames to this secondary
	relayUntil time.Duration

	draws, detours budget
	toGuest, rest  queue // apart, so that a broadcast storm pushes out no client's frame
}

type role int

const (
	absent role = iota
	following
	live
)

// Step is what has to be done.
type Step struct {
	// Port is this host's, which the peer has to know. With Detour, the guest's frames go there.
	Port  wire.Port
	Draw  bool
	Relay []event.Entry // frames for the primary
}

// Follow takes that the guest is a secondary. After a switchover its addresses are still here.
func (p *Policy) Follow(now time.Duration) {
	p.attracts = p.attracts || p.role == live
	p.role, p.own.Detour = following, false
	p.Heard(now)
}

// GoLive takes that the guest runs here, and returns the frames that were kept for it.
func (p *Policy) GoLive(now time.Duration) []event.Entry {
	p.role, p.attracts, p.relayUntil = live, false, 0
	p.rest.dropBefore(now - maxAge)
	p.toGuest.dropBefore(now - maxAge)
	return slices.Concat(p.rest.take(), p.toGuest.take())
}

// Halt takes that the guest and its port are gone.
func (p *Policy) Halt() {
	p.role, p.own, p.cutOff = absent, wire.Port{}, false
	p.attracts, p.relayUntil = false, 0
	p.toGuest, p.rest = queue{}, queue{}
}

// Carrier takes whether the guest's port on this host reaches a switch.
func (p *Policy) Carrier(has bool) { p.own.Carrier, p.cutOff = has, !has }

// LinkUp takes a new stream to the peer, which may be another process than before.
func (p *Policy) LinkUp() { p.linked, p.peerReclaims = true, false }

// LinkDown takes the end of the stream.
func (p *Policy) LinkDown() { p.linked, p.peer = false, wire.Port{} }

// Peer takes the peer's report on its port.
func (p *Policy) Peer(port wire.Port) { p.peer, p.peerReclaims = port, true }

// Heard takes a heartbeat of a peer whose guest is live.
func (p *Policy) Heard(now time.Duration) { p.heard, p.stepped, p.silence = now, now, 0 }

// Receive takes a frame that has arrived at a secondary's port.
func (p *Policy) Receive(now time.Duration, frame event.Entry, class Class) {
	switch {
	case p.role != following:
	case class == ToGuest:
		p.toGuest.add(now, frame, maxToGuest)
	case class == ToAll || p.peer.Detour: // on a detour, this port is the guest's only one
		p.rest.add(now, frame, maxRest)
	case class == FromGuest && p.attracts:
		p.attracts, p.relayUntil = false, now+relayAfter
	}
}

// Step is called after each input, and several times a heartbeat.
func (p *Policy) Step(now time.Duration) (s Step) {
	// A host that stood still has yet to read the heartbeats of that time.
	p.silence += min(now-p.stepped, p.Heartbeat)
	p.stepped = now
	switch {
	case p.role == live:
		p.own.Detour = p.cutOff && p.peer.Carrier && (p.own.Detour || p.detours.spend(now))
	case p.role == absent:
	case p.silence >= p.Heartbeat*5/2: // in time for TCP's first retransmission, after 200 ms
		// Nothing is relayed now: a stream whose reader hangs would fill up, and be given up.
		s.Draw = !p.attracts && p.peerReclaims && p.own.Carrier && p.draws.spend(now)
		p.attracts = p.attracts || s.Draw
	default:
		// The primary's own announcement would have to wait for the output rule.
		s.Draw = p.peer.Detour && !p.attracts
		p.attracts = p.attracts || s.Draw
		s.Relay = p.relay(now)
	}
	s.Port = p.own
	return s
}

// relay returns the frames that a primary which is heard can't have got by itself, and drops those
// that it has.
func (p *Policy) relay(now time.Duration) (frames []event.Entry) {
	if p.peer.Detour {
		frames = p.rest.take()
	}
	if p.linked && (p.attracts || now < p.relayUntil) {
		frames = append(frames, p.toGuest.take()...)
	}
	p.rest.dropBefore(p.heard - p.Heartbeat)
	p.toGuest.dropBefore(p.heard - keptWhileHeard)
	return frames
}

// budget holds the times of the last minute's moves.
type budget []time.Duration

// spend reports whether another move is allowed, and counts it if so.
func (b *budget) spend(now time.Duration) bool {
	*b = slices.DeleteFunc(*b, func(at time.Duration) bool { return now-at > time.Minute })
	if len(*b) >= movesPerMinute {
		return false
	}
	*b = append(*b, now)
	return true
}
