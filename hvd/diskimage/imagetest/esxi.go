package imagetest

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// Snapshot makes the file of one of ESXi's snapshots, which QEMU reads and can't create. As on
// ESXi, tables and grains are allocated in the order of the guest's writes.
type Snapshot struct {
	// File is the content of its file.
	File []byte
	kind string
	size int
	// SEsparse only: where the first table is, and how many tables and grains are allocated.
	tablesAt, tables int
	grains           uint64
}

// The kinds of snapshots, as a descriptor names them.
const (
	SESparse   = "SESPARSE"
	VMFSSparse = "VMFSSPARSE"
)

const (
	tableEntries = 4096
	directoryAt  = 2048
)

// NewSnapshot returns an empty snapshot of a disk of size bytes.
func NewSnapshot(kind string, size int) *Snapshot {
	s, le := &Snapshot{kind: kind, size: size}, binary.LittleEndian
	tables := (size/s.Grain() + tableEntries - 1) / tableEntries
	s.tablesAt = (directoryAt + 8*tables + 4095) &^ 4095
	if kind == VMFSSparse {
		s.File = make([]byte, s.tablesAt)
		for i, n := range []int{0x44574f43, 1, 3, size / 512, 1, directoryAt / 512, tables} {
			le.PutUint32(s.File[4*i:], uint32(n))
		}
		return s
	}
	s.File = make([]byte, s.tablesAt+tables*8*tableEntries)
	for i, n := range map[int]int{
		0: 0xcafebabe, 1: 0x200000001, 2: size / 512, 3: 8, 4: 64, 10: 1, 11: 1, 16: directoryAt / 512, 17: (s.tablesAt - directoryAt) / 512,
		18: s.tablesAt / 512, 19: tables * 64, 24: len(s.File) / 512, 64: 0xcafecafe,
	} {
		le.PutUint64(s.File[8*i:], uint64(n))
	}
	return s
}

// Grain is the unit of Write, in bytes.
func (s *Snapshot) Grain() int {
	if s.kind == VMFSSparse {
		return 512
	}
	return 4096
}

// Descriptor is the text that describes the snapshot, by the names of its file and of its parent.
func (s *Snapshot) Descriptor(file, parent string) []byte {
	kind := map[string]string{SESparse: "seSparse", VMFSSparse: "vmfsSparse"}[s.kind]
	return fmt.Appendf(nil, "# Disk DescriptorFile\nversion=1\nCID=00000001\nparentCID=00000001\ncreateType=%q\nparentFileNameHint=%q\nRW %d %s %q\n",
		kind, parent, s.size/512, s.kind, file)
}

// entry returns where the table entry for a byte of the disk is in the file.
func (s *Snapshot) entry(at int) int {
	le, table, n := binary.LittleEndian, at/s.Grain()/tableEntries, at/s.Grain()%tableEntries
	if s.kind == VMFSSparse {
		if le.Uint32(s.File[directoryAt+4*table:]) == 0 {
			le.PutUint32(s.File[directoryAt+4*table:], uint32(len(s.File)/512))
			s.File = append(s.File, make([]byte, 4*tableEntries)...)
		}
		return 512*int(le.Uint32(s.File[directoryAt+4*table:])) + 4*n
	}
	if le.Uint64(s.File[directoryAt+8*table:]) == 0 {
		le.PutUint64(s.File[directoryAt+8*table:], 1<<60|uint64(s.tables))
		s.tables++
	}
	return s.tablesAt + 8*(tableEntries*int(le.Uint32(s.File[directoryAt+8*table:]))+n)
}

// Write stores whole grains.
func (s *Snapshot) Write(at int, data []byte) {
	for ; len(data) > 0; at, data = at+s.Grain(), data[s.Grain():] {
		entry := s.entry(at)
		if s.kind == VMFSSparse {
			binary.LittleEndian.PutUint32(s.File[entry:], uint32(len(s.File)/512))
		} else {
			s.Allocate(at)
		}
		s.File = append(s.File, data[:s.Grain()]...)
	}
}

// Allocate gives a byte of an SEsparse snapshot's disk the next grain, without adding that to File.
func (s *Snapshot) Allocate(at int) {
	binary.LittleEndian.PutUint64(s.File[s.entry(at):], 3<<60|s.grains&0xfff<<48|s.grains>>12)
	s.grains++
}

// Clear marks a grain of an SEsparse snapshot as zeroed, or as unmapped.
func (s *Snapshot) Clear(at int, unmapped bool) {
	state := uint64(2)
	if unmapped {
		state = 1
	}
	binary.LittleEndian.PutUint64(s.File[s.entry(at):], state<<60)
}

// Scatter changes so many random pages of 8 KiB, as a database does, both on disk and in the
// snapshot. It leaves the first page alone.
func (s *Snapshot) Scatter(disk []byte, pages int, r *rand.Rand) {
	const page = 8192
	for _, n := range r.Perm(len(disk)/page - 1)[:pages] {
		data := disk[(n+1)*page:][:page]
		for at := 0; at < page; at += 512 {
			binary.LittleEndian.PutUint64(data[at:], r.Uint64())
		}
		s.Write((n+1)*page, data)
	}
}
