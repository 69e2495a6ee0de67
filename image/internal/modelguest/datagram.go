package modelguest

import "encoding/binary"

// A request or a reply is one UDP datagram, to and from port 6379:
//
//	session  u64  chosen by the client
//	number   u32  of the request, from 0. The client repeats one until it is answered
//	last     u8   1 in a request: the client leaves. In a reply: the guest doesn't know the session
//	text          a request: commands, one a line. A reply: Redis' replies to them
//
// The guest keeps each session's last reply, so a request is executed once, as on a TCP connection.
// And as that, a session survives only with the guest's memory.
type datagram struct {
	toMAC, fromMAC [6]byte
	toIP, fromIP   [4]byte
	session        uint64
	number         uint32
	last           bool
	text           []byte
}

const (
	port = 6379
	// maxCommands keeps a request and its reply within one frame.
	maxCommands = 16

	ipAt, udpAt, payloadAt, textAt = 14, 34, 42, 55
	typeIPv4, protocolUDP          = 0x0800, 17
)

var be = binary.BigEndian

// putIPv4 writes the Ethernet and IP headers for a payload of size bytes.
func putIPv4(f []byte, to, from Station, protocol uint8, size int) {
	copy(f, to.MAC[:])
	copy(f[6:], from.MAC[:])
	be.PutUint16(f[12:], typeIPv4)
	ip := f[ipAt:udpAt]
	ip[0], ip[8], ip[9] = 0x45, 64, protocol
	be.PutUint16(ip[2:], uint16(len(ip)+size))
	copy(ip[12:], from.IP[:])
	copy(ip[16:], to.IP[:])
	be.PutUint16(ip[10:], ^sum(ip, 0))
}

// sum is the ones' complement sum of n and the words of b (RFC 1071).
func sum(b []byte, n uint32) uint16 {
	for ; len(b) > 0; b = b[2:] {
		n += uint32(be.Uint16(b))
	}
	n = n>>16 + n&0xffff
	return uint16(n + n>>16)
}

func (d datagram) frame() []byte {
	f := append(make([]byte, textAt, textAt+len(d.text)), d.text...)
	putIPv4(f, Station{d.toMAC, d.toIP}, Station{d.fromMAC, d.fromIP}, protocolUDP, len(f)-udpAt)
	be.PutUint32(f[udpAt:], port<<16|port)
	be.PutUint16(f[udpAt+4:], uint16(len(f)-udpAt))
	be.PutUint64(f[payloadAt:], d.session)
	be.PutUint32(f[payloadAt+8:], d.number)
	if d.last {
		f[textAt-1] = 1
	}
	return f
}

// parse reports false for any other frame. The text points into f.
func parse(f []byte) (d datagram, ok bool) {
	if len(f) < textAt || be.Uint16(f[12:]) != typeIPv4 || f[ipAt] != 0x45 || f[ipAt+9] != protocolUDP ||
		be.Uint32(f[udpAt:]) != port<<16|port {
		return d, false
	}
	end := udpAt + int(be.Uint16(f[udpAt+4:])) // a short frame may be padded
	if end < textAt || end > len(f) {
		return d, false
	}
	return datagram{
		toMAC: [6]byte(f), fromMAC: [6]byte(f[6:]), fromIP: [4]byte(f[ipAt+12:]), toIP: [4]byte(f[ipAt+16:]),
		session: be.Uint64(f[payloadAt:]), number: be.Uint32(f[payloadAt+8:]), last: f[textAt-1] == 1, text: f[textAt:end],
	}, true
}

func (d datagram) reply(text []byte) datagram {
	return datagram{d.fromMAC, d.toMAC, d.fromIP, d.toIP, d.session, d.number, false, text}
}
