// Package offloadtest makes unfinished TCP frames for tests, as Linux hands them to a card.
//
// # Place
//
// Tests of the card, the engine and the warden use it. It imports hvd/internal/offload.
package offloadtest

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/duet-ft/duet/hvd/internal/offload"
)

// Segment is the payload of a full TCP segment, in bytes.
const Segment = 1428

var be = binary.BigEndian

// Station is an end of a connection.
type Station struct {
	MAC [6]byte
	IP  netip.Addr
}

// TCP returns a frame with the flags CWR, ACK, PSH and FIN. It is large if the payload needs that.
func TCP(from, to Station, payload []byte) (offload.Header, []byte) {
	const tcpHeader, protocol = 20, 6
	size, addresses := uint16(tcpHeader+len(payload)), slices.Concat(from.IP.AsSlice(), to.IP.AsSlice())
	f, h := slices.Concat(to.MAC[:], from.MAC[:]), offload.Header{Flags: offload.NeedsChecksum, Offset: 16}
	kind := uint8(offload.TCPv6)
	if from.IP.Is4() {
		kind = offload.TCPv4
		f = be.AppendUint16(append(f, 0x08, 0, 0x45, 0), 20+size)
		f = append(append(f, 0, 1, 0x40, 0, 64, protocol, 0, 0), addresses...)
		be.PutUint16(f[24:], ^Sum(f[14:]))
	} else {
		f = be.AppendUint16(append(f, 0x86, 0xdd, 0x60, 0, 0, 0), size)
		f = append(append(f, protocol, 64), addresses...)
	}
	if h.Start = uint16(len(f)); len(payload) > Segment {
		h.Kind, h.Segment = kind, Segment
	}
	f = append(f, 0, 1, 0, 2, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, tcpHeader/4<<4, 0x99, 1, 0)
	f = be.AppendUint16(f, Sum(be.AppendUint16(append(addresses, 0, protocol), size)))
	return h, append(append(f, 0, 0), payload...)
}

// Sum is the ones' complement sum of RFC 1071, the plain way.
func Sum(b []byte) uint16 {
	sum := 0
	for i, c := range b {
		if sum += int(c) << (8 - i%2*8); sum > 0xffff {
			sum -= 0xffff
		}
	}
	return uint16(sum)
}
