package vmdk

import (
	"errors"

	"github.com/duet-ft/duet/hvd/diskimage/pieces"
)

// openCOWD opens a snapshot's file on VMFS 5 and older (-delta.vmdk). It is a sparse file with
// another header.
func openCOWD(file pieces.File, with *tools) (*pieces.Disk, error) {
	b, err := pieces.Head(file, sector)
	if err != nil {
		return nil, err
	}
	h := header{sectors: u32(b[12:]), grain: u32(b[16:]) * sector, entries: 4096, directory: uint64(u32(b[20:]))}
	if string(b[:4]) != "COWD" || h.grain == 0 || h.grain > pieces.MaxPacked || h.directory == 0 ||
		u32(b[24:]) < (h.sectors*sector+h.grain*h.entries-1)/(h.grain*h.entries) {
		return nil, pieces.Damaged("the header of a snapshot")
	}
	return (&sparse{h, file, with}).disk()
}

// An SEsparse file always has grains of 4 KiB, and 4096 entries of 8 bytes in a grain table.
const (
	seGrain   = 4096
	seEntries = 4096
	seSpan    = seGrain * seEntries
)

// States of a grain, in the top 4 bits of its entry. Unmapped and zeroed grains read as zeros.
const (
	seUnallocated = 0
	seAllocated   = 3
)

// seSparse is a snapshot's file on VMFS 6 (-sesparse.vmdk). VMware hasn't published the format, so
// only the variant that QEMU reads is accepted.
type seSparse struct {
	file                      pieces.File
	directory, tables, grains int64 // where they begin, in bytes
	*tools
}

func openSESparse(file pieces.File, with *tools) (*pieces.Disk, error) {
	b, err := pieces.Head(file, sector)
	if err != nil {
		return nil, err
	}
	field := func(n int) uint64 { return u64(b[8*n:]) }
	inBytes := func(n int) int64 { return int64(min(field(n), pieces.MaxSize/sector+1)) * sector }
	switch {
	case field(0) != 0xcafebabe || inBytes(17)/8 < (inBytes(2)+seSpan-1)/seSpan:
		return nil, pieces.Damaged("the header of a snapshot")
	case field(1) != 0x200000001 || inBytes(3) != seGrain || inBytes(4) != 8*seEntries || field(5) != 0:
		return nil, errors.New("it is an unknown variant of SEsparse: " + consolidate)
	}
	state, err := with.gd.Entry(file, inBytes(10), 32)
	switch {
	case err != nil:
		return nil, err
	case u64(state) != 0xcafecafe:
		return nil, pieces.Damaged("the second header of a snapshot")
	case u64(state[24:]) != 0: // its journal has to be replayed
		return nil, errors.New("it was in use when it was copied, or its host failed: start and shut down the VM there, and copy it again")
	}
	s := &seSparse{file, inBytes(16), inBytes(18), inBytes(24), with}
	return pieces.WithSpans(s.span)(pieces.New(inBytes(2), s.find))
}

// span locates the grain table for a byte of the disk.
func (s *seSparse) span(off int64) (pieces.Span, error) {
	n := off / seSpan
	t := pieces.Span{End: (n + 1) * seSpan}
	b, err := s.gd.Entry(s.file, s.directory+8*n, 8)
	if err != nil || u64(b) == 0 {
		return t, err
	}
	if u32(b[4:]) != 1<<28 {
		return t, pieces.Damaged("the grain directory's entry %#x", u64(b))
	}
	t.In, t.At, t.Size = s.file, s.tables+8*seEntries*u32(b), 8*seEntries
	return t, nil
}

func (s *seSparse) find(off int64) (pieces.Piece, error) {
	table, err := s.span(off)
	p := pieces.Piece{Start: table.End - seSpan, End: table.End, Inherited: true}
	if err != nil || table.In == nil {
		return p, err
	}
	n := (off - p.Start) / seGrain
	p.Start += n * seGrain
	p.End = p.Start + seGrain
	b, err := s.gt.Entry(s.file, table.At+8*n, 8)
	if err != nil {
		return p, err
	}
	if u64(b) == 0 {
		p.End = p.Start + s.gt.Zeros(table.At+8*n, 8*(seEntries-n))/8*seGrain
	}
	// The index has its low 12 bits at the top of the 60 that follow the state.
	e := u64(b)
	state, index := e>>60, e&(1<<48-1)<<12|e>>48&0xfff
	if state > seAllocated || state == seUnallocated && e != 0 || state == seAllocated && index > pieces.MaxSize/seGrain {
		return p, pieces.Damaged("a grain table's entry %#x", e)
	}
	if p.Inherited = state == seUnallocated; state == seAllocated {
		p.In, p.At = s.file, s.grains+int64(index)*seGrain
	}
	return p, nil
}
