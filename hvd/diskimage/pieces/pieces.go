// Package pieces is what all formats of disk images have in common: a disk whose pieces lie anywhere in a file, are compressed,
// or are left out because they are zeros. A format only says where a piece is.
//
// # Place
//
// Pure. The packages of the formats, such as hvd/diskimage/qcow2, make a [Disk] each.
//
// # Pitfalls
//
// Nothing here needs memory in proportion to what a file claims of itself: tables are read a window at a time, and a compressed
// piece is at most [MaxPacked] bytes.
package pieces

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

// Limits of the disks that are read, in bytes.
const (
	// MaxSize is the size of the largest disk: 4 PiB. VMware's and Microsoft's largest disks have 62 and 64 TiB.
	MaxSize = 1 << 52
	// MaxPacked is the size of the largest compressed piece, unpacked. qcow2 has up to 2 MiB, and VMDK 64 KiB as a rule.
	MaxPacked = 16 << 20
)

// ErrDamaged says that a file contradicts itself, or ends too early.
var ErrDamaged = errors.New("the file is damaged, or a part of it is missing: copy or download it again, and compare its checksum with the original's")

// Damaged is ErrDamaged with what was found.
func Damaged(format string, args ...any) error {
	return fmt.Errorf("%w (%s)", ErrDamaged, fmt.Sprintf(format, args...))
}

// DeltaError is returned for a file that holds only the changes to another disk, its parent.
type DeltaError struct {
	Parent string // the path of that disk as the file has it; "" if it isn't known
	Text   string

	// Changes is the file's disk, to be laid over the parent by [Disk.Over]; nil if that can't be done.
	Changes *Disk
	// ParentIDs has the values, separated by spaces, of which the parent's ID must be one; "": any.
	ParentIDs string
	// RawParent says that the parent's bytes are the disk, whatever they look like.
	RawParent bool
}

func (e *DeltaError) Error() string { return e.Text }

// RefusedError is returned for a file that is in its place, and that its server doesn't hand out.
// It names the way out itself, so no advice about folders or formats is added.
type RefusedError struct{ Cause error }

func (e RefusedError) Error() string { return e.Cause.Error() }
func (e RefusedError) Unwrap() error { return e.Cause }

// File is a file, a part of one, or a disk.
type File interface {
	io.ReaderAt
	// Size is in bytes.
	Size() int64
}

// Piece is a range of a disk whose bytes follow each other in a file, or are zeros that no file has.
type Piece struct {
	// Start and End are the range, in bytes of the disk. End may be behind the disk's end.
	Start, End int64
	// In is the file that has the piece, from byte At on. It is nil for zeros.
	In File
	At int64
	// Short says that the file may end within the piece: whoever wrote it left out zeros at its end.
	Short bool
	// Unpack unpacks a compressed piece; nil: the piece isn't compressed. The buffer has Packed bytes, which may be more than the range.
	Unpack func(to []byte) error
	Packed int64
	// Inherited says of a piece without a file that it is the parent's, if the disk has a parent.
	Inherited bool

	skip int64 // bytes at its beginning that a snapshot hides; Start is behind them
}

// origin identifies a compressed piece, whichever part of it is visible.
type origin struct {
	in        File
	at, start int64
}

// Disk is a disk in pieces. Its methods may be called concurrently.
type Disk struct {
	// SectorSize is the logical sector size in bytes; 0 if the format has none.
	SectorSize int64
	// ID is what the disk's snapshots know it by; "" if the format has nothing of the kind.
	ID string

	size int64
	find func(off int64) (Piece, error)

	span   func(off int64) (Span, error) // nil if the format has at most one table
	layers []*Disk                       // nil unless Over has made it

	mu       sync.Mutex
	last     Piece  // the piece that was looked for last
	unpacked []byte // the bytes of the compressed piece that was read last
	holds    origin // of that piece
}

// New makes a disk of size bytes. find returns the piece that has a byte of the disk; no two calls of it run at a time.
func New(size int64, find func(off int64) (Piece, error)) (*Disk, error) {
	if size < 0 || size > MaxSize {
		return nil, Damaged("a disk of %d bytes", uint64(size))
	}
	return &Disk{size: size, find: find}, nil
}

// Over returns the disk that results from a snapshot's changes and its parent, which may be smaller.
func (d *Disk) Over(parent *Disk) *Disk {
	layers := slices.Concat(d.Layers(), parent.Layers())
	return &Disk{SectorSize: d.SectorSize, ID: d.ID, size: d.size, layers: layers, find: func(off int64) (Piece, error) {
		gap, err := d.Find(off)
		if err != nil || gap.In != nil || !gap.Inherited {
			return gap, err
		}
		if off >= parent.size {
			return Piece{Start: max(gap.Start, parent.size), End: gap.End}, nil
		}
		p, err := parent.Find(off)
		hidden := max(0, gap.Start-p.Start)
		p.Start, p.skip, p.End = p.Start+hidden, p.skip+hidden, min(p.End, gap.End)
		return p, err
	}}
}

// Size is the disk's size in bytes.
func (d *Disk) Size() int64 { return d.size }

// Find returns the piece that has a byte of the disk. Its end isn't behind the disk's.
func (d *Disk) Find(off int64) (Piece, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.piece(off)
}

func (d *Disk) piece(off int64) (Piece, error) {
	if off < 0 || off >= d.size {
		return Piece{}, fmt.Errorf("byte %d of a disk of %d", off, d.size)
	}
	if d.last.Start <= off && off < d.last.End {
		return d.last, nil
	}
	p, err := d.find(off)
	if err != nil {
		return p, err
	}
	p.End = min(p.End, d.size)
	if p.Start > off || p.End <= off || p.Packed < 0 || p.Packed > MaxPacked {
		return p, Damaged("byte %d of the disk is in no piece", off)
	}
	if p.In != nil {
		needs := p.skip + p.End - p.Start
		if p.Short || p.Unpack != nil {
			needs = 1
		}
		if p.At < 0 || p.At > p.In.Size()-needs {
			return p, Damaged("byte %d of the disk should be at byte %d of a file that has %d", p.Start, p.At, p.In.Size())
		}
	}
	d.last = p
	return p, nil
}

// Next returns the first range at or behind a byte of the disk that a file has, in bytes: what is between is zeros. At the disk's end
// the range is empty.
func (d *Disk) Next(off int64) (start, end int64, err error) {
	for off < d.size {
		p, err := d.Find(off)
		if err != nil {
			return off, off, err
		}
		if p.In != nil {
			return off, p.End, nil
		}
		off = p.End
	}
	return d.size, d.size, nil
}

// Check looks whether all pieces are where they should be, without reading them. It returns how many bytes of the disk aren't left out.
func (d *Disk) Check() (held int64, err error) {
	for off := int64(0); ; {
		start, end, err := d.Next(off)
		if err != nil || start == end {
			return held, err
		}
		held += end - start
		off = end
	}
}

// ReadAt implements io.ReaderAt.
func (d *Disk) ReadAt(p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, fmt.Errorf("byte %d of a disk", off)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for n < len(p) {
		if off >= d.size {
			return n, io.EOF
		}
		piece, err := d.piece(off)
		if err != nil {
			return n, err
		}
		part := p[n:min(int64(len(p)), int64(n)+piece.End-off)]
		if err := d.read(piece, part, off); err != nil {
			return n, err
		}
		n += len(part)
		off += int64(len(part))
	}
	return n, nil
}

// read reads a part of a piece, from byte off of the disk on.
func (d *Disk) read(p Piece, part []byte, off int64) error {
	start := p.Start - p.skip
	switch {
	case p.In == nil:
		clear(part)
		return nil
	case p.Unpack == nil:
		n, err := p.In.ReadAt(part, p.At+off-start)
		if n < len(part) && errors.Is(err, io.EOF) && p.Short {
			clear(part[n:])
			return nil
		}
		if n < len(part) {
			return fmt.Errorf("read byte %d of the disk: %w", off, err)
		}
		return nil
	case d.holds != origin{p.In, p.At, start}:
		d.holds = origin{}
		if int64(cap(d.unpacked)) < p.Packed {
			d.unpacked = make([]byte, p.Packed)
		}
		d.unpacked = d.unpacked[:p.Packed]
		if err := p.Unpack(d.unpacked); err != nil {
			return fmt.Errorf("read byte %d of the disk: %w", off, err)
		}
		d.holds = origin{p.In, p.At, start}
	}
	if copy(part, d.unpacked[min(off-start, p.Packed):]) < len(part) {
		return Damaged("byte %d of the disk isn't in its piece", off)
	}
	return nil
}
