package offload

import "errors"

const (
	etherType          = 12
	typeIPv4, typeIPv6 = 0x0800, 0x86dd
	typeVLAN, typeQinQ = 0x8100, 0x88a8
	protocolTCP        = 6
	tcpHeader, tcpSum  = 20, 16
	ipv4Header         = 20
	ipv6Header         = 40
	ipv4Fragment       = 0x3fff // MF and the offset
	hopByHop, routing  = 0, 43
	destinationOptions = 60
	minSegment         = 8 // Linux's TCP_MIN_GSO_SIZE
)

// What can be wrong with a header.
var (
	errChecksum = errors.New("its checksum would be written outside of the packet's payload")
	errNotTCP   = errors.New("it is to be segmented, but isn't the TCP packet that its header says")
	errSegment  = errors.New("its segments would be larger than the MTU, or next to empty")
)

// packet says where the headers of a frame are.
type packet struct {
	ip, payload int   // offsets; equal if it isn't IP
	kind        uint8 // TCPv4 or TCPv6 for an unfragmented TCP packet, else 0
	size        int   // by the IP header
}

func locate(frame []byte) (p packet) {
	at := etherType
	for at+2 <= len(frame) && (be.Uint16(frame[at:]) == typeVLAN || be.Uint16(frame[at:]) == typeQinQ) {
		at += 4
	}
	if p.ip, p.payload = at+2, at+2; p.ip+ipv4Header > len(frame) {
		return p
	}
	switch ip := frame[p.ip:]; be.Uint16(frame[at:]) {
	case typeIPv4:
		headers := int(ip[0]&0xf) * 4
		p.payload, p.size = p.ip+max(headers, ipv4Header), int(be.Uint16(ip[2:]))
		if ip[0]>>4 == 4 && headers >= ipv4Header && ip[9] == protocolTCP && be.Uint16(ip[6:])&ipv4Fragment == 0 {
			p.kind = TCPv4
		}
	case typeIPv6:
		next := ip[6]
		p.payload, p.size = p.ip+ipv6Header, ipv6Header+int(be.Uint16(ip[4:]))
		for (next == hopByHop || next == routing || next == destinationOptions) && p.payload+2 <= len(frame) {
			next, p.payload = frame[p.payload], p.payload+8+8*int(frame[p.payload+1])
		}
		if ip[0]>>4 == 6 && next == protocolTCP {
			p.kind = TCPv6
		}
	}
	if p.payload+tcpHeader > len(frame) {
		p.kind = 0
	} else if n := tcpSize(frame[p.payload:]); n < tcpHeader || p.payload+n > len(frame) {
		p.kind = 0
	}
	return p
}

// tcpSize is the size of the TCP header that b begins with.
func tcpSize(b []byte) int { return int(b[12]>>4) * 4 }

// sumsTCP reports whether the header asks for the checksum of the frame's own TCP packet.
func (h Header) sumsTCP(p packet) bool {
	return h.Flags&NeedsChecksum != 0 && p.kind != 0 && int(h.Start) == p.payload && h.Offset == tcpSum
}

// validate compares a header with its frame.
func (h Header) validate(frame []byte, p packet) error {
	switch {
	case h.Large() && (h.Kind != p.kind || !h.sumsTCP(p) || p.ip+p.size != len(frame)):
		return errNotTCP
	case h.Large() && h.Segment < minSegment:
		return errSegment
	case h.Flags&NeedsChecksum != 0 && (int(h.Start) < p.payload || int(h.Start)+int(h.Offset)+2 > len(frame)):
		return errChecksum
	}
	return nil
}

// Check validates the header of an untrusted sender, whose packets may have mtu bytes, and returns
// the one to send the frame with. That leaves nothing to the host's kernel but TCP's checksum and
// segments: any other checksum is written here, so a filter that comes next sees the final bytes.
func Check(h Header, frame []byte, mtu int) (Header, error) {
	if h.Flags &= NeedsChecksum; h == (Header{}) {
		return h, nil
	}
	p := locate(frame)
	if err := h.validate(frame, p); err != nil {
		return Header{}, err
	}
	if !h.sumsTCP(p) {
		h.writeChecksum(frame)
		return Header{}, nil
	}
	if h.Large() && p.payload-p.ip+tcpSize(frame[p.payload:])+int(h.Segment) > mtu {
		return Header{}, errSegment
	}
	return h, nil
}
