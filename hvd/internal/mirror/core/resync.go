package core

import (
	"bytes"
	"errors"
	"math/bits"
	"slices"
)

// maxRepairs bounds the runs that Repair has under way.
const maxRepairs = 16

// Progress is how far a resync or a scrub is.
type Progress struct {
	Scrub             bool
	Bytes, Left, Sent int64
	Running           int   // comparisons under way
	Exhausted         bool  // Compare has nothing more to start
	Done              int64 // of a scrub: all below this offset is done
}

// Findings are the offsets of blocks that comparisons could do nothing about.
type Findings struct {
	Unreadable []int64
	Mismatches []int64 // in a resync, the disputed blocks that hold it up
}

// TakeFindings returns those since its last call. The caller bounds them by calling it whenever it
// starts comparisons.
func (n *Node) TakeFindings() (f Findings) {
	f, n.findings = n.findings, f
	return f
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

// pending reports whether a part of the range is yet to be compared.
func (p *pass) pending(g Geometry, e Extent) bool {
	for c, blocks := range g.Masks(e.Off, e.Len) {
		if p.todo[c]&blocks != 0 {
			return true
		}
	}
	return false
}

// runs reports whether a comparison is still wanted.
func (n *Node) runs(p *pass) bool {
	return p == n.link.pass || p == &n.link.repairs && n.link.role == Leading
}

func (n *Node) begin(p *pass) {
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
	l.covered = n.own().covers(l.peer)
	// All that a partial disk has marked since the last stream is for an image of this one.
	if !l.covered || !l.peer.Partial || l.peer.Disk != n.resumes {
		l.merged, n.resumes = l.peer.marks, ID{}
		n.marks.merge(l.merged)
	}
	if !l.covered {
		n.marks.add(0, n.h.Size)
	}
	if f := &n.fallback; f.follows(l.peer.Disk) && !f.covers(l.peer, n.record.Shared) {
		f.parted = nil // the resync will hide that the disk has gone back
	}
	l.begin(inviting)
	n.env.Send(Message{Kind: invite})
}

// begin keeps what a resync needs of the partner's state.
func (l *link) begin(r Role) {
	p := l.peer
	l.role, l.partner, l.term, l.shared, l.modern, l.peer = r, p.Disk, p.Term, p.Shared, p.Counts, nil
}

// accept is the follower's side of invite and pair. It answers once its header is durable.
func (n *Node) accept(m Message) {
	h := n.h
	switch l := n.link; {
	case h.State != Behind || n.next != nil || n.faulty || (m.Kind == pair) != (l.role == Receiving), m.Kind == invite && l.peer == nil:
		n.hangUp()
		return
	case m.Kind == invite:
		h.Size = max(h.Size, l.peer.Size) // it may have missed the pairing that grew the data
		l.begin(Receiving)
		h.Partial, n.record.At = true, 0
	default:
		h.State, h.Partial, h.Forced, h.Trailer = Paired, false, false, Trailer{}
		h.Term, h.Partner, h.Voter = m.Header.Term, m.Header.Disk, m.Header.Voter
		h.Size, l.term = max(h.Size, m.Header.Size), h.Term
		n.fallback, n.resumes = newFallback(n.marks.Geometry), ID{}
		n.see(0)
	}
	n.marks.grow(h.Size)
	n.resetRecent()
	n.save(h)
}

// accepted takes that answer. From now on, the follower says Behind only if it has yielded.
func (n *Node) accepted() {
	switch l := n.link; l.role {
	case inviting:
		l.role, l.peer, l.counts = Resyncing, nil, l.modern
		n.begin(&pass{todo: slices.Clone(n.marks.fine), copies: l.partner != n.h.Partner || l.term == 0})
		// Once all chunks are durably marked, the marks cover this disk, and may be cleared for it.
		if h := n.h; l.modern && !l.covered {
			h.Partner, h.Lead = l.partner, h.Term-l.term
			n.save(h)
		}
	case pairing:
		l.role, l.pass, l.counts, l.merged, l.term = Leading, nil, l.modern, nil, n.h.Term
		n.see(0)
	}
}

// Scrub begins a comparison of both disks from an offset on. Compare drives it.
func (n *Node) Scrub(from int64) {
	if n.link.role != Leading {
		return
	}
	p := &pass{Progress: Progress{Scrub: true, Done: from}, todo: make([]uint64, len(n.marks.fine))}
	for c, blocks := range n.marks.Masks(from, n.h.Size-from) {
		p.todo[c] = blocks
	}
	n.begin(p)
}

// EndScrub forgets the scrub.
func (n *Node) EndScrub() {
	if n.link.role == Leading {
		n.link.pass = nil
	}
}

// Repair has the leader scrub one range, so that it is rewritten on a disk that can't read it. It
// does nothing while many repairs are under way.
func (n *Node) Repair(e Extent) {
	p, g := &n.link.repairs, n.marks.Geometry
	p.Scrub = true
	end := min(divideUp(e.Off+e.Len, g.Block)*g.Block, n.h.Size)
	for at := max(0, e.Off) / g.Block * g.Block; at < end && n.runs(p) && p.Running < maxRepairs; at += g.Run * g.Block {
		n.sum(p, at, min(g.Run*g.Block, end-at))
	}
	n.advance()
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

// Rewind has an exhausted resync try its unreadable and disputed blocks again.
func (n *Node) Rewind() {
	if p := n.link.pass; p != nil && p.Exhausted && p.Running == 0 {
		p.cursor, p.Exhausted = 0, false
	}
}

// sum compares a run. In a scrub only single blocks are repaired, so only those need the range lock.
func (n *Node) sum(p *pass, off, length int64) {
	p.Running++
	r := &Request{Kind: Sum, Off: off, Len: min(length, n.h.Size-off)}
	n.enqueue(&op{Request: r, pass: p, passable: p.Scrub && r.Len > n.marks.Block})
}

// compared decides what to do about a run, once it has been read.
func (n *Node) compared(o *op) {
	p, theirs, block := o.pass, o.reply, n.marks.Block
	o.phase = finishing
	switch {
	case !n.runs(p) || theirs == nil:
		o.Err = ErrStopped
	case (o.passed || o.unreadable || theirs.Failed || !p.copies && n.disputed(o.extent())) && o.Len > block: // find the block
		o.Err = ErrStopped
		for at := int64(0); at < o.Len; at += block {
			n.sum(p, o.Off+at, block)
		}
	case o.unreadable:
		n.fetch(o)
	case p.copies:
		n.send(o, 0, o.Len)
	case n.disputed(o.extent()) && !bytes.Equal(o.sums, theirs.Data):
		n.spare(o)
	case theirs.Failed || len(theirs.Data) != len(o.sums):
		if theirs.Len == 0 {
			n.stats.RepairedPartner++
		}
		n.send(o, 0, block)
	default:
		for i := 0; i < len(o.sums); i += sumSize {
			switch at := int64(i/sumSize) * block; {
			case bytes.Equal(o.sums[i:][:sumSize], theirs.Data[i:][:sumSize]):
			case p.Scrub:
				n.mismatch(o.Off + at)
			default:
				n.send(o, at, block)
			}
		}
	}
}

// errDisputed keeps a block in a resync.
var errDisputed = errors.New("disputed")

// spare is rule R14 for a disputed block. A resync sends only the sectors that have been written
// since the disks parted. If it doesn't know which those are, it waits for the owner's choice.
func (n *Node) spare(o *op) {
	switch sector := n.marks.Sector; {
	case o.pass.Scrub:
		n.mismatch(o.Off)
	case !n.fallback.follows(n.link.partner):
		n.mismatch(o.Off)
		o.Err = errDisputed
	default:
		for at := int64(0); at < o.Len; at += sector {
			if n.fallback.lacks(Extent{o.Off + at, sector}) {
				n.send(o, at, sector)
			}
		}
	}
}

func (n *Node) mismatch(off int64) { n.findings.Mismatches = append(n.findings.Mismatches, off) }

// Zeros reports whether data, which isn't empty, has only zeros.
func Zeros(data []byte) bool { return data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1]) }

// send copies a part of a run to the follower. Zeros don't cross the link.
func (n *Node) send(o *op, at, length int64) {
	data := o.Found[at:min(at+length, o.Len)]
	m := Message{Kind: Write, Off: o.Off + at, Len: int64(len(data)), Data: data}
	if Zeros(data) {
		m.Kind, m.Data = Zero, nil
	}
	o.pass.Sent += int64(len(m.Data))
	n.stats.Sent += int64(len(m.Data))
	n.onPartner(o, m)
}

// summed ticks off a run. An unreadable block stays in a resync, which therefore doesn't end.
func (n *Node) summed(o *op) {
	p := o.pass
	p.Running--
	if o.Err == ErrUnreadable {
		n.findings.Unreadable = append(n.findings.Unreadable, o.Off)
	}
	if p.todo == nil || o.Err != nil && (o.Err != ErrUnreadable || !p.Scrub) {
		return
	}
	g := n.marks.Geometry
	n.stats.Compared += o.Len
	for c, blocks := range g.Masks(o.Off, o.Len) {
		p.todo[c] &^= blocks
		p.Left -= int64(bits.OnesCount64(blocks)) * g.Block
		if !p.Scrub {
			n.marks.touch(c, blocks) // what it has sent may have missed the running flush
		}
	}
	for p.Scrub && p.Done < n.h.Size && !p.pending(g, Extent{p.Done, 1}) {
		p.Done += g.Block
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
	h.Size = max(h.Size, n.link.size)
	n.marks.grow(h.Size)
	n.fallback, n.resumes = newFallback(n.marks.Geometry), ID{}
	n.save(h)
}
