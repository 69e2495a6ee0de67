// Package vhdx reads the disk in a VHDX, as Hyper-V has them since 2012: fixed, dynamic or differencing.
//
// # Place
//
// Pure. hvd/diskimage/formats opens files by it.
//
// # Format
//
// Microsoft's [MS-VHDX], as libvhdi's documentation tells it. All numbers are little-endian. Two headers take turns: the valid one with the
// higher number counts. A table of regions says where the metadata and the table of blocks (BAT) are. A file that was in use has a log, whose
// changes come first.
package vhdx

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

// Regions and items of metadata are named by GUIDs, whose first three parts are little-endian.
const (
	regionBlocks   = "\x66\x77\xc2\x2d\x23\xf6\x00\x42\x9d\x64\x11\x5e\x9b\xfd\x4a\x08" // 2dc27766-f623-4200-9d64-115e9bfd4a08
	regionMetadata = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e" // 8b7ca206-4790-4b9a-b8fe-575f050f886e
	itemParameters = "\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b" // caa16737-fa36-4d43-b3b6-33f0aa44e76b
	itemSize       = "\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8" // 2fa54224-cd1b-4876-b211-5dbed83bf4b8
	itemSector     = "\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f" // 8141bf1d-a96f-4709-ba47-f233a8faab5f
	itemParent     = "\x2d\x5f\xd3\xa8\x0b\xb3\x4d\x45\xab\xf7\xd3\xd8\x48\x34\xab\x0c" // a8d35f2d-b30b-454d-abf7-d3d84834ab0c
	noLog          = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
)

// States of a block. In all others it is zeros.
const (
	absent  = 0 // it is in the parent, if there is one
	present = 6
	partly  = 7 // the rest is in a parent
)

func u32(b []byte) int64  { return int64(binary.LittleEndian.Uint32(b)) }
func u64(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }

// valid reads a structure of n bytes that begins with a word and its CRC-32C, which is made with zeros in its own place. nil: it isn't there.
func valid(file pieces.File, at, n int64, word string) []byte {
	b := make([]byte, n)
	if _, err := file.ReadAt(b, at); err != nil || string(b[:4]) != word {
		return nil
	}
	sum := u32(b[4:])
	clear(b[4:8])
	if int64(crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))) != sum {
		return nil
	}
	return b
}

// disk is what the metadata says.
type disk struct {
	size   uint64 // bytes
	block  int64
	parent bool
	sector int64

	locator map[string]string // of the parent
}

// Open returns the disk of a VHDX. Errors are [pieces.ErrDamaged], or say what to do.
func Open(file pieces.File) (*pieces.Disk, error) {
	h := valid(file, 64*kib, 4*kib, "head")
	if other := valid(file, 128*kib, 4*kib, "head"); h == nil || other != nil && u64(other[8:]) > u64(h[8:]) {
		h = other
	}
	if h == nil {
		return nil, pieces.Damaged("both of its headers")
	}
	if string(h[48:64]) != noLog {
		var err error
		if file, err = replay(file, h); err != nil {
			return nil, err
		}
	}
	regions := valid(file, 192*kib, 64*kib, "regi")
	if regions == nil {
		regions = valid(file, 256*kib, 64*kib, "regi")
	}
	if regions == nil {
		return nil, pieces.Damaged("both tables of its regions")
	}
	blocks, err := region(regions, regionBlocks)
	if err != nil {
		return nil, err
	}
	metadata, err := region(regions, regionMetadata)
	if err != nil {
		return nil, err
	}
	d, err := describe(file, metadata)
	if err != nil {
		return nil, err
	}
	opened, err := pieces.New(int64(d.size), d.find(file, blocks))
	if err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	opened.SectorSize = d.sector
	opened.ID = fmt.Sprintf("{%08x-%04x-%04x-%x-%x}", u32(h[32:]), le.Uint16(h[36:]), le.Uint16(h[38:]), h[40:42], h[42:48]) // DataWriteGuid
	if !d.parent {
		return opened, nil
	}
	delta := &pieces.DeltaError{
		Parent:    cmp.Or(d.locator["relative_path"], d.locator["absolute_win32_path"], d.locator["volume_path"]),
		ParentIDs: strings.ToLower(d.locator["parent_linkage"] + " " + d.locator["parent_linkage2"]),
	}
	delta.Text = fmt.Sprintf("it holds only what differs from another disk, its parent %.200q", delta.Parent)
	if d.locator["parent_linkage"] != "" {
		delta.Changes = opened
	}
	return nil, delta
}

// region returns where a region begins.
func region(table []byte, name string) (int64, error) {
	n := min(u32(table[8:]), 2047)
	for i := range n {
		if e := table[16+32*i:]; string(e[:16]) == name && u64(e[16:]) <= pieces.MaxSize {
			return int64(u64(e[16:])), nil
		}
	}
	return 0, pieces.Damaged("a region is missing")
}

// describe reads the metadata.
func describe(file pieces.File, at int64) (d disk, err error) {
	t := make([]byte, 64*kib)
	if _, err := file.ReadAt(t, at); err != nil || string(t[:8]) != "metadata" {
		return d, pieces.Damaged("its metadata (%v)", err)
	}
	locator := int64(0)
	for i := range min(int64(binary.LittleEndian.Uint16(t[10:])), 2047) {
		e := t[32+32*i:]
		var item [8]byte
		n := min(u32(e[20:]), 8)
		if _, err := file.ReadAt(item[:n], at+u32(e[16:])); err != nil {
			return d, pieces.Damaged("its metadata: %v", err)
		}
		switch string(e[:16]) {
		case itemParameters:
			d.block, d.parent = u32(item[:]), item[4]&2 != 0
		case itemSize:
			d.size = u64(item[:])
		case itemParent:
			locator = at + u32(e[16:])
		case itemSector:
			d.sector = u32(item[:])
		}
	}
	if d.size > pieces.MaxSize || d.block < mib || d.block > 256*mib || d.block&(d.block-1) != 0 || d.sector != 512 && d.sector != 4096 {
		return d, pieces.Damaged("%d bytes in blocks of %d and sectors of %d", d.size, d.block, d.sector)
	}
	if locator != 0 {
		d.locator = parentLocator(file, locator)
	}
	return d, nil
}

// parentLocator reads a parent locator: 20 bytes of header, then 12 for each key and its value.
func parentLocator(file pieces.File, at int64) map[string]string {
	le, b := binary.LittleEndian, make([]byte, 64*kib)
	_, _ = file.ReadAt(b, at) // what is missing reads as empty
	text := func(at int64, n uint16) string {
		return pieces.UTF16(b[min(at, 64*kib):min(at+int64(n), 64*kib)], le)
	}
	values := map[string]string{}
	for i := range min(le.Uint16(b[18:]), 16) {
		e := b[20+12*i:]
		values[text(u32(e), le.Uint16(e[8:]))] = text(u32(e[4:]), le.Uint16(e[10:]))
	}
	return values
}

// find returns a function that finds the block which has a byte of the disk.
func (d disk) find(file pieces.File, table int64) func(off int64) (pieces.Piece, error) {
	// After so many blocks there is an entry for a map of sectors, which only a disk with a parent has.
	ratio := 1 << 23 * d.sector / d.block
	var entries, chunks, bitmaps pieces.Table
	return func(off int64) (pieces.Piece, error) {
		n := off / d.block
		p := pieces.Piece{Start: n * d.block, End: (n + 1) * d.block}
		b, err := entries.Entry(file, table+8*(n+n/ratio), 8)
		if err != nil {
			return p, err
		}
		switch e := u64(b); e & 7 {
		case absent:
			p.Inherited = true
		case present:
			p.In, p.At = file, int64(e>>20)*mib
		case partly:
			if !d.parent {
				return p, pieces.Damaged("byte %d of the disk is in a parent that isn't there", p.Start)
			}
			if b, err = chunks.Entry(file, table+8*(n/ratio*(ratio+1)+ratio), 8); err != nil {
				return p, err
			}
			if u64(b)&7 != present {
				return p, pieces.Damaged("byte %d of the disk has no sector bitmap", p.Start)
			}
			p.In, p.At = file, int64(e>>20)*mib
			return bitmaps.Sectors(p, d.sector, off, int64(u64(b)>>20)*mib+n%ratio*(d.block/d.sector/8), false)
		}
		return p, nil
	}
}
