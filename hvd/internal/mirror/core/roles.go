package core

import (
	"bytes"
	"errors"
)

// tell announces the disk's state, once that is durable.
func (n *Node) tell() {
	if !n.up || n.next != nil {
		return
	}
	h := n.h
	m := Message{Kind: state, Header: &h, Failed: n.faulty}
	if h.State == Behind {
		m.Failed, m.Data = n.faulty || n.leaving, n.marks.want
	}
	n.env.Send(m)
}

// decide acts on what the partner has said on this stream, and on planned stops.
func (n *Node) decide() {
	l := n.link
	switch {
	case l.role == pairing && n.h.State == Sole:
		n.pairUp()
	case l.role == Leading && (n.leaving || l.parting):
		n.clean(true) // so that the returning host has little to compare; handOver follows
	case l.role == Following && n.leaving && !l.parting:
		l.parting = true
		n.env.Send(Message{Kind: leave})
	case l.role == Receiving && n.leaving:
		n.hangUp()
	}
	if l.peer == nil || l.peer.Header.Volume != n.h.Volume {
		return
	}
	switch n.h.State {
	case Paired:
		n.meetPaired(l.peer.Header, l.peer.Failed)
	case Sole:
		n.meetSole(l.peer.Header, l.peer.Failed)
	}
}

// meetPaired is rules R2 and R3 for a Paired disk.
func (n *Node) meetPaired(p *Header, failed bool) {
	switch {
	case p.State == Behind && p.Disk == n.h.Partner && p.Term <= n.h.Term:
		n.becomeSole()
	case p.Term > n.h.Term, // this disk has been replaced, and has come back
		p.Term == n.h.Term && p.State == Sole,
		p.Term == n.h.Term && p.State == Paired && losesTie(n.faulty, failed, n.h.Disk, p.Disk):
		n.yield()
	}
}

// meetSole starts a resync. Only after a forced start can the other disk be newer, or Sole as well.
// Such disks never merge: one stops serving, until a person has erased either.
func (n *Node) meetSole(p *Header, failed bool) {
	switch {
	case p.Term > n.h.Term,
		p.Term == n.h.Term && p.State == Sole && losesTie(!n.h.Forced, !p.Forced, n.h.Disk, p.Disk):
		n.conflict = true
		n.stop()
	case p.State != Behind:
	case n.conflict:
		n.conflict = false
		n.becomeSole()
	case n.serving && n.link.role == Detached && !failed:
		n.invite()
	}
}

// losesTie prefers the disk without a handicap, and then the one with the lower ID.
func losesTie(handicap, otherHandicap bool, id, other ID) bool {
	if handicap != otherHandicap {
		return handicap
	}
	return bytes.Compare(other[:], id[:]) < 0
}

// yield is rule R3.
func (n *Node) yield() {
	n.stop()
	n.become(Behind)
}

func (n *Node) becomeSole() { n.become(Sole) }

func (n *Node) become(s State) {
	h := n.h
	h.State = s
	n.link.role, n.link.parting, n.link.pass = Detached, false, nil
	n.save(h)
}

// entered follows each header that has become durable.
func (n *Node) entered() {
	switch l := n.link; l.role {
	case pairing:
		h := n.h
		n.env.Send(Message{Kind: pair, Header: &h})
	case Receiving:
		if n.h.State == Paired {
			l.role = Following
			n.marks.sweep(true)
		}
		n.env.Send(Message{Kind: ack})
	default:
		n.tell()
	}
	if n.h.State != Sole {
		return
	}
	n.release()
	if !n.serving && !n.faulty && !n.conflict {
		n.serving = true
		n.env.Serve(true)
	}
}

// handOver is the leader's decision on a planned stop, its own or the follower's.
func (n *Node) handOver() {
	switch {
	case n.link.parting:
		n.link.role = parting
		n.env.Send(Message{Kind: dismiss})
	case n.leaving:
		n.yield()
	}
}

// Claim returns what to ask the witness for, if the disk needs a grant to continue.
func (n *Node) Claim() (c Claim, needed bool) {
	needed = n.h.State == Paired && n.link.role == Detached && n.next == nil && !n.faulty && !n.leaving
	return Claim{Disk: n.h.Disk, Voter: n.h.Voter, Term: n.h.Term}, needed
}

// Granted takes the witness's grant, however old that is.
func (n *Node) Granted(c Claim) {
	if c.Disk == n.h.Disk && c.Term == n.h.Term && n.h.State == Paired && n.next == nil {
		n.becomeSole()
	}
	n.advance()
}

// Leave begins a planned stop, or calls it off. The host may stop once its disk is Behind.
func (n *Node) Leave(on bool) {
	n.leaving = on
	if n.h.State == Behind && n.link.role == Detached {
		n.tell()
	}
	n.advance()
}

// NewTerm has the leader dismiss its follower and pair with it again, to change the witness.
func (n *Node) NewTerm() {
	n.link.parting = n.link.parting || n.link.role == Leading
	n.advance()
}

// CanForce returns the error with which Force would refuse.
func (n *Node) CanForce() error {
	switch {
	case n.h.Partial:
		return errors.New("its disk is in the middle of a resync, so its data is inconsistent: start the other host, or restore a backup")
	case n.faulty || n.next != nil:
		return errors.New("its disk has failed or doesn't answer")
	case n.link.role != Detached:
		return errors.New("the mirror is working")
	}
	return nil
}

// Force makes the disk Sole on a person's word that the other host is off.
func (n *Node) Force() error {
	if err := n.CanForce(); err != nil || n.h.State == Sole && n.serving {
		return err
	}
	n.conflict = false
	n.becomeSole()
	n.next.Forced = true
	n.advance()
	return nil
}
