package modelguest

import "bytes"

const (
	sendBuffers, sendBuffer = 64, 64 << 10 // at streamAt
	// streamBatch is how many bytes the guest moves between two exits: Linux would have a system
	// call for each buffer. Inputs that wait longer for an exit take a resync.
	streamBatch = 2 * LargeFrame
)

// takeSegment does what a guest must do at least: it copies the payload out of the count receive
// buffers from the nth on, checks it, and acknowledges it.
func (g guest) takeSegment(s segment, n, count uint16) {
	if g.get(lastRead)&offloads != offloads { // the network card's features
		return
	}
	g.write(uint64(streamHeaders), g.receivedBuffer(n)[netHeader:][:dataAt])
	ack := unwrap(s.ack, g.get(streamSent))
	if s.again || ack > g.get(streamSent) {
		g.set(streamSent, ack)
	}
	g.set(streamLimit, ack+uint64(s.window)*mss)
	if s.size == 0 {
		return
	}
	if received := g.get(streamReceived); s.seq == uint32(received) {
		size := uint64(0)
		for i, skip := uint16(0), netHeader+dataAt; i < count; i, skip = i+1, 0 {
			part := g.receivedBuffer(n + i)[skip:]
			g.write(socketAt+size, part)
			size += uint64(len(part))
		}
		if !bytes.Equal(g.view(socketAt, size), content(received, s.size)) {
			g.next(damaged)
		}
		g.set(streamReceived, received+s.size)
	}
	g.sendSegment(0)
}

// sendStream sends what the client's window has room for, or a batch of that.
func (g guest) sendStream() {
	for end := min(g.get(streamLimit), g.get(streamSent)+streamBatch); g.get(streamSent) < end; {
		g.sendSegment(min(LargeFrame, end-g.get(streamSent)))
	}
}

func (g guest) sendSegment(size uint64) {
	last, _ := parseSegment(g.view(uint64(streamHeaders), dataAt))
	sent := g.get(streamSent)
	headers := segment{to: last.from, from: last.to, seq: uint32(sent), ack: uint32(g.get(streamReceived)), size: size}.headers()
	if size == 0 {
		g.transmit(headers[:])
		return
	}
	at := streamAt + g.get(sendQueue.added())%sendBuffers*sendBuffer
	g.write(at, headers[:])
	g.write(at+uint64(len(headers)), content(sent, size))
	g.queueFrame(at, uint64(len(headers))+size)
	g.set(streamSent, sent+size)
}
