package cbw

import "math/bits"

// bitmap is a set of clusters. Ranges include their start and exclude their end.
type bitmap []uint64

// set adds a range, or removes it.
func (b bitmap) set(from, to uint64, on bool) {
	for from < to {
		n := min(to-from, 64-from%64)
		mask := ^uint64(0) >> (64 - n) << (from % 64)
		if on {
			b[from/64] |= mask
		} else {
			b[from/64] &^= mask
		}
		from += n
	}
}

// find returns the first cluster of a range that is in the set, or the first that isn't; to if
// there is none.
func (b bitmap) find(from, to uint64, in bool) uint64 {
	for ; from < to; from += 64 - from%64 {
		word := b[from/64]
		if !in {
			word = ^word
		}
		if word >>= from % 64; word != 0 {
			return min(to, from+uint64(bits.TrailingZeros64(word)))
		}
	}
	return to
}
