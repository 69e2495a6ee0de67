// Package vhd reads the disk in a VHD, as Hyper-V, Virtual PC, XenServer and Azure have them: fixed, dynamic or differencing.
//
// # Place
//
// Pure. hvd/diskimage/formats opens files by it.
//
// # Format
//
// Microsoft's "Virtual Hard Disk Image Format Specification", as libvhdi's documentation tells it. All numbers are big-endian. The last 512
// bytes, the footer, say what the file is. One of dynamic size begins with a copy of them, a header, and a table of blocks.
//
// # Pitfalls
//
// Each block begins with a map of the sectors that were ever written. It counts only in a differencing
// disk: in others, programs have left it empty for sectors that hold data.
package vhd

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// FooterSize is the size in bytes of what follows a disk of fixed size.
const FooterSize = 512

const sector = 512

// The kinds of disks.
const (
	fixed        = 2
	dynamic      = 3
	differencing = 4
)

// unused is the entry of a block that the file hasn't.
const unused = 1<<32 - 1

// IsFixed says whether a file of size bytes that ends so is a disk of fixed size: any disk may end with the footer's first word.
func IsFixed(end []byte, size int64) bool {
	if len(end) != FooterSize || !valid(end, 64) {
		return false
	}
	return binary.BigEndian.Uint32(end[60:]) == fixed && int64(binary.BigEndian.Uint64(end[48:])) == size-FooterSize
}

// valid says whether a structure begins properly and has its sum: all of its bytes without the sum itself, inverted.
func valid(b []byte, sum int) bool {
	n := uint32(0)
	for i, c := range b {
		if i < sum || i >= sum+4 {
			n += uint32(c)
		}
	}
	head := string(b[:8])
	return (head == "conectix" || head == "cxsparse") && binary.BigEndian.Uint32(b[sum:]) == ^n
}

// Open returns the disk of a VHD. Errors are [pieces.ErrDamaged], or say what to do.
func Open(file pieces.File) (*pieces.Disk, error) {
	footer := make([]byte, FooterSize)
	if _, err := file.ReadAt(footer, file.Size()-FooterSize); err == nil && IsFixed(footer, file.Size()) {
		size := file.Size() - FooterSize
		return newDisk(footer, size, func(int64) (pieces.Piece, error) { return pieces.Piece{End: size, In: file}, nil })
	}
	// The copy at the beginning is as good, and is there if the file grew when its host failed.
	b, err := pieces.Head(file, FooterSize)
	if err != nil {
		return nil, err
	}
	if !valid(b, 64) {
		if string(b[:8]) == "conectix" {
			return nil, pieces.Damaged("its header doesn't match its checksum")
		}
		return nil, pieces.Damaged("neither its beginning nor its end says what it is")
	}
	u32, u64 := binary.BigEndian.Uint32, binary.BigEndian.Uint64
	kind := u32(b[60:])
	if kind != dynamic && kind != differencing {
		return nil, pieces.Damaged("a disk of kind %d", kind)
	}
	size, at := u64(b[48:]), u64(b[16:])
	h := make([]byte, 1024)
	if at > uint64(file.Size()) {
		return nil, pieces.Damaged("a header at byte %d", at)
	}
	if _, err := file.ReadAt(h, int64(at)); err != nil || !valid(h, 36) {
		return nil, pieces.Damaged("its second header (%v)", err)
	}
	table, count, block := u64(h[16:]), u32(h[28:]), int64(u32(h[32:]))
	if size > pieces.MaxSize || block < sector || block&(block-1) != 0 || (int64(size)+block-1)/block > int64(count) || table > pieces.MaxSize {
		return nil, pieces.Damaged("%d bytes in %d blocks of %d", size, count, block)
	}
	blocks := &blocks{file: file, table: int64(table), size: block, hasParent: kind == differencing}
	d, err := pieces.WithSpans(blocks.span)(newDisk(b, int64(size), blocks.find))
	if err == nil && kind == differencing {
		parent := pieces.UTF16(h[64:576], binary.BigEndian)
		return nil, &pieces.DeltaError{
			Parent: parent, ParentIDs: hex.EncodeToString(h[40:56]), Changes: d,
			Text: fmt.Sprintf("it holds only what differs from another disk, its parent %.200q", parent),
		}
	}
	return d, err
}

func newDisk(footer []byte, size int64, find func(int64) (pieces.Piece, error)) (*pieces.Disk, error) {
	d, err := pieces.New(size, find)
	if err == nil {
		d.ID = hex.EncodeToString(footer[68:84])
	}
	return d, err
}

// blocks are those of a disk that isn't of fixed size.
type blocks struct {
	file             pieces.File
	table, size      int64
	hasParent        bool
	entries, bitmaps pieces.Table
}

// bitmap locates the map of the block that has a byte of the disk. The block's data follows it.
func (b *blocks) bitmap(off int64) (pieces.Span, error) {
	// The map has a bit for each sector, and whole sectors itself.
	s := pieces.Span{End: (off/b.size + 1) * b.size, Size: ((b.size/sector+7)/8 + sector - 1) / sector * sector}
	e, err := b.entries.Entry(b.file, b.table+4*(off/b.size), 4)
	if err == nil && binary.BigEndian.Uint32(e) != unused {
		s.In, s.At = b.file, int64(binary.BigEndian.Uint32(e))*sector
	}
	return s, err
}

func (b *blocks) span(off int64) (pieces.Span, error) {
	s, err := b.bitmap(off)
	if !b.hasParent {
		s.In = nil
	}
	return s, err
}

// find returns the piece that has a byte of the disk.
func (b *blocks) find(off int64) (pieces.Piece, error) {
	s, err := b.bitmap(off)
	p := pieces.Piece{Start: s.End - b.size, End: s.End, Inherited: s.In == nil}
	if err != nil || p.Inherited {
		return p, err
	}
	if p.In, p.At = b.file, s.At+s.Size; b.hasParent {
		return b.bitmaps.Sectors(p, sector, off, s.At, true)
	}
	return p, nil
}
