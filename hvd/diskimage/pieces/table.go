package pieces

import (
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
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
