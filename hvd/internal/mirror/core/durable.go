package core

import "slices"

// durables numbers the DurableWrite messages of a stream from 1, in each direction: rule R16.
type durables struct {
	sent, received uint64
	running        []uint64 // the received ones that the disk is working on, in order
}

// writeDurably starts a DurableWrite on both disks.
func (n *Node) writeDurably(o *op) {
	l := n.link
	m := Message{Kind: Write, Off: o.Off, Len: o.Len, Data: o.Data}
	switch {
	case n.h.State == Sole: // a follower flushes before it is paired
	case l.modern:
		l.durables.sent++
		m.Kind, o.number = DurableWrite, l.durables.sent
	default:
		o.phase = caching
		n.onBoth(o, Write, o.Data)
		return
	}
	o.wrote = true
	n.onDisk(o, DurableWrite, o.Data)
	n.onPartner(o, m)
}

// answerEarly answers a DurableWrite that the leader's disk has, if the caller needn't wait for the
// follower's acknowledgement. The op still does, and holds its range and its marks until then.
func (n *Node) answerEarly(o *op) {
	switch {
	case o.Kind != DurableWrite || o.phase != finishing:
	case n.h.State == Sole:
		n.fallback.wrote(o.extent(), false)
		n.env.Answer(o.detach())
	case o.Relayed && o.number != 0 && n.link.role == Leading:
		o.After = o.number
		n.env.Answer(o.detach())
	}
}

// begin numbers a DurableWrite that the follower has received.
func (d *durables) begin() uint64 {
	d.received++
	d.running = append(d.running, d.received)
	return d.received
}

// end notes that the disk has that write. It returns the number up to which it has all.
func (d *durables) end(number uint64) uint64 {
	d.running = slices.DeleteFunc(d.running, func(n uint64) bool { return n == number })
	if len(d.running) > 0 {
		return d.running[0] - 1
	}
	return d.received
}
