package modelguest

// A segment is a frame of the byte streams between the guest and one client, one in each direction.
// It is IPv4 and TCP to and from port 5001, with the offloads that Linux would use. The protocol is
// less than TCP: there is no handshake, both streams are content from offset 0, and after a timeout
// the client has them go on from the last acknowledgment.
type segment struct {
	to, from Station
	seq, ack uint32
	window   uint16 // how much may be sent behind ack, in units of mss
	again    bool   // the flag URG: send again from ack
	size     uint64 // of the payload
}

const (
	streamPort, protocolTCP = 5001, 6

	tcpAt, dataAt = 34, 66 // the TCP header has room for time-stamps, as Linux's has
	mss           = 1448
	flagACK       = 0x10
	flagURG       = 0x20

	// LargeFrame is the payload of a stream's frames, in bytes: as many segments as fit into 64 KiB.
	LargeFrame = 45 * mss

	needsChecksum, gsoTCPv4 = 1, 1 // of struct virtio_net_hdr
)

// headers returns all that comes before the payload, from the virtio_net_hdr on.
func (s segment) headers() (b [netHeader + dataAt]byte) {
	b[0] = needsChecksum
	le.PutUint16(b[6:], tcpAt)
	le.PutUint16(b[8:], 16)
	if s.size > mss {
		b[1] = gsoTCPv4
		le.PutUint16(b[2:], dataAt)
		le.PutUint16(b[4:], mss)
	}
	f := b[netHeader:]
	tcp, length := f[tcpAt:], dataAt-tcpAt+int(s.size)
	putIPv4(f, s.to, s.from, protocolTCP, length)
	be.PutUint32(tcp, streamPort<<16|streamPort)
	be.PutUint32(tcp[4:], s.seq)
	be.PutUint32(tcp[8:], s.ack)
	if tcp[12], tcp[13] = (dataAt-tcpAt)/4<<4, flagACK; s.again {
		tcp[13] |= flagURG
	}
	be.PutUint16(tcp[14:], s.window)
	be.PutUint16(tcp[16:], sum(f[ipAt+12:tcpAt], uint32(protocolTCP+length))) // of the pseudo-header
	return b
}

// parseSegment needs only the headers of a frame. It reports false for any other frame.
func parseSegment(f []byte) (s segment, ok bool) {
	if len(f) < dataAt || be.Uint16(f[12:]) != typeIPv4 || f[ipAt] != 0x45 || f[ipAt+9] != protocolTCP ||
		be.Uint32(f[tcpAt:]) != streamPort<<16|streamPort || be.Uint16(f[ipAt+2:]) < dataAt-ipAt {
		return s, false
	}
	tcp := f[tcpAt:]
	return segment{
		to: Station{[6]byte(f), [4]byte(f[ipAt+16:])}, from: Station{[6]byte(f[6:]), [4]byte(f[ipAt+12:])},
		seq: be.Uint32(tcp[4:]), ack: be.Uint32(tcp[8:]), window: be.Uint16(tcp[14:]), again: tcp[13]&flagURG != 0,
		size: uint64(be.Uint16(f[ipAt+2:])) - (dataAt - ipAt),
	}, true
}

// unwrap returns the offset with the sequence number n that is nearest to another one.
func unwrap(n uint32, near uint64) uint64 { return near + uint64(int32(n-uint32(near))) }
