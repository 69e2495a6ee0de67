package nocloud

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
)

// A writer of ISO 9660 (ECMA-119) for a few files in one directory. That of go-diskfs works in a temporary directory and reads the clock.

const blockSize = 2048

// The image's blocks. All that has names comes twice: by ECMA-119, whose names can't have small letters or hyphens, then by Joliet.
const (
	descriptorsAt = 16 // one for each kind of names, then the terminator
	pathTablesAt  = 19 // two for each: little and big endian
	rootsAt       = 23 // one for each
	filesAt       = 25
)

// file is one of the root directory. Its name is short, and ASCII without a dot.
type file struct{ name, data string }

// names is a kind of names.
type names int

const (
	plain names = iota
	joliet
)

// encode is ASCII text in that kind's character set: Joliet's is UCS-2, big endian.
func (k names) encode(s string) []byte {
	if k == plain {
		return []byte(s)
	}
	var b []byte
	for _, c := range []byte(s) {
		b = append(b, 0, c)
	}
	return b
}

// identifier is a file's name in that kind's directory (section 7.5).
func (k names) identifier(name string) []byte {
	if k == plain {
		name = strings.ToUpper(strings.ReplaceAll(name, "-", "_")) + ".;1"
	}
	return k.encode(name)
}

// iso returns a file system of size bytes with files, which are in order of their names. ok is false if they don't fit.
func iso(label string, files []file, size int) (image []byte, ok bool) {
	image = make([]byte, size)
	put := func(block int, b []byte) { copy(image[block*blockSize:], b) }
	for k := range joliet + 1 {
		root := rootsAt + int(k)
		self := record([]byte{0}, root, blockSize, true)
		directory, at := slices.Concat(self, record([]byte{1}, root, blockSize, true)), filesAt
		for _, f := range files {
			if at*blockSize+len(f.data) > size {
				return nil, false
			}
			directory = append(directory, record(k.identifier(f.name), at, len(f.data), false)...)
			put(at, []byte(f.data))
			at += (len(f.data) + blockSize - 1) / blockSize
		}
		put(root, directory)
		tables := pathTablesAt + 2*int(k)
		put(tables, pathTable(binary.LittleEndian, root))
		put(tables+1, pathTable(binary.BigEndian, root))
		put(descriptorsAt+int(k), descriptor(k, label, size/blockSize, tables, self))
	}
	put(descriptorsAt+2, []byte("\xffCD001\x01"))
	return image, true
}

// both16 and both32 are numbers in both byte orders (sections 7.2.3 and 7.3.3).
func both16(n int) []byte {
	return binary.BigEndian.AppendUint16(binary.LittleEndian.AppendUint16(nil, uint16(n)), uint16(n))
}

func both32(n int) []byte {
	return binary.BigEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, uint32(n)), uint32(n))
}

// record is a directory's entry (section 9.1) for size bytes from a block on. All is dated 1 January 2000.
func record(name []byte, block, size int, directory bool) []byte {
	flags := uint8(0)
	if directory {
		flags = 2
	}
	date := []byte{100, 1, 1, 0, 0, 0, 0}
	b := slices.Concat([]byte{0, 0}, both32(block), both32(size), date, []byte{flags, 0, 0}, both16(1), []byte{uint8(len(name))}, name)
	if len(b)%2 != 0 {
		b = append(b, 0)
	}
	b[0] = uint8(len(b))
	return b
}

const pathTableSize = 10

// pathTable lists the only directory (section 9.4).
func pathTable(order binary.ByteOrder, root int) []byte {
	b := make([]byte, pathTableSize)
	b[0] = 1
	order.PutUint32(b[2:], uint32(root))
	order.PutUint16(b[6:], 1)
	return b
}

// descriptor is the primary volume descriptor (section 8.4) or Joliet's supplementary one (section 8.5).
func descriptor(k names, label string, blocks, pathTables int, root []byte) []byte {
	b := make([]byte, blockSize)
	b[0] = 1 + uint8(k)
	copy(b[1:], "CD001\x01")
	// The fields of text: system, volume, set, publisher, preparer, application, and three names of files.
	for _, f := range [][2]int{{8, 32}, {40, 32}, {190, 128}, {318, 128}, {446, 128}, {574, 128}, {702, 37}, {739, 37}, {776, 37}} {
		space := k.encode(" ")
		copy(b[f[0]:], bytes.Repeat(space, f[1]/len(space)))
	}
	copy(b[40:], k.encode(label))
	copy(b[80:], both32(blocks))
	if k == joliet {
		copy(b[88:], "%/E") // UCS-2, level 3
	}
	copy(b[120:], slices.Concat(both16(1), both16(1), both16(blockSize), both32(pathTableSize))) // the first volume of one
	binary.LittleEndian.PutUint32(b[140:], uint32(pathTables))
	binary.BigEndian.PutUint32(b[148:], uint32(pathTables+1))
	copy(b[156:], root)
	const dated, never = "2000010100000000\x00", "0000000000000000\x00"
	copy(b[813:], dated+dated+never+never+"\x01") // made, changed, expires, in effect from; the version of the directories' format
	return b
}
