package offload

import (
	"math/bits"
	"slices"
)

// Flags of TCP that only the last segment has, and the one that only the first has.
const (
	lastOnly  = 0x01 | 0x08 // FIN, PSH
	firstOnly = 0x80        // CWR
)

// Split returns the finished frames that a frame stands for, none if its header is wrong. It
// doesn't change the frame.
func Split(h Header, frame []byte) (frames [][]byte) {
	if !h.Large() && h.Flags&NeedsChecksum == 0 {
		return [][]byte{frame}
	}
	p := locate(frame)
	if h.validate(frame, p) != nil {
		return nil
	}
	if !h.Large() {
		frame = slices.Clone(frame)
		h.writeChecksum(frame)
		return [][]byte{frame}
	}
	headers := p.payload + tcpSize(frame[p.payload:])
	for at := headers; at == headers || at < len(frame); at += int(h.Segment) {
		end := min(at+int(h.Segment), len(frame))
		f := slices.Concat(frame[:headers], frame[at:end])
		p.fitIP(f, len(frames))
		tcp := f[p.payload:]
		be.PutUint32(tcp[4:], be.Uint32(tcp[4:])+uint32(at-headers))
		if at > headers {
			tcp[13] &^= firstOnly
		}
		if end < len(frame) {
			tcp[13] &^= lastOnly
		}
		// The field has the sum of the pseudo-header, with the length of the whole.
		whole := uint16(len(frame) - p.payload)
		be.PutUint16(tcp[tcpSum:], fold(uint64(be.Uint16(tcp[tcpSum:]))+uint64(^whole)+uint64(len(tcp))))
		h.writeChecksum(f)
		frames = append(frames, f)
	}
	return frames
}

// fitIP corrects the IP header of the nth segment.
func (p packet) fitIP(segment []byte, n int) {
	ip := segment[p.ip:]
	if p.kind == TCPv6 {
		be.PutUint16(ip[4:], uint16(len(ip)-ipv6Header))
		return
	}
	be.PutUint16(ip[2:], uint16(len(ip)))
	be.PutUint16(ip[4:], be.Uint16(ip[4:])+uint16(n))
	be.PutUint16(ip[10:], 0)
	be.PutUint16(ip[10:], ^sum(segment[p.ip:p.payload]))
}

// writeChecksum does what NeedsChecksum asks for. To UDP, 0 would mean that there is none.
func (h Header) writeChecksum(frame []byte) {
	checksum := ^sum(frame[h.Start:])
	if checksum == 0 {
		checksum = 0xffff
	}
	be.PutUint16(frame[int(h.Start)+int(h.Offset):], checksum)
}

// sum is the ones' complement sum of RFC 1071.
func sum(b []byte) uint16 {
	var s, carry uint64
	for ; len(b) >= 8; b = b[8:] {
		s, carry = bits.Add64(s, be.Uint64(b), carry)
	}
	var rest [8]byte
	copy(rest[:], b)
	s, carry = bits.Add64(s, be.Uint64(rest[:]), carry)
	return fold(s>>32 + s&0xffffffff + carry)
}

func fold(s uint64) uint16 {
	for s > 0xffff {
		s = s>>16 + s&0xffff
	}
	return uint16(s)
}
