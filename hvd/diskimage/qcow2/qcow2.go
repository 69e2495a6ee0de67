// Package qcow2 reads the disk in a qcow2 file, as QEMU, KVM, Proxmox and OpenStack have them: versions 2 and 3, with clusters that
// are compressed, zeros or divided.
//
// # Place
//
// Pure. hvd/diskimage/formats opens files by it.
//
// # Format
//
// qemu's docs/interop/qcow2.txt. All numbers are big-endian. The header names the L1 table, whose entries name L2 tables, whose entries
// name the clusters.
package qcow2

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
	"github.com/klauspost/compress/zstd"
)

// Incompatible features: who doesn't know one of them can't read the file.
const (
	dirty        = 1 << 0 // the counts of references may be wrong, which matters to writers alone
	corrupt      = 1 << 1
	externalData = 1 << 2
	compression  = 1 << 3
	extendedL2   = 1 << 4
	known        = dirty | corrupt | externalData | compression | extendedL2
)

// Fields of table entries.
const (
	offsetMask = 1<<56 - 1<<9
	packed     = 1 << 62
	zeros      = 1 << 0
)

// subclusters are the parts of a cluster if the L2 tables are extended.
const subclusters = 32

// image is an open file.
type image struct {
	file     pieces.File
	bits     uint  // a cluster has 1<<bits bytes
	l1       int64 // where the L1 table begins
	zeros    bool  // an entry can say that a cluster is zeros
	extended bool
	l1s, l2s pieces.Table

	inflater pieces.Inflater
	zstd     *zstd.Decoder // nil: clusters are packed by deflate
}

// Open returns the disk of a qcow2 file. Errors are [pieces.ErrDamaged], or say what to do.
func Open(file pieces.File) (*pieces.Disk, error) {
	h, err := pieces.Head(file, 112)
	if err != nil {
		return nil, err
	}
	u32, u64 := binary.BigEndian.Uint32, binary.BigEndian.Uint64
	i := &image{file: file, bits: uint(u32(h[20:])), l1: int64(u64(h[40:]))}
	version, size := u32(h[4:]), u64(h[24:])
	if string(h[:4]) != "QFI\xfb" || version < 2 || version > 3 {
		return nil, fmt.Errorf("it has version %d of the format qcow2, and 2 and 3 can be read: convert it: qemu-img convert -O raw FILE disk.raw", version)
	}
	if u32(h[32:]) != 0 {
		return nil, fmt.Errorf("it is encrypted: make a copy that isn't, where its key is: qemu-img convert does it, with --object secret and --image-opts")
	}
	var features uint64
	if version == 3 {
		features, i.zeros = u64(h[72:]), true
	}
	method := byte(0)
	if features&compression != 0 && u32(h[100:]) > 104 {
		method = h[104]
	}
	if err := i.use(features, method); err != nil {
		return nil, err
	}
	if i.bits < 9 || i.bits > 21 || i.extended && i.bits < 14 {
		return nil, pieces.Damaged("clusters of 2^%d bytes", i.bits)
	}
	if size > pieces.MaxSize || uint64(u32(h[36:])) < (size+uint64(i.span())-1)/uint64(i.span()) {
		return nil, pieces.Damaged("an L1 table of %d entries for %d bytes", u32(h[36:]), size)
	}
	d, err := pieces.WithSpans(i.table)(pieces.New(int64(size), i.find))
	if err == nil && u64(h[8:]) != 0 && u32(h[16:]) != 0 {
		return nil, i.overlay(d, h)
	}
	return d, err
}

// overlay is the error for a file with header h that has a backing file.
func (i *image) overlay(d *pieces.Disk, h []byte) error {
	u32 := binary.BigEndian.Uint32
	name := make([]byte, min(u32(h[16:]), 1023))
	end := int64(binary.BigEndian.Uint64(h[8:]))
	if n, err := i.file.ReadAt(name, end); n < len(name) {
		return pieces.Damaged("the name of its backing file: %v", err)
	}
	delta := &pieces.DeltaError{
		Parent: string(name), Changes: d,
		Text: fmt.Sprintf("it holds only what differs from its backing file %.100q", name),
	}
	// Header extensions lie between the header and the name: type, length, and data padded to 8 bytes.
	const backingFormat = 0xe2792aca
	at := int64(72)
	if u32(h[4:]) == 3 {
		at = int64(u32(h[100:]))
	}
	for at < min(end, 1<<i.bits) {
		e, err := i.l1s.Entry(i.file, at, 11)
		if err != nil || u32(e) == 0 {
			break
		}
		if u32(e) == backingFormat {
			delta.RawParent = string(e[4:]) == "\x00\x00\x00\x03raw"
		}
		at += 8 + (int64(u32(e[4:]))+7)&^7
	}
	return delta
}

// use takes the features that a file has.
func (i *image) use(features uint64, method byte) error {
	switch {
	case features&^known != 0:
		return fmt.Errorf("it has features of a newer QEMU (bit %d): convert it there: qemu-img convert -O raw FILE disk.raw", bits.TrailingZeros64(features&^known))
	case features&corrupt != 0:
		return fmt.Errorf("QEMU has marked it as damaged: keep a copy, since a repair may drop data; repair it, and import it then: qemu-img check -r all FILE")
	case features&externalData != 0:
		return fmt.Errorf("it only describes a disk whose content is in another file: make one file of both, in their folder: qemu-img convert -O raw FILE disk.raw")
	case method > 1:
		return fmt.Errorf("it is compressed by a method of a newer QEMU (%d): convert it there: qemu-img convert -O raw FILE disk.raw", method)
	case method == 1:
		// What qemu packs at once is a cluster, and a window is no larger than is packed.
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(8<<20))
		if err != nil {
			return err
		}
		i.zstd = d
	}
	i.extended = features&extendedL2 != 0
	return nil
}

// entry is the size of an entry of an L2 table, in bytes.
func (i *image) entry() int64 {
	if i.extended {
		return 16
	}
	return 8
}

// span is how much of the disk an L2 table is for, in bytes. Such a table has the size of a cluster.
func (i *image) span() int64 { return 1 << i.bits / i.entry() << i.bits }

// table locates the L2 table for a byte of the disk.
func (i *image) table(off int64) (pieces.Span, error) {
	n := off / i.span()
	t := pieces.Span{End: (n + 1) * i.span(), Size: 1 << i.bits}
	b, err := i.l1s.Entry(i.file, i.l1+8*n, 8)
	if err != nil {
		return t, err
	}
	if t.At = int64(binary.BigEndian.Uint64(b) & offsetMask); t.At != 0 {
		t.In = i.file
	}
	if t.At&(1<<i.bits-1) != 0 {
		return t, pieces.Damaged("an L2 table at byte %d", t.At)
	}
	return t, nil
}

// find returns the piece that has a byte of the disk.
func (i *image) find(off int64) (pieces.Piece, error) {
	table, err := i.table(off)
	p := pieces.Piece{Start: table.End - i.span(), End: table.End, Inherited: table.In == nil}
	if err != nil || p.Inherited {
		return p, err
	}
	n := (off - p.Start) >> i.bits
	p.Start += n << i.bits
	p.End = p.Start + 1<<i.bits
	b, err := i.l2s.Entry(i.file, table.At+n*i.entry(), int(i.entry()))
	if err != nil {
		return p, err
	}
	e := binary.BigEndian.Uint64(b)
	if e&packed != 0 {
		return i.packed(p, e), nil
	}
	if i.extended {
		return i.part(p, off, int64(e&offsetMask), binary.BigEndian.Uint64(b[8:])), nil
	}
	return i.plain(p, int64(e&offsetMask), !i.zeros || e&zeros == 0)
}

// plain is a cluster at a place of the file.
func (i *image) plain(p pieces.Piece, at int64, holds bool) (pieces.Piece, error) {
	p.Inherited = at == 0 && holds
	if at != 0 && holds {
		p.In, p.At, p.Short = i.file, at, true
	}
	if at&(1<<i.bits-1) != 0 {
		return p, pieces.Damaged("a cluster at byte %d", at)
	}
	return p, nil
}

// part is the subcluster of a cluster that has a byte of the disk. A bit of the map says that the file has it,
// and one in its upper half that it is zeros.
func (i *image) part(p pieces.Piece, off, at int64, bitmap uint64) pieces.Piece {
	size := int64(1) << i.bits / subclusters
	n := (off - p.Start) / size
	p.Start += n * size
	p.End = p.Start + size
	p.Inherited = bitmap>>n&(1<<subclusters|1) == 0
	if bitmap>>n&1 != 0 {
		p.In, p.At, p.Short = i.file, at+n*size, true
	}
	return p
}

// packed is a compressed cluster: the entry has its place, and above that how many more sectors of 512 bytes it reaches into.
func (i *image) packed(p pieces.Piece, e uint64) pieces.Piece {
	x := 62 - (i.bits - 8)
	p.In, p.At, p.Packed = i.file, int64(e&(1<<x-1)), 1<<i.bits
	sectors := int64(e >> x & (1<<(i.bits-8) - 1))
	n := (sectors+1)*512 - p.At%512
	p.Unpack = func(to []byte) error {
		r := io.NewSectionReader(i.file, p.At, n)
		if i.zstd == nil {
			return i.inflater.Raw(r, to)
		}
		if err := i.zstd.Reset(r); err != nil {
			return pieces.Damaged("a compressed piece: %v", err)
		}
		return pieces.Full(i.zstd, to)
	}
	return p
}
