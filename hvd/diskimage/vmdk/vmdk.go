// Package vmdk reads the disk in a VMDK, as VMware and VirtualBox have them: in one file (monolithicSparse), in one that is compressed
// (streamOptimized, also as a stream), or in files that a text beside them lists (flat, vmfs and split disks).
// Snapshots are sparse files, too, or ESXi's vmfsSparse and SEsparse.
//
// # Place
//
// Pure. hvd/diskimage/formats opens files by it.
//
// # Format
//
// VMware's "Virtual Disk Format 5.0", as libvmdk's documentation tells and completes it. All numbers are little-endian, and places are
// counted in sectors of 512 bytes. A grain is the unit of a sparse file: the grain directory names grain tables, whose entries name grains.
package vmdk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const sector = 512

// Beside opens a file that lies where the VMDK's own file does, by its name there.
type Beside func(name string) (pieces.File, error)

// Open returns the disk of a VMDK, by the file that users know as the disk. Errors are [pieces.ErrDamaged], or say what to do.
func Open(file pieces.File, beside Beside) (*pieces.Disk, error) {
	head, err := pieces.Head(file, sector)
	if err != nil {
		return nil, err
	}
	switch string(head[:4]) {
	case "KDMV":
		if isPiece(file, head) {
			return nil, ErrPiece
		}
		var own text
		d, err := openSparse(file, &tools{}, &own)
		return own.finish(d, err)
	case "COWD":
		return nil, errSnapshot
	}
	text, err := pieces.Head(file, min(file.Size(), maxText))
	if err != nil {
		return nil, err
	}
	if file.Size() > maxText && bytes.IndexByte(text, 0) < 0 { // its beginning alone would make a disk that lacks its end
		return nil, pieces.Damaged("its description is larger than %d MiB", maxText>>20)
	}
	t, err := parse(text)
	if err != nil {
		return nil, err
	}
	if err := t.usable(); err != nil {
		return nil, err
	}
	return t.finish(join(t, beside))
}

const consolidate = "remove the VM's snapshots in VMware, which joins them, and import its disk then"

var errSnapshot = errors.New("it is a snapshot that doesn't name its parent: import the VM's .vmx, or the small .vmdk that describes the snapshot; or " + consolidate)

// ErrPiece refuses one file of a disk that has several.
var ErrPiece = errors.New("it is only a piece of a split disk: import the disk's description, with all pieces beside it; " +
	"that is the small .vmdk without -s001 or -f001 in its name")

// isPiece recognizes a sparse file of a split disk: it has no description, or empty room for one.
// Compressed disks are never split.
func isPiece(file pieces.File, head []byte) bool {
	if u32(head[8:])&compressed != 0 || file.Size() < sector {
		return false
	}
	at, first := u64(head[28:]), []byte{0}
	if at == 0 || u64(head[36:]) == 0 {
		return true
	}
	_, err := file.ReadAt(first, int64(at)*sector)
	return err == nil && first[0] == 0
}

// extent is one of the files of a disk.
type extent struct {
	start, end int64 // bytes of the disk
	file       pieces.File
	at         int64        // where in the file the disk's bytes are
	disk       *pieces.Disk // if the file is a sparse one
}

// join makes one disk of all files that a description lists.
func join(t text, beside Beside) (*pieces.Disk, error) {
	var list extents
	with := &tools{}
	size := int64(0)
	for _, l := range t.extents {
		e := extent{start: size, end: size + l.sectors*sector, at: l.offset * sector}
		if e.end > pieces.MaxSize {
			return nil, pieces.Damaged("files of more than %d bytes", int64(pieces.MaxSize))
		}
		size = e.end
		if l.kind != "ZERO" {
			file, err := beside(l.name)
			if errors.As(err, new(pieces.RefusedError)) {
				return nil, fmt.Errorf("its content is in the file %.100q: %w", l.name, err)
			}
			if err != nil {
				return nil, fmt.Errorf("its content is in the file %.100q, which has to be in the same directory: %w", l.name, err)
			}
			e.file = file
		}
		var own text
		var err error
		switch l.kind {
		case "SPARSE":
			e.disk, err = openSparse(e.file, with, &own)
		case "VMFSSPARSE":
			e.disk, err = openCOWD(e.file, with)
		case "SESPARSE":
			e.disk, err = openSESparse(e.file, with)
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("%.100q: %w", l.name, err)
		case own.delta && !t.delta:
			return nil, fmt.Errorf("%.100q: %w", l.name, errSnapshot)
		case t.sectorSize > sector && e.disk == nil && e.file != nil && e.file.Size() >= l.sectors*t.sectorSize:
			// Read in sectors of 512 bytes, the disk would lose most of its content.
			return nil, fmt.Errorf("its description seems to count in sectors of %d bytes: import a copy of %.100q by itself, with --sector-size %[1]d", t.sectorSize, l.name)
		case e.disk != nil && e.disk.Size() < e.end-e.start:
			return nil, pieces.Damaged("%.100q has %d bytes of a disk, and should have %d", l.name, e.disk.Size(), e.end-e.start)
		}
		list = append(list, e)
	}
	return pieces.WithSpans(list.span)(pieces.New(size, list.find))
}

// extents are the files of a disk, in order.
type extents []extent

func (list extents) at(off int64) extent {
	return list[sort.Search(len(list), func(i int) bool { return off < list[i].end })]
}

func (list extents) find(off int64) (pieces.Piece, error) {
	e := list.at(off)
	if e.disk == nil {
		return pieces.Piece{Start: e.start, End: e.end, In: e.file, At: e.at}, nil
	}
	p, err := e.disk.Find(off - e.start)
	p.Start += e.start
	p.End = min(p.End+e.start, e.end)
	return p, err
}

func (list extents) span(off int64) (pieces.Span, error) {
	e := list.at(off)
	if e.disk == nil {
		return pieces.Span{End: e.end}, nil
	}
	s, err := e.disk.Span(off - e.start)
	s.End = min(s.End+e.start, e.end)
	return s, err
}

func u32(b []byte) int64  { return int64(binary.LittleEndian.Uint32(b)) }
func u64(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }
