package mem

import (
	"bytes"
	"encoding/binary"
)

// What XSAVE stores for a guest with x87, SSE and AVX; offsets in bytes (Intel SDM volume 1, 13.4).
const (
	xsaveAlign  = 64
	atMXCSRMask = 28
	atST        = 32
	atXMM       = 160
	endXMM      = 416
	atHeader    = 512 // its first byte has a bit for each component that the processor took for used; all else is zero
	atYMM       = 576
	endYMM      = 832

	usedX87, usedSSE, usedAVX = 1, 2, 4
)

// firstX87 is how an area begins whose x87 was never used.
var firstX87 = [24]byte{0x7f, 0x03}

// HashPageOfXSAVE is HashPage for a guest that has XSAVE.
//
// A processor may call a component that is in its first state used or unused, as it likes (Intel SDM volume 1, 13.6), and XSAVE stores
// that choice. Either restores the same registers. So such a bit doesn't count where the page shows that its component is in the first
// state. An area may reach into a neighbouring page, which the host can't find. What the hash can't see is therefore the three low bits of
// a line of 64 bytes that is zero otherwise, among a page's first eight lines.
func (m *Memory) HashPageOfXSAVE(n int) uint64 {
	page, changed := m.Page(n), false
	if bytes.Equal(page, zeros) {
		return ofZeros
	}
	for at := 0; at < PageSize; at += xsaveAlign {
		if free := harmless(page, at); page[at]&free != 0 {
			if !changed {
				copy(m.bare[:], page)
			}
			m.bare[at], changed = page[at]&^free, true
		}
	}
	if changed {
		page = m.bare[:]
	}
	return m.hash(page)
}

// harmless are the bits of the byte at an offset that say nothing, if an area's header is there.
func harmless(page []byte, at int) (bits byte) {
	if page[at] == 0 || page[at] > usedX87|usedSSE|usedAVX || !bytes.Equal(page[at+1:at+xsaveAlign], zeros[1:xsaveAlign]) {
		return 0
	}
	area := at - atHeader
	zero := func(from, to int) bool { // as far as the page has it
		part := page[min(max(area+from, 0), PageSize):min(max(area+to, 0), PageSize)]
		return bytes.Equal(part, zeros[:len(part)])
	}
	if area >= 0 && binary.LittleEndian.Uint16(page[area+atMXCSRMask:]) != 0xffff {
		return 0
	}
	if zero(atST, atXMM) && (area < 0 || [24]byte(page[area:]) == firstX87) {
		bits |= usedX87
	}
	if zero(atXMM, endXMM) {
		bits |= usedSSE
	}
	if zero(atYMM, endYMM) {
		bits |= usedAVX
	}
	return bits
}
