// Package stamp proves that the volume still has what a VM wrote to it. An old copy of a volume has
// the same identity as the original, so identity proves nothing. hvd/DESIGN.md has the whole design.
//
// # Place
//
// Each VM process has a Guard (guard.go), which writes the stamps and checks a Proof (proof.go).
// hvd/daemon/internal/storage/continuity checks the same proofs for VMs that don't run, and hvd/sim runs the
// Guard on a simulated volume. The package reads no clock.
//
// # Stamps
//
// Each slot of the volume has two stamps of 4096 bytes. They belong to the slot, so their numbers
// continue when a VM is deleted or restored. A VM that writes gets a new stamp every few seconds. It
// is written to the first block, flushed, and only then copied to the second block. Hosts remember
// only what they find in the second block, and compare that with the first. So a target that loses
// its write cache never seems to have gone back.
//
//	0    "DUETSTMP"
//	8    u32 version, 1; all numbers are little-endian
//	12   u64 number
//	20   i64 Unix time in ns, for people
//	28   8 runs, the newest first: u64 ID, u64 number of its first stamp
//	156  16 places that the guest has written last: u64 disk, u64 sector
//	412  u32 CRC-32C of the bytes before it; zeros up to the end
//
// # Era
//
// One block of the volume counts how often its owner has accepted an older state. It has the same
// layout with the magic "DUET_ERA", and only the number. What a host remembers of an earlier era is
// void, also if the host was off when the owner decided.
//
// A blank block has the number 0. Releases before 0.4.0 neither read nor change these blocks.
package stamp

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"time"
)

// Size is the size of a stamp's block in bytes: a whole page, so that no disk has to read it first.
const Size = 4096

const (
	stampMagic = "DUETSTMP\x01\x00\x00\x00"
	eraMagic   = "DUET_ERA\x01\x00\x00\x00"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Stamp is a position in the history of a slot.
type Stamp struct {
	Number   uint64
	UnixNano int64
	// Runs tell two histories apart that have continued from the same older state.
	Runs [8]Run
	// Places are where a stale or incomplete copy most likely differs.
	Places [16]Place
}

// Run is the stamps that one process has written in a row.
type Run struct{ ID, First uint64 }

// Place is a sector of one of the VM's disks.
type Place struct{ Disk, Sector uint64 }

// Mark is what is remembered of a durable stamp.
type Mark struct {
	Number uint64    `json:"number,omitempty"`
	Run    uint64    `json:"run,omitempty"`
	Time   time.Time `json:"time,omitzero"`
}

// Mark returns the zero value for a blank stamp.
func (s Stamp) Mark() Mark {
	if s.Number == 0 {
		return Mark{}
	}
	return Mark{s.Number, s.Runs[0].ID, time.Unix(0, s.UnixNano).UTC()}
}

// follows reports whether the history up to s includes m. Before the oldest run that s lists, the
// number alone decides.
func (s Stamp) follows(m Mark) bool {
	if s.Number < m.Number {
		return false
	}
	for _, r := range s.Runs {
		if r.First != 0 && r.First <= m.Number {
			return r.ID == m.Run
		}
	}
	return true
}

// next returns the stamp that a run writes after s. Without places it keeps the old ones.
func (s Stamp) next(run uint64, now time.Time, places []Place) Stamp {
	s.Number, s.UnixNano = s.Number+1, now.UnixNano()
	if s.Runs[0].ID != run {
		copy(s.Runs[1:], s.Runs[:])
		s.Runs[0] = Run{run, s.Number}
	}
	copy(s.Places[:], places)
	return s
}

func (s Stamp) encode(magic string) []byte {
	b, _ := binary.Append(append(make([]byte, 0, Size), magic...), binary.LittleEndian, s) // its size is fixed
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))[:Size]
}

// decode reports false for a block that is neither blank nor intact.
func decode(b []byte, magic string) (s Stamp, ok bool) {
	if bytes.Count(b, []byte{0}) == len(b) {
		return s, true
	}
	rest, ok := bytes.CutPrefix(b, []byte(magic))
	if _, err := binary.Decode(rest, binary.LittleEndian, &s); !ok || err != nil || !bytes.Equal(b, s.encode(magic)) {
		return Stamp{}, false
	}
	return s, true
}
