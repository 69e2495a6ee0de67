package core

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Position is how far a disk has come together with its partner. It only moves forward.
type Position struct {
	Disk         ID
	Term, Shared uint64
}

// Record counts a disk's generations, so that an earlier image of the disk can be recognised. It
// is stored behind its magic, in little endian, and followed by the CRC-32C of both. Release 0.3.0
// leaves it as it is, and on a disk that it has made the record is zero.
type Record struct {
	Gen uint64 // advances with each write of the record; the disk's host remembers it
	// Shared advances only with the partner. Otherwise an old image could catch up by running alone.
	// It then passes the partner's, so a disk that gets a tick is ahead of all earlier images of it.
	Shared uint64
	Seen   Position // the partner's disk has durably reached this
	At     int64    // the last write of the data, in Unix milliseconds, or 0; it is only for people
}

const recordMagic = "DUETGENS"

// blocks returns both copies of the record as they are stored.
func (r Record) blocks() []byte {
	b := make([]byte, HeaderBlock)
	copy(b, sealed(encode([]byte(recordMagic), r)))
	return bytes.Repeat(b, 2)
}

// parseRecord reads the first intact copy. Without one the disk counts as older than any other.
func parseRecord(blocks []byte) (r Record) {
	for block := range slices.Chunk(blocks, HeaderBlock) {
		if b, ok := unseal(block, len(recordMagic)+binary.Size(r)); ok && bytes.HasPrefix(b, []byte(recordMagic)) {
			decode(b[len(recordMagic):], &r)
			break
		}
	}
	return r
}

// proof is what a state message adds to the header. Release 0.3.0 sends none, and ignores it.
type proof struct {
	Record
	Counts bool // always true, so the zero value stands for that release
	// Unbroken says that the node has run since its disk was paired, so the disk is no image.
	Unbroken bool
}

// side is one disk at a meeting.
type side struct {
	Header
	proof
	failed bool
	marks  []byte
}

func (n *Node) own() *side {
	return &side{Header: n.h, proof: proof{n.record, true, n.unbroken}, failed: n.faulty}
}

// lags is rule R9: it reports whether the other disk knows of a later state of this one.
func (s *side) lags(other *side) bool {
	// A follower is Partial from before its partner begins a term until it has that term as well.
	if s.Disk == other.Partner && s.Term < other.Term && !s.Partial {
		return true
	}
	seen := other.Seen
	return s.Disk == seen.Disk && (s.Term < seen.Term || s.Counts && s.Shared < seen.Shared)
}

// stale is lags, unless a person has accepted the disk as it is.
func (s *side) stale(other *side) bool { return !s.Forced && s.lags(other) }

// covers reports whether the marks of both disks provably hold all their differences.
func (s *side) covers(other *side) bool {
	return other.Disk == s.Partner && other.Term+s.Lead >= s.Term && !other.lags(s) && !s.lags(other)
}

// discredit records that the disk is an earlier image. The marks make release 0.3.0 compare all of
// it as well.
func (n *Node) discredit(conflict bool) {
	h := n.h
	h.Stale, h.Conflict, h.Forced = true, h.Conflict || conflict, false
	n.stop()
	n.marks.add(0, h.Size)
	n.change(h)
}

// Tick begins a new generation, if the node serves. The caller does so every few seconds while the
// data is written, and passes the time of the last write, as in Record.At.
func (n *Node) Tick(at int64) {
	if !n.serving {
		return
	}
	n.record.At = min(max(at, 0), MaxSize) // it is sent as a Message.Len
	if !n.has(tick) {
		n.enqueue(&op{Request: &Request{Kind: tick}, rounds: 1})
	}
	n.advance()
}

// recordJob returns the write of the next generation. The node takes its numbers over once they
// are durable, since the partner and the host must never learn of one that a crash can undo.
func (n *Node) recordJob(shared uint64) *Job {
	r := n.record
	r.Gen, r.Shared = r.Gen+1, shared
	return &Job{Kind: Write, Durable: true, Off: RecordOffset, Len: 2 * HeaderBlock, Data: r.blocks(), record: &r}
}

// sharedAfterSave is Record.Shared for a new header. A follower that is paired catches up with its
// leader, whose ticks may have been lost with earlier streams.
func (n *Node) sharedAfterSave() uint64 {
	if n.link.role == Receiving && n.next.State == Paired {
		return max(n.record.Shared, n.link.shared)
	}
	return n.record.Shared
}

// shares reports whether the follower gets ticks now. It clears its own marks at the first one.
func (n *Node) shares() bool {
	l := n.link
	if l.counts && l.merged != nil && n.marks.holds(l.merged) {
		l.merged, n.resumes = nil, l.partner
	}
	return l.counts && l.merged == nil
}

// count takes a tick or a clean a step further. Each round is a generation: the leader writes its
// record, the follower writes its own, and the leader's next record has the follower's answer.
func (n *Node) count(o *op) {
	l := n.link
	if o.phase == sharing && o.reply != nil {
		n.see(uint64(o.reply.Off))
	}
	switch {
	case o.phase == recording:
		o.phase, o.reply = sharing, nil
		if o.shared && l.counts {
			n.onPartner(o, Message{Kind: tick, Off: int64(n.record.Shared), Len: n.record.At})
		}
	case o.rounds == 0 || n.next != nil: // a new header brings a new record with it
		o.phase = finishing
	default:
		o.phase, o.rounds, o.shared = recording, o.rounds-1, n.shares()
		shared := n.record.Shared
		if o.shared {
			shared = max(shared, l.shared) + 1
		}
		j := n.recordJob(shared)
		j.op = o
		o.local++
		n.jobs++
		n.env.Start(j)
	}
}

// see notes a generation that the partner's disk has reached.
func (n *Node) see(shared uint64) {
	n.record.Seen = Position{n.link.partner, n.link.term, shared}
}

// followTick is the follower's part in a generation. An image of the leader's disk with this
// generation has a mark or the data of each write that was sent before the previous tick.
func (n *Node) followTick(m Message) {
	l := n.link
	l.recent[0], l.recent[1] = l.recent[1], l.recent[0]
	clear(l.recent[0])
	n.see(uint64(m.Off))
	n.record.At = m.Len
	j := n.recordJob(max(n.record.Shared, uint64(m.Off)) + 1)
	j.link, j.tag = l, m.Tag
	n.jobs++
	n.env.Start(j)
}

// resetRecent begins rule R10. A leader without generations would leave the maps to fill up.
func (n *Node) resetRecent() {
	if l := n.link; l.modern {
		l.recent = [2][]byte{make([]byte, len(n.marks.want)), make([]byte, len(n.marks.want))}
	}
}

// noteRecent is rule R10 for a write that the follower executes.
func (n *Node) noteRecent(off, length int64) {
	if recent := n.link.recent[0]; recent != nil {
		for c := range n.marks.Masks(off, length) {
			recent[c/8] |= 1 << (c % 8)
		}
	}
}

// markRecent is rule R10 for a node that stops following.
func (n *Node) markRecent() {
	for _, recent := range n.link.recent {
		n.marks.merge(recent)
	}
	n.link.recent = [2][]byte{}
}
