// Package vdi reads the disk in a VDI, VirtualBox's format: dynamic, fixed or differencing.
//
// # Place
//
// Pure. hvd/diskimage/formats opens files by it.
//
// # Format
//
// Version 1.1, as in VirtualBox's VDICore.h. All numbers are little-endian. The header locates a
// table with 32 bits for each block of the disk: the block's index in the data area. The table is
// read a window at a time, so only pieces.MaxSize limits a disk.
package vdi

import (
	"encoding/binary"
	"encoding/hex"
	"errors"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// Table entries of blocks that the file doesn't have.
const (
	unallocated = 1<<32 - 1
	discarded   = 1<<32 - 2
)

// Image types. The two above fixed, undo and differencing, have a parent.
const (
	dynamic      = 1
	fixed        = 2
	differencing = 4
)

// maxBlock is the largest block in bytes. VirtualBox and QEMU write 1 MiB.
const maxBlock = 256 << 20

// Open returns the disk of a VDI. Errors are [pieces.ErrDamaged], or say what to do.
func Open(file pieces.File) (*pieces.Disk, error) {
	h, err := pieces.Head(file, 512)
	if err != nil {
		return nil, err
	}
	u32 := func(at int) int64 { return int64(binary.LittleEndian.Uint32(h[at:])) }
	kind, table, data := u32(0x4c), u32(0x154), u32(0x158)
	size, block, extra, blocks := binary.LittleEndian.Uint64(h[0x170:]), u32(0x178), u32(0x17c), u32(0x180)
	switch {
	case u32(0x44)>>16 != 1:
		return nil, errors.New("it has an unknown version of the format VDI: convert it: VBoxManage clonemedium FILE disk.raw --format RAW")
	case kind < dynamic || kind > differencing || table < 0x1c8 || data < table:
		return nil, pieces.Damaged("a disk of kind %d, with its table at byte %d", kind, table)
	case block < 512 || block > maxBlock || extra > maxBlock || size > uint64(blocks*block):
		return nil, pieces.Damaged("%d bytes in %d blocks of %d", size, blocks, block)
	}
	var entries pieces.Table
	d, err := pieces.New(int64(size), func(off int64) (pieces.Piece, error) {
		n := off / block
		p := pieces.Piece{Start: n * block, End: (n + 1) * block}
		b, err := entries.Entry(file, table+4*n, 4)
		if err != nil {
			return p, err
		}
		index := int64(binary.LittleEndian.Uint32(b))
		if p.Inherited = index == unallocated; index < discarded {
			p.In, p.At = file, data+index*(extra+block)+extra
		}
		return p, nil
	})
	if err != nil {
		return nil, err
	}
	d.SectorSize, d.ID = u32(0x168), hex.EncodeToString(h[0x188:0x198])
	if kind > fixed {
		return nil, &pieces.DeltaError{
			Changes: d, ParentIDs: hex.EncodeToString(h[0x1a8:0x1b8]),
			Text: "it holds only what differs from another disk, its parent, which VirtualBox keeps one folder above its snapshots",
		}
	}
	return d, nil
}
