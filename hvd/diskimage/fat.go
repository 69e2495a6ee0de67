package diskimage

import (
	"bytes"
	"encoding/binary"
	"io"
)

// maxDirectory is how much of a directory is searched, in bytes.
const maxDirectory = 256 << 10

// fat finds files in FAT12, FAT16 or FAT32 by their short names. Places and sizes are in bytes.
// The zero value is a file system that can't be read.
type fat struct {
	in                         io.ReaderAt
	bits                       int64 // of an entry in the table
	table, root, data, cluster int64
	rootCluster                int64 // of FAT32; the others have their root between root and data
}

// openFAT takes the layout from the boot sector.
func openFAT(in io.ReaderAt, boot endless) fat {
	word := func(at int64) int64 { return int64(binary.LittleEndian.Uint16(boot.at(at, 2))) }
	long := func(at int64) int64 { return word(at) | word(at+2)<<16 }
	sector, tableSectors, sectors := word(11), word(22), word(19)
	f := fat{in: in, bits: 16, table: word(14) * sector, cluster: word(13) & 0xff * sector}
	if !boot.has(510, "\x55\xaa") || sector < 512 || sector > 4096 || sector&(sector-1) != 0 || f.cluster == 0 {
		return fat{}
	}
	if sectors == 0 {
		sectors = long(32)
	}
	if tableSectors == 0 {
		f.bits, tableSectors, f.rootCluster = 32, long(36), long(44)
	}
	f.root = f.table + word(16)&0xff*tableSectors*sector
	f.data = f.root + (word(17)*32+sector-1)/sector*sector
	if f.bits == 16 && (sectors*sector-f.data)/f.cluster < 4085 {
		f.bits = 12
	}
	return f
}

// has reports whether there is a file, and whether that could be found out. Each part of the path
// is the beginning of a name as it is stored: eleven bytes, padded with spaces.
func (f fat) has(path ...string) (has, known bool) {
	cluster := f.rootCluster
	for _, name := range path {
		entries, whole := f.directory(cluster)
		for has = false; !has && len(entries) >= 32 && entries[0] != 0; entries = entries[32:] {
			const label = 0x08 // the parts of long names have this attribute too
			has = entries[11]&label == 0 && bytes.HasPrefix(bytes.ToUpper(entries[:11]), []byte(name))
			cluster = int64(binary.LittleEndian.Uint16(entries[26:]))
			if f.bits == 32 {
				cluster |= int64(binary.LittleEndian.Uint16(entries[20:])) << 16
			}
		}
		if !has {
			return false, whole
		}
	}
	return true, true
}

// directory returns the entries that begin in a cluster; 0 is the root of FAT12 and FAT16.
func (f fat) directory(cluster int64) (entries []byte, whole bool) {
	if f.in == nil {
		return nil, false
	}
	read := func(at, n int64) []byte {
		b := make([]byte, min(n, maxDirectory))
		k, _ := f.in.ReadAt(b, at) // a short result is the error
		whole = whole && int64(k) == n
		return b
	}
	if whole = true; cluster == 0 && f.bits != 32 {
		entries = read(f.root, f.data-f.root)
		return entries, whole
	}
	mask := int64(1)<<min(f.bits, 28) - 1
	for whole && cluster >= 2 && cluster < mask-8 && len(entries) < maxDirectory {
		entries = append(entries, read(f.data+(cluster-2)*f.cluster, f.cluster)...)
		bit := cluster * f.bits
		cluster = int64(binary.LittleEndian.Uint32(read(f.table+bit/8, 4))) >> (bit % 8) & mask
	}
	return entries, whole && cluster > mask-8
}
