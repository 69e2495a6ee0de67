package vmdk

import (
	"errors"
	"io"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Flags of a sparse file.
const (
	hasZeros   = 1 << 2 // entry 1 of a grain table is a grain of zeros
	compressed = 1 << 16
	hasMarkers = 1 << 17
)

// atEnd says in place of the grain directory's sector that the header is repeated at the file's end, with the right one.
const atEnd = 1<<64 - 1

// maxOwnText is the size of the longest description in a sparse file, in bytes. It tells of that file alone, and has 10 KiB.
const maxOwnText = 64 << 10

// header is that of a sparse file.
type header struct {
	flags     int64
	sectors   int64 // of the disk
	grain     int64 // bytes
	entries   int64 // of a grain table
	directory uint64
	textAt    int64 // bytes
	textSize  int64
	overhead  int64 // bytes before the first grain
}

func parseHeader(b []byte) (h header, err error) {
	const most = pieces.MaxSize / sector
	capacity, grain, entries, textAt, textSize, overhead := u64(b[12:]), u64(b[20:]), u32(b[44:]), u64(b[28:]), u64(b[36:]), u64(b[64:])
	switch {
	case string(b[:4]) != "KDMV":
		return h, pieces.Damaged("there is no header")
	case u32(b[4:]) < 1 || u32(b[4:]) > 3:
		return h, errors.New("it has a newer version of the format VMDK: convert it: qemu-img convert -O raw FILE disk.raw")
	case u32(b[8:])&1 != 0 && string(b[73:77]) != "\n \r\n":
		return h, pieces.Damaged("a program has taken it for text, and changed its ends of lines")
	case capacity > most || grain == 0 || grain&(grain-1) != 0 || grain > pieces.MaxPacked/sector || entries == 0 || entries > 1<<16:
		return h, pieces.Damaged("%d sectors in grains of %d and tables of %d", capacity, grain, entries)
	case textAt > most || textSize > maxOwnText/sector || overhead > most:
		return h, pieces.Damaged("a description of %d sectors at sector %d", textSize, textAt)
	case b[72] != 0:
		return h, errors.New("it was in use when it was copied, or its host failed: start and shut down the VM there, and copy it again; or take it as it is: qemu-img convert -O raw FILE disk.raw")
	}
	h = header{u32(b[8:]), int64(capacity), int64(grain) * sector, entries, u64(b[56:]), int64(textAt) * sector, int64(textSize) * sector, int64(overhead) * sector}
	if method := b[77]; h.flags&compressed != 0 && (method != 1 || h.flags&hasMarkers == 0) {
		return h, errors.New("it is compressed in an unknown way: convert it: qemu-img convert -O raw FILE disk.raw")
	}
	return h, nil
}

// sparse is a file with grains.
type sparse struct {
	header
	file pieces.File
	*tools
}

// tools are what all files of a disk are read with, one at a time: a disk of 62 TiB may have 30,000.
type tools struct {
	gd, gt   pieces.Table
	inflater pieces.Inflater
}

// openSparse returns the disk of a sparse file, or the part of a disk that it has. It sets own to
// the description in the file.
func openSparse(file pieces.File, with *tools, own *text) (*pieces.Disk, error) {
	b, err := pieces.Head(file, sector)
	if err != nil {
		return nil, err
	}
	h, err := parseHeader(b)
	if err != nil {
		return nil, err
	}
	if h.textSize > 0 {
		b := make([]byte, min(h.textSize, file.Size()))
		if _, err := file.ReadAt(b, h.textAt); err != nil {
			return nil, pieces.Damaged("its description: %v", err)
		}
		if *own, err = ownText(b); err != nil {
			return nil, err
		}
	}
	if h.directory == atEnd { // the header again, and a marker of the end
		if _, err := file.ReadAt(b, file.Size()-2*sector); err != nil {
			return nil, pieces.Damaged("its end: %v", err)
		}
		if string(b[:4]) != "KDMV" {
			return nil, pieces.Damaged("it ends without its footer")
		}
		if h, err = parseHeader(b); err != nil {
			return nil, err
		}
	}
	if h.directory == 0 || h.directory > pieces.MaxSize/sector {
		return nil, pieces.Damaged("a grain directory at sector %d", h.directory)
	}
	return (&sparse{h, file, with}).disk()
}

func (s *sparse) disk() (*pieces.Disk, error) {
	return pieces.WithSpans(s.span)(pieces.New(s.sectors*sector, s.find))
}

// span locates the grain table for a byte of the disk.
func (s *sparse) span(off int64) (pieces.Span, error) {
	n := off / (s.grain * s.entries)
	t := pieces.Span{End: (n + 1) * s.grain * s.entries}
	b, err := s.gd.Entry(s.file, int64(s.directory)*sector+4*n, 4)
	if err == nil && u32(b) > 1 {
		t.In, t.At, t.Size = s.file, u32(b)*sector, 4*s.entries
	}
	return t, err
}

// find returns the piece that has a byte of the disk.
func (s *sparse) find(off int64) (pieces.Piece, error) {
	span := s.grain * s.entries
	n := off / span
	p := pieces.Piece{Start: n * span, End: (n + 1) * span}
	b, err := s.gd.Entry(s.file, int64(s.directory)*sector+4*n, 4)
	if err != nil {
		return p, err
	}
	table := u32(b)
	if p.Inherited = table == 0; table == 0 || table == 1 && s.flags&hasZeros != 0 {
		return p, nil
	}
	n = (off - p.Start) / s.grain
	p.Start += n * s.grain
	p.End = p.Start + s.grain
	if b, err = s.gt.Entry(s.file, table*sector+4*n, 4); err != nil {
		return p, err
	}
	at := u32(b)
	if at == 0 {
		p.End = p.Start + s.gt.Zeros(table*sector+4*n, 4*(s.entries-n))/4*s.grain
	}
	if p.Inherited = at == 0; at == 0 || at == 1 && s.flags&hasZeros != 0 {
		return p, nil
	}
	p.In, p.At, p.Short = s.file, at*sector, true
	if s.flags&compressed != 0 {
		lba := p.Start / sector
		p.Packed, p.Unpack = s.grain, func(to []byte) error { return s.unpack(at*sector, lba, to) }
	}
	return p, nil
}

// markerSize is the size of what stands before a compressed grain: its sector on the disk, and how many bytes it has.
const markerSize = 12

// unpack unpacks a grain at a place of the file.
func (s *sparse) unpack(at, lba int64, to []byte) error {
	var m [markerSize]byte
	if _, err := s.file.ReadAt(m[:], at); err != nil {
		return pieces.Damaged("a grain at byte %d: %v", at, err)
	}
	if u64(m[:]) != uint64(lba) {
		return pieces.Damaged("the grain at byte %d is for sector %d and not for %d", at, u64(m[:]), lba)
	}
	return s.inflater.Zlib(io.NewSectionReader(s.file, at+markerSize, u32(m[8:])), to)
}
