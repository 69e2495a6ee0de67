package detour

import (
	"bytes"
	"slices"
)

// mark is in the padding of a secondary's announcements. A primary reclaims its addresses only from
// these: if it did so from its own, a switch that reflects broadcasts would keep it busy for ever.
const mark = "duet draw"

// maxMarked is the length of an announcement with two VLAN tags.
const maxMarked = 68

// Marked turns an announcement (tap.Announcement) into a draw.
func Marked(announcement []byte) []byte {
	return slices.Concat(announcement[:len(announcement)-len(mark)], []byte(mark))
}

// IsDraw reports whether a frame was made by Marked.
func IsDraw(frame []byte) bool {
	return len(frame) <= maxMarked && bytes.HasSuffix(frame, []byte(mark))
}
