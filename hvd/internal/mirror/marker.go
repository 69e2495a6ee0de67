package mirror

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/signature"
)

// todoOffset is where a replacement has a bit for each chunk that it lacks, laid out as the map.
const todoOffset = 8 << 20

// marker is in a replacement's first block until it is complete, so that its fill can be resumed.
// It is stored behind signature.FillMagic, in little endian, and followed by the CRC-32 of both.
type marker struct {
	Token core.ID // saved.Replacement, while the owner wants this fill
	// The replacement has, or its bits cover, all that was written before this state of the disk.
	// Gen is 0 if the disk's marks don't cover what was written after it.
	Disk      core.ID
	Term, Gen uint64
}

func (m marker) block() []byte {
	b, _ := binary.Append([]byte(signature.FillMagic), binary.LittleEndian, m) // it fails only for other types
	b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return append(b, make([]byte, core.HeaderBlock-len(b))...)
}

// readMarker returns the zero marker for a disk that has none.
func readMarker(d localdisk.Disk) (m marker) {
	b := make([]byte, core.HeaderBlock)
	_, _ = d.ReadAt(b, 0) // what it hasn't read fails the comparison
	_, _ = binary.Decode(b[len(signature.FillMagic):], binary.LittleEndian, &m)
	if !bytes.Equal(b, m.block()) {
		return marker{}
	}
	return m
}

// resumes reports whether the fill can continue on a disk. No mark is cleared within one
// generation of its write, so the marks of the mirror cover what the replacement may have missed.
func (m marker) resumes(h core.Stored) bool {
	return m.Disk == h.Disk && m.Term == h.Term && m.Gen != 0 && h.Gen-m.Gen <= 1
}

// checkpoint stores how far the fill is. Covered reports whether generations count all writes.
func (f *fill) checkpoint(covered bool) {
	h, err := localdisk.ReadHeader(f.from.disk())
	if err != nil { // the node notices a disk that fails
		return
	}
	lacks := make([]byte, core.Usual.MapSize(f.size))
	f.locked(func() {
		for c, blocks := range f.todo {
			lacks[c/8] |= byte(min(blocks, 1)) << (c % 8)
		}
		for _, a := range f.accesses {
			for c := range core.Usual.Masks(a.Off, min(a.Len, f.size-a.Off)) {
				lacks[c/8] |= 1 << (c % 8)
			}
		}
		err = f.err
	})
	m := marker{Token: f.token, Disk: h.Disk, Term: h.Term}
	if covered {
		m.Gen = h.Gen
	}
	if err == nil {
		err = f.to.Flush()
	}
	if err == nil {
		err = f.to.WriteDurably(lacks, todoOffset)
	}
	if err == nil {
		err = f.to.WriteDurably(m.block(), 0)
	}
	f.fail(err)
}

// resume takes over what a replacement has stored, and the disk's marks. Nothing uses f yet.
func (f *fill) resume(m marker, h core.Stored, marks []byte) {
	lacks := make([]byte, len(marks))
	_, err := f.to.ReadAt(lacks, todoOffset)
	f.unverified = err == nil && m.resumes(h)
	for c := range int64(len(f.todo)) {
		if !f.unverified || (lacks[c/8]|marks[c/8])>>(c%8)&1 == 1 {
			f.add(core.Extent{Off: c * core.Usual.Chunk(), Len: core.Usual.Chunk()})
		}
	}
}
