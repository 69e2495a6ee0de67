// Package offload is the checksum and segmentation work that an Ethernet frame still needs: what
// struct virtio_net_hdr says (VIRTIO 1.2, section 5.1.6).
//
// # Place
//
// A Header travels beside its frame between the guest's network card, the log and the host's tap.
// The warden validates the guest's (Check). Split does the work in software, for a receiver that
// takes only finished frames. Pure; it imports nothing of ours.
package offload

import "encoding/binary"

// Size is that of an encoded Header, in bytes: the struct without num_buffers, as a tap has it.
const Size = 10

// MaxFrame is the longest frame with a Header, in bytes: the largest IP packet behind two tags.
const MaxFrame = 65535 + 14 + 2*4

// The flags.
const (
	NeedsChecksum = 1 << 0
	ChecksumValid = 1 << 1
)

// The kinds of segmentation. No card offers others.
const (
	TCPv4 = 1
	TCPv6 = 4
)

// Header says what is left to do for a frame. The zero value: nothing.
type Header struct {
	Flags   uint8
	Kind    uint8  // of segmentation; 0: none
	Segment uint16 // bytes of payload in each segment
	// With NeedsChecksum, the sum of the bytes from Start on belongs at Start+Offset.
	Start, Offset uint16
}

var le, be = binary.LittleEndian, binary.BigEndian

// Parse decodes the first Size bytes of b. It drops fields that have no meaning, and hdr_len,
// which is only a hint.
func Parse(b []byte) Header {
	h := Header{Flags: b[0] & (NeedsChecksum | ChecksumValid), Kind: b[1]}
	if h.Large() {
		h.Segment = le.Uint16(b[4:])
	}
	if h.Flags&NeedsChecksum != 0 {
		h.Start, h.Offset = le.Uint16(b[6:]), le.Uint16(b[8:])
	}
	return h
}

// Put encodes the header of a frame into the first Size bytes of b.
func (h Header) Put(b, frame []byte) {
	headers := 0
	if at := int(h.Start); h.Large() && at+tcpHeader <= len(frame) {
		headers = at + tcpSize(frame[at:])
	}
	b[0], b[1] = h.Flags, h.Kind
	for i, v := range [...]uint16{uint16(headers), h.Segment, h.Start, h.Offset} {
		le.PutUint16(b[2+2*i:], v)
	}
}

// Word is the header as the log has it. It is small if only flags are set.
func (h Header) Word() uint64 {
	return uint64(h.Flags) | uint64(h.Kind)<<8 | uint64(h.Segment)<<16 | uint64(h.Start)<<32 | uint64(h.Offset)<<48
}

// OfWord undoes Word.
func OfWord(w uint64) Header {
	return Header{uint8(w), uint8(w >> 8), uint16(w >> 16), uint16(w >> 32), uint16(w >> 48)}
}

// Large reports whether the frame stands for several on the wire.
func (h Header) Large() bool { return h.Kind != 0 }

// Moved is the header after n bytes of VLAN tag were added to the frame, or removed if n < 0.
func (h Header) Moved(n int) Header {
	if h.Flags&NeedsChecksum != 0 {
		h.Start += uint16(n)
	}
	return h
}
