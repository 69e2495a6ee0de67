package diskimage

import (
	"encoding/binary"
	"io"
	"math"

	"github.com/duet-ft/duet/hvd/boot/partition"
)

// part is where a partition lies, in bytes.
type part struct{ start, end int64 }

// partitions are those that the table at the image's beginning lists. There are none if there is no table, or if it goes on
// behind what was looked at.
func partitions(s Sample) []part {
	list, err := partition.Read(endless(s.Head), math.MaxInt64)
	if err != nil {
		return nil
	}
	var parts []part
	for _, p := range list {
		parts = append(parts, part{p.Start, p.Start + p.Size})
	}
	return parts
}

// typedPart is a partition with its type: one byte of an MBR, or the 16 of a GUID.
type typedPart struct {
	start, size int64
	kind        string
}

func (p typedPart) isEFI() bool { return p.kind == efiInGPT || p.kind == efiInMBR }

// typedParts are the partitions of a GPT, or the primary ones of an MBR.
func (s Sample) typedParts() (parts []typedPart) {
	le, head := binary.LittleEndian, endless(s.Head)
	list, err := partition.Read(head, 1<<62)
	if err != nil && head.has(510, "\x55\xaa") { // the tables of logical partitions lie behind the head
		primary := endless(head.at(0, 512))
		for at := 446 + 4; at < 510; at += 16 {
			if kind := primary[at]; kind == 5 || kind == 0xf || kind == 0x85 {
				clear(primary[at-4 : at+12])
			}
		}
		list, _ = partition.Read(primary, 1<<62) // none, if the table is damaged
	}
	for _, p := range list {
		t := typedPart{start: p.Start, size: p.Size}
		if p.Number <= 4 {
			t.kind = string(head.at(int64(446+16*(p.Number-1)+4), 1))
		}
		for _, sector := range []int64{4096, 512} {
			if h := head.at(sector, 92); t.kind != efiInMBR && endless(h).has(0, "EFI PART") {
				t.kind = string(head.at(int64(le.Uint64(h[72:]))*sector+int64(p.Number-1)*int64(le.Uint32(h[84:])), 16))
			}
		}
		parts = append(parts, t)
	}
	return parts
}

// Needs is the size in bytes that a disk must have for all partitions of the image; 0 if it lists none.
func (s Sample) Needs() int64 {
	var n int64
	for _, p := range partitions(s) {
		n = max(n, p.end)
	}
	return n
}

// endless reads as the image's head, and zeros behind it.
type endless []byte

func (e endless) ReadAt(p []byte, off int64) (int, error) {
	clear(p)
	if off < 0 {
		return 0, io.ErrUnexpectedEOF
	}
	if off < int64(len(e)) {
		copy(p, e[off:])
	}
	return len(p), nil
}
