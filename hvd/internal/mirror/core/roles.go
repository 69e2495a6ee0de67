package core

import (
	"bytes"
	"errors"
	"slices"
)

// tell announces the disk's state, once that is durable. A stale disk is silent until it can
// follow a Sole one, since a Paired one would take its state for consent.
func (n *Node) tell() {
	h, p := n.h, n.link.peer
	if !n.up || n.next != nil || h.Stale && (h.State != Behind || p == nil || p.State != Sole) {
		return
	}
	m := Message{Kind: state, Header: &h, Failed: n.faulty, Data: encode(nil, n.own().proof)}
	m.Tag = uint32(len(m.Data))
	if h.State == Behind {
		m.Failed, m.Data = n.faulty || n.leaving, slices.Concat(n.marks.want, m.Data)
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
	if l.peer != nil && l.peer.Volume == n.h.Volume {
		n.meet(n.own(), l.peer)
	}
}

// meet is rule R9, and then what the disk's state calls for.
func (n *Node) meet(own, p *side) {
	switch {
	case own.Stale:
		n.meetStale(p)
	case own.stale(p):
		n.discredit(own.State == Sole) // it may have served since it was put back
	case own.State == Sole:
		n.meetSole(own, p)
	case own.State == Paired && !p.stale(own): // a stale disk may have been Sole since its image
		n.meetPaired(own, p)
	}
}

// meetStale has a stale disk follow a Sole one. If it is Sole itself, it may have data that the
// other one lacks, unless that one has gone on from it to a later term.
func (n *Node) meetStale(p *side) {
	switch {
	case p.State != Sole || n.h.State == Behind || n.h.Conflict:
	case n.h.State == Paired || p.Term > n.h.Term && p.Partner == n.h.Disk:
		n.yield()
	default:
		n.loseConflict()
	}
}

// meetPaired is rules R2 and R3 for a Paired disk.
func (n *Node) meetPaired(own, p *side) {
	switch {
	case p.State == Behind && p.Disk == n.h.Partner && p.Term <= n.h.Term:
		n.becomeSole()
	case p.Term > n.h.Term, // this disk has been replaced, and has come back
		p.Term == n.h.Term && p.State == Sole,
		p.Term == n.h.Term && p.State == Paired && own.losesTie(p):
		n.yield()
	}
}

// meetSole starts a resync. Only after a forced start can the other disk be newer, or Sole as well.
// Such disks never merge: one stops serving, until a person has erased either.
func (n *Node) meetSole(own, p *side) {
	switch {
	case p.Term > n.h.Term, p.Term == n.h.Term && p.State == Sole && !p.stale(own) && own.losesTie(p):
		n.loseConflict()
	case p.State != Behind:
	case n.h.Conflict && p.Disk != n.h.Partner:
		n.becomeSole()
	case n.serving && n.link.role == Detached && !p.failed:
		n.invite()
	}
}

// losesTie decides between two disks of one state and term. Of Sole ones it prefers the forced
// one. Of Paired ones it prefers one that works, and then one that can't be an image. Release 0.3.0
// doesn't know the latter rule. The lower ID decides the rest.
func (s *side) losesTie(other *side) bool {
	switch {
	case s.State == Sole && s.Forced != other.Forced:
		return other.Forced
	case s.State == Paired && s.failed != other.failed:
		return s.failed
	case s.State == Paired && other.Counts && s.Unbroken != other.Unbroken:
		return other.Unbroken
	}
	return bytes.Compare(other.Disk[:], s.Disk[:]) < 0
}

// loseConflict stops the disk's service, also for later starts.
func (n *Node) loseConflict() {
	if h := n.h; !h.Conflict {
		h.Conflict = true
		n.stop()
		n.change(h)
	}
}

// yield is rule R3.
func (n *Node) yield() {
	n.stop()
	n.become(Behind)
}

func (n *Node) becomeSole() { n.become(Sole) }

func (n *Node) become(s State) {
	h := n.h
	h.State, h.Conflict = s, false
	n.change(h)
}

// change ends the node's part on the stream, and saves a new state.
func (n *Node) change(h Header) {
	n.markRecent()
	l := n.link
	l.role, l.parting, l.counts, l.pass = Detached, false, false, nil
	n.fallback.parted = nil
	if n.h.State == Paired && h.State == Sole && !n.h.Stale {
		n.fallback.parted = n.own()
	}
	n.unbroken = false
	n.save(h)
}

// entered follows each header that has become durable.
func (n *Node) entered() {
	switch l := n.link; l.role {
	case pairing:
		h := n.h
		n.unbroken = true
		n.env.Send(Message{Kind: pair, Header: &h})
	case Resyncing: // only its partner has changed, and requests may be waiting for that one
		return
	case Receiving:
		if n.h.State == Paired {
			l.role, n.unbroken = Following, true
			n.marks.sweep(true, nil)
		}
		n.env.Send(Message{Kind: ack})
	default:
		n.tell()
	}
	if n.h.State != Sole {
		return
	}
	n.release()
	if !n.serving && !n.faulty && !n.h.Conflict && !n.h.Stale {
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
	needed = n.h.State == Paired && n.link.role == Detached && n.next == nil && !n.faulty && !n.leaving && !n.h.Stale
	return Claim{Disk: n.h.Disk, Voter: n.h.Voter, Term: n.h.Term}, needed
}

// Holds returns the vote that the witness must keep for this disk, by rule R11, or the zero Claim.
func (n *Node) Holds() (c Claim) {
	if n.h.State == Sole && !n.h.Stale && !n.h.Conflict {
		c, _ = n.Claim()
	}
	return c
}

// Granted takes the witness's grant, however old that is.
func (n *Node) Granted(c Claim) {
	if c.Disk == n.h.Disk && c.Term == n.h.Term && n.h.State == Paired && n.next == nil && !n.h.Stale {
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

// Grow has the leader pair with its follower again, with data of that size. Both disks must hold
// the same, durably, in the part that is added. A broken stream calls it off.
func (n *Node) Grow(size int64) {
	if n.link.role == Leading {
		n.link.size = min(size, MaxSize)
		n.NewTerm()
	}
}

// Distrust has the next resync compare all of a disk that has left the mirror. It reports false for
// any other disk.
func (n *Node) Distrust() bool {
	if n.h.State != Behind || n.h.Partial || n.link.role != Detached || n.next != nil {
		return false
	}
	n.marks.add(0, n.h.Size)
	n.change(n.h)
	n.advance()
	return true
}

// CanForce returns the error with which Force would refuse.
func (n *Node) CanForce(partial bool) error {
	switch {
	case n.h.Partial && !partial:
		return errors.New("its disk is in the middle of a resync, so its data is inconsistent: start the other host, or restore a backup")
	case n.faulty || n.next != nil:
		return errors.New("its disk has failed or doesn't answer")
	case n.link.role != Detached:
		return errors.New("the mirror is working")
	}
	return nil
}

// Force makes the disk Sole on a person's word that the other host is off. Partial is that person's
// consent to inconsistent data.
func (n *Node) Force(partial bool) error {
	if err := n.CanForce(partial); err != nil || n.h.State == Sole && n.serving {
		return err
	}
	n.becomeSole()
	*n.next = n.next.forced(n.record)
	if n.h.Partial { // no marks record where its resync had got to
		n.marks.add(0, n.h.Size)
	}
	n.advance()
	return nil
}

// forced returns the header of a disk whose start a person has forced. A partial disk takes the
// term of its resync's source, so that it wins a conflict with that one, as a complete disk does.
func (h Header) forced(r Record) Header {
	if h.Partial {
		h.Term = max(h.Term, r.Seen.Term)
	}
	h.State, h.Forced, h.Partial, h.Trailer = Sole, true, false, Trailer{Lead: h.Lead}
	return h
}
