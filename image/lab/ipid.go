package lab

import (
	"encoding/binary"
	"net"
)

// countingIDs numbers the TCP packets of each source port, as Linux and Windows do. gVisor leaves
// their IPv4 ID 0, and a host's kernel splits what it has merged of such packets before a tap gets
// it (NETIF_F_TSO_MANGLEID is off). A Write is one frame after its length; writes don't overlap.
type countingIDs struct {
	net.Conn
	last map[uint16]uint16
}

func (c countingIDs) Write(b []byte) (int, error) {
	const ipAt, tcpAt = 4 + 14, 4 + 14 + 20
	be := binary.BigEndian
	if len(b) >= tcpAt+2 && be.Uint16(b[ipAt-2:]) == 0x0800 {
		if ip := b[ipAt:]; ip[0] == 0x45 && ip[9] == 6 && be.Uint16(ip[4:]) == 0 {
			port := be.Uint16(b[tcpAt:])
			c.last[port]++
			sum := uint32(^be.Uint16(ip[10:])) + uint32(c.last[port]) // RFC 1624
			be.PutUint16(ip[4:], c.last[port])
			be.PutUint16(ip[10:], ^uint16(sum+sum>>16))
		}
	}
	return c.Conn.Write(b)
}
