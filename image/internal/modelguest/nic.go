package modelguest

// netHeader is struct virtio_net_hdr, before each frame.
const netHeader = 12

// maxBatch bounds the frames of one commit, so that its writes fit the disk's queue.
const maxBatch = 32

// receive takes frames that have come. Replies wait in the queue until they are published.
func (g guest) receive() {
	if g.get(nextFrame) == uint64(receiveQueue.used(g)) {
		return
	}
	enough := g.get(streamReceived) + streamBatch
	for range maxBatch {
		n := uint16(g.get(nextFrame))
		if n == receiveQueue.used(g) || g.get(diskRequests) >= maxBatch || g.get(streamReceived) >= enough {
			break
		}
		first, own := g.receivedBuffer(n), [4]byte(g.view(uint64(ownIP), 4))
		count := le.Uint16(first[10:]) // num_buffers
		if d, ok := parse(first[netHeader:]); ok && d.toIP == own {
			g.answer(d)
		} else if s, ok := parseSegment(first[netHeader:]); ok && s.to.IP == own {
			g.takeSegment(s, n, count)
		}
		for i := range count {
			head, _ := receiveQueue.usedChain(g, n+i)
			receiveQueue.add(g, head)
		}
		g.set(nextFrame, uint64(n+count))
	}
	g.publishBuffers()
}

// publishBuffers shows the network card its receive buffers. In lockstep it needs no notification,
// as it looks at each exit.
func (g guest) publishBuffers() {
	if receiveQueue.publish(g) != (exit{}) && g.concurrent {
		g.set(notifyOwed, 1)
	}
}

// receivedBuffer is what the nth entry of the used ring holds.
func (g guest) receivedBuffer(n uint16) []byte {
	head, size := receiveQueue.usedChain(g, n)
	return g.view(receivedAt+uint64(head)*receiveBuffer, uint64(size))
}

func (g guest) send(d datagram) { g.transmit(append(make([]byte, netHeader), d.frame()...)) }

// sendMalformed asks for a checksum that would overwrite the source address.
func (g guest) sendMalformed(d datagram) {
	header := [netHeader]byte{0: needsChecksum, 6: ipAt + 12}
	g.transmit(append(header[:], d.frame()...))
}

// transmit queues a small frame behind its header.
func (g guest) transmit(packet []byte) {
	at := sentAt + g.get(sendQueue.added())%netBuffers*replyBuffer
	g.write(at, packet)
	g.queueFrame(at, uint64(len(packet)))
}

func (g guest) queueFrame(at, size uint64) {
	n := uint16(g.get(sendQueue.added()) % netBuffers)
	sendQueue.describe(g, n, at, uint32(size), 0)
	sendQueue.add(g, n)
}
