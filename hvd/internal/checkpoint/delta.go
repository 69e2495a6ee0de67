package checkpoint

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/duet-ft/duet/hvd/mem"
)

// A delta has two varints for each word of 8 bytes that has changed in a page: the distance of its
// first changed byte from that of the word before (at first, from -1), and the XOR of the old and
// the new word from that byte on, little endian. A distance of 0 ends it.
//
// Most pages of a checkpoint differ in a few counters and pointers. To list those takes a fraction
// of what it takes to XOR and compress the whole page, and every answer of the guest waits for it.

// alike reports whether more than half of a sample of two pages' words are equal.
func alike(a, b []byte) bool {
	const step, needed = 248, 9 // of 17 words, at all offsets within a cache line
	same := 0
	for i := 0; i+8 <= mem.PageSize && same < needed; i += step {
		if [8]byte(a[i:]) == [8]byte(b[i:]) {
			same++
		}
	}
	return same >= needed
}

// appendDelta appends the delta from old to content, or nothing if they are equal, and makes old
// equal to content.
func appendDelta(dst, old, content []byte) []byte {
	const chunk = 256 // compared at once, by vector instructions
	before := -1
	for base := 0; base < mem.PageSize; base += chunk {
		was, is := (*[chunk]byte)(old[base:]), (*[chunk]byte)(content[base:])
		if *was == *is {
			continue
		}
		for i := 0; i <= chunk-8; i += 8 {
			xor := binary.LittleEndian.Uint64(was[i:i+8]) ^ binary.LittleEndian.Uint64(is[i:i+8])
			if xor != 0 {
				first := bits.TrailingZeros64(xor) / 8
				dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(base+i+first-before)), xor>>(8*first))
				before = base + i + first
			}
		}
		*was = *is
	}
	if before < 0 {
		return dst
	}
	return append(dst, 0)
}

// applyDelta changes a page by the next delta.
func (r *reader) applyDelta(page []byte) {
	for at := -1; ; {
		distance := r.number(uint64(mem.PageSize - 1 - at))
		if distance == 0 {
			return
		}
		at += int(distance)
		word, shift := page[at&^7:], 8*(at&7)
		binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)^r.number(math.MaxUint64>>shift)<<shift)
	}
}
