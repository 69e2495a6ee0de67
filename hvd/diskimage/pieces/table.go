package pieces

import (
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// Table reads the entries of tables in files, a window at a time. The zero value is ready.
type Table struct {
	in     File // the file that the window is of
	window [8 << 10]byte
	from   int64 // the window's first byte in the file
	has    int   // bytes of the window that are read
}

// Entry returns the n bytes at a place of a file, n being at most 512. They hold until the next call.
func (t *Table) Entry(in File, at int64, n int) ([]byte, error) {
	if at < 0 || at > in.Size()-int64(n) {
		return nil, Damaged("a table should be at byte %d of a file that has %d", at, in.Size())
	}
	if t.in != in || at < t.from || at+int64(n) > t.from+int64(t.has) {
		t.in, t.has = in, 0
		has, err := in.ReadAt(t.window[:], at)
		if has < n {
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
		t.from, t.has = at, has
	}
	i := at - t.from
	return t.window[i : i+int64(n)], nil
}

// Zeros counts the zero bytes from the place of the last entry on: at most n, and only those that
// are read already. So a format can pass over the many empty entries of a snapshot at once.
func (t *Table) Zeros(at, n int64) int64 {
	b := t.window[at-t.from : min(at-t.from+n, int64(t.has))]
	for i, c := range b {
		if c != 0 {
			return int64(i)
		}
	}
	return int64(len(b))
}

// Sectors narrows a block to the sectors from byte off of the disk on that are all present or all
// inherited. The block's bitmap is at a place of its file, and has the first sector in the highest
// or the lowest bit.
func (t *Table) Sectors(block Piece, sector, off, bitmap int64, highFirst bool) (Piece, error) {
	const most = 64
	first, sectors := (off-block.Start)/sector, (block.End-block.Start)/sector
	b, err := t.Entry(block.In, bitmap+first/8, int(min(most, (sectors+7)/8-first/8)))
	if err != nil {
		return block, err
	}
	present := func(n int64) bool {
		if highFirst {
			n ^= 7
		}
		return b[n/8-first/8]>>(n%8)&1 != 0
	}
	end := first + 1
	for end < min(sectors, (first/8+most)*8) && present(end) == present(first) {
		end++
	}
	p := Piece{Start: block.Start + first*sector, End: block.Start + end*sector, Inherited: true}
	if present(first) {
		p.In, p.At, p.Inherited = block.In, block.At+first*sector, false
	}
	return p, nil
}

// Head returns the first n bytes of a file, or all that it has, with zeros behind them.
func Head(f File, n int64) ([]byte, error) {
	b := make([]byte, n)
	if has, err := f.ReadAt(b[:min(n, f.Size())], 0); int64(has) < min(n, f.Size()) {
		return nil, err
	}
	return b, nil
}

// UTF16 decodes a name that may be padded with zeros.
func UTF16(b []byte, order binary.ByteOrder) string {
	var units []uint16
	for ; len(b) >= 2 && order.Uint16(b) != 0; b = b[2:] {
		units = append(units, order.Uint16(b))
	}
	return string(utf16.Decode(units))
}

// Latin1 converts a name that isn't UTF-8, as VMware writes them on western versions of Windows.
func Latin1(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	var letters []rune
	for _, c := range []byte(name) {
		letters = append(letters, rune(c))
	}
	return string(letters)
}
