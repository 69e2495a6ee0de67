package core

import (
	"bytes"
	"math/bits"
	"slices"
)

// maxReported bounds each list of a Progress.
const maxReported = 16

// Progress is how far a resync or a scrub is. Its lists have the offsets of the first such blocks.
type Progress struct {
	Scrub             bool
	Bytes, Left, Sent int64
	Running           int  // comparisons under way
	Exhausted         bool // Compare has nothing more to start
	Unreadable        []int64
	Mismatches        []int64
}

// pass compares blocks on both disks. A resync sends those that differ. A scrub can't tell which
// disk is right, so it only reports them; it repairs those that one disk can't read.
type pass struct {
	Progress
	todo   []uint64 // like marks.fine
	cursor int64    // the block at which to continue
	voter  ID       // of the term that follows a resync
	voted  uint64   // the latest term that this voter has granted
	// copies says that the follower's disk is new. Reading it first would halve the rate.
	copies bool
}

func (n *Node) newPass(scrub bool) {
	p := &pass{todo: slices.Clone(n.marks.fine)}
	if p.Scrub = scrub; scrub {
		for c, blocks := range n.marks.masks(0, n.h.Size) {
			p.todo[c] = blocks
		}
	}
	for _, blocks := range p.todo {
		p.Bytes += int64(bits.OnesCount64(blocks)) * n.marks.Block
	}
	p.Left, n.link.pass = p.Bytes, p
}

// Progress returns the leader's resync or scrub, if there is one.
func (n *Node) Progress() (Progress, bool) {
	if p := n.link.pass; p != nil {
		return p.Progress, true
	}
	return Progress{}, false
}

// invite begins rule R6.
func (n *Node) invite() {
	l := n.link
	n.marks.merge(l.peer.marks)
	l.covered = n.own().covers(l.peer)
	if !l.covered {
		n.marks.add(0, n.h.Size)
	}
	l.begin(inviting)
	n.env.Send(Message{Kind: invite})
}

// begin keeps what a resync needs of the partner's state.
func (l *link) begin(r Role) {
	l.role, l.partner, l.term, l.modern, l.peer = r, l.peer.Disk, l.peer.Term, l.peer.Counts, nil
}

// accept is the follower's side of invite and pair. It answers once its header is durable.
func (n *Node) accept(m Message) {
	h := n.h
	switch l := n.link; {
	case h.State != Behind || n.next != nil || n.faulty || (m.Kind == pair) != (l.role == Receiving), m.Kind == invite && l.peer == nil:
		n.hangUp()
		return
	case m.Kind == invite:
		l.begin(Receiving)
		h.Partial, n.record.At = true, 0
	default:
		h.State, h.Partial, h.Forced, h.Trailer = Paired, false, false, Trailer{}
		h.Term, h.Partner, h.Voter = m.Header.Term, m.Header.Disk, m.Header.Voter
		l.term = h.Term
		n.see(0)
	}
	n.resetRecent()
	n.save(h)
}

// accepted takes that answer. From now on, the follower says Behind only if it has yielded.
func (n *Node) accepted() {
	switch l := n.link; l.role {
	case inviting:
		// Generations would erase the reason for a whole comparison before its marks are durable.
		l.role, l.peer, l.counts = Resyncing, nil, l.modern && l.covered
		n.newPass(false)
		l.pass.copies = l.partner != n.h.Partner
	case pairing:
		l.role, l.pass, l.counts, l.term = Leading, nil, l.modern, n.h.Term
		n.see(0)
	}
}

// Scrub begins a comparison of both disks, or forgets one. Compare drives it.
func (n *Node) Scrub(on bool) {
	switch {
	case n.link.role != Leading:
	case on:
		n.newPass(true)
	default:
		n.link.pass = nil
	}
}

// Compare starts on the next run of blocks of the resync or scrub, and returns their number. The
// caller sets the pace.
func (n *Node) Compare() int64 {
	p, g := n.link.pass, n.marks.Geometry
	if p == nil {
		return 0
	}
	for c := p.cursor / g.Blocks; c < int64(len(p.todo)); c, p.cursor = c+1, (c+1)*g.Blocks {
		if rest := p.todo[c] >> (p.cursor % g.Blocks); rest != 0 {
			skip := bits.TrailingZeros64(rest)
			first, count := p.cursor+int64(skip), min(int64(bits.TrailingZeros64(^(rest>>skip))), g.Run)
			p.cursor = first + count
			n.sum(p, first*g.Block, count*g.Block)
			n.advance()
			return count
		}
	}
	p.Exhausted = true
	return 0
}

// Rewind has an exhausted resync try its unreadable blocks again.
func (n *Node) Rewind() {
	if p := n.link.pass; p != nil && p.Exhausted && p.Running == 0 {
		p.cursor, p.Exhausted, p.Unreadable = 0, false, nil
	}
}

func (n *Node) sum(p *pass, off, length int64) {
	p.Running++
	n.enqueue(&op{Request: &Request{Kind: Sum, Off: off, Len: min(length, n.h.Size-off)}, pass: p})
}

// compared decides what to do about a run, once it has been read.
func (n *Node) compared(o *op) {
	p, theirs, block := o.pass, o.reply, n.marks.Block
	o.phase = finishing
	switch {
	case p != n.link.pass || theirs == nil:
		o.Err = ErrStopped
	case (o.unreadable || theirs.Failed) && o.Len > block: // find the block
		o.Err = ErrStopped
		for at := int64(0); at < o.Len; at += block {
			n.sum(p, o.Off+at, block)
		}
	case o.unreadable:
		n.fetch(o)
	case p.copies:
		n.send(o, 0, o.Len)
	case theirs.Failed || len(theirs.Data) != len(o.sums):
		n.stats.RepairedPartner++
		n.send(o, 0, block)
	default:
		for i := 0; i < len(o.sums); i += sumSize {
			switch at := int64(i/sumSize) * block; {
			case bytes.Equal(o.sums[i:][:sumSize], theirs.Data[i:][:sumSize]):
			case p.Scrub:
				p.Mismatches = report(p.Mismatches, o.Off+at)
			default:
				n.send(o, at, block)
			}
		}
	}
}

// send copies a part of a run to the follower. Zeros don't cross the link.
func (n *Node) send(o *op, at, length int64) {
	data := o.Found[at:min(at+length, o.Len)]
	m := Message{Kind: Write, Off: o.Off + at, Len: int64(len(data)), Data: data}
	if data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1]) {
		m.Kind, m.Data = Zero, nil
	}
	o.pass.Sent += int64(len(m.Data))
	n.stats.Sent += int64(len(m.Data))
	n.onPartner(o, m)
}

func report(list []int64, off int64) []int64 {
	if len(list) == maxReported {
		return list
	}
	return append(list, off)
}

// summed ticks off a run. An unreadable block stays in a resync, which therefore doesn't end.
func (n *Node) summed(o *op) {
	p := o.pass
	p.Running--
	if o.Err == ErrUnreadable {
		p.Unreadable = report(p.Unreadable, o.Off)
	}
	if o.Err == nil || o.Err == ErrUnreadable && p.Scrub {
		n.stats.Compared += o.Len
		for c, blocks := range n.marks.masks(o.Off, o.Len) {
			p.todo[c] &^= blocks
			p.Left -= int64(bits.OnesCount64(blocks)) * n.marks.Block
		}
	}
}

// Pair begins rule R7, if the resync is complete. Requests wait meanwhile, for a flush of each
// disk: a Clean beforehand keeps that short. Voted is the latest term that the voter has granted.
// The new term exceeds it, since it may be above the disk's after a forced start with an old one.
func (n *Node) Pair(voter ID, voted uint64) {
	if l := n.link; l.role == Resyncing && l.pass.Left == 0 {
		l.role, l.pass.voter, l.pass.voted = pairing, voter, voted
		n.advance()
	}
}

// pairUp writes the leader's new header, once both disks have executed all that was started.
func (n *Node) pairUp() {
	if slices.ContainsFunc(n.ops, func(o *op) bool { return o.phase != queued }) {
		return
	}
	h := n.h
	h.Term = max(h.Term, n.link.pass.voted) + 1
	h.Lead = h.Term - n.link.term
	h.State, h.Partner, h.Voter, h.Forced = Paired, n.link.partner, n.link.pass.voter, false
	n.save(h)
}
