// Package checkpoint protects a guest that can't be replayed: it decides when the primary takes a
// checkpoint, and encodes it as entries of the log.
//
// # Place
//
// hvd/vm and hvd/sim use it; hvd/internal/smp is the machine that it is for. Pure.
//
//	primary.go   when a checkpoint is due, which one an effect waits for, when the guest must stop
//	compare.go   the pause: pages are compared with their shadows; which of them stay writable
//	changes.go   what has changed in one page
//	hashes.go    pages that are logged as written, and haven't changed
//	encode.go    a checkpoint as entries; records.go has those of its pages
//	decode.go    the entries as a checkpoint, checked before anything is changed
//	window.go    the comparison of all memory, bit by bit
//	release2.go  the entries of pages for a host of release 0.2.0
//
// # The output rule
//
// The secondary executes nothing. It acknowledges only checkpoints that it has whole and has
// checked, and applies each before it does anything else. An effect leaves when the first checkpoint
// behind it is acknowledged. So the secondary can always go on from a state that explains all that
// the world has seen.
//
// # Layout
//
// A checkpoint is a series of entries of the kind event.Checkpoint, so that it is packed, sent and
// unpacked at the same time. It counts with its last one. Each begins with a byte for its type, and
// integers are varints.
//
//	1 pages    see release2.go
//	2 effects  for each: kind, disk, operation, sector, length, length of the data, data
//	3 last     Written; MemorySum; a checksum, 8 bytes; an S2 block of State, XORed with the last one
//	4 changes  see records.go
//	5 window   its first page; how many; a hash of them, 8 bytes
//
// The checksum is xxh3 of all that the checkpoint has, beginning with the checksum before it.
package checkpoint

import (
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// Format is the version of the entries that this build reads and writes. Version 1 is that of
// release 0.2.0, which has only the first three types, and doesn't name its version.
const Format = 2

// Bounds of one checkpoint. A primary stops its guest well before them (Primary.Full).
const (
	MaxPages = 32 << 10 // that are logged as written; the hot ones come on top
	MaxState = 16 << 20
	// MaxEffectBytes has room for each disk to take a full batch of writes at the last moment.
	MaxEffectBytes = 2*fullEffectBytes + board.MaxDisks*(blk.MaxBytes+8<<20)
	MaxEntries     = maxListed*(recordHeader+mem.PageSize)/entrySize + board.MaxCPUs +
		MaxEffectBytes/(partSize*mem.PageSize) + 4
	// MaxBuffers is what a primary holds for the pages: for each a shadow, and its entry if the link
	// is slow; a delta is at most half of that, and is there twice. A secondary holds only the entries.
	MaxBuffers = maxListed*(2*mem.PageSize+maxDelta/4+256) + board.MaxCPUs*keptRecords

	maxListed = MaxPages + MaxHot
)

// Received is the kind of an effect that stands for a frame which the guest was given.
const Received board.EffectKind = 0x80

// Resized is the kind of an effect that stands for a disk's growth; see ResizedTo.
const Resized board.EffectKind = 0x81

// ResizedTo tells the secondary a disk's new size, against which it checks the writes that follow.
func ResizedTo(disk int, sectors uint64) board.Effect {
	return board.Effect{Kind: Resized, Disk: disk, Data: binary.LittleEndian.AppendUint64(nil, sectors)}
}

// Checkpoint is what has changed in a machine since the one before.
type Checkpoint struct {
	State []byte // all of the machine but its memory
	// Its pages are with the Encoder or the Decoder. So many of them were Logged as written, which
	// only the primary knows, and so many are Sent, which Encode counts.
	Logged, Sent int

	// Effects are what the secondary can't tell from the machine, in the guest's order: the disk
	// requests that the guest was told are done, console output, the headers of frames, and new sizes.
	Effects []board.Effect
	Written uint64 // how many changes of the disks the volume has, since the log began

	MemorySum uint64 // Sum of the whole memory, in a test mode; else 0
}

// Sum is a checksum of a machine's memory, and never 0. It is for emulated hosts, where the vector
// instructions of xxh3 take several times as long.
//
// The race detector ignores a guest's memory, which is mapped outside Go's heap, but its calls would
// make the sum 20 times as slow. A switchover waits for up to five sums, and would be given up.
//
//go:norace
func Sum(memory []byte) (sum uint64) {
	const odd = 0x9e3779b97f4a7c15
	for ; len(memory) >= 8; memory = memory[8:] {
		sum = bits.RotateLeft64(sum^binary.LittleEndian.Uint64(memory), 29) * odd
	}
	return max(sum, 1)
}

// The types of entries.
const (
	partPages = 1 + iota
	partEffects
	partLast
	partChanges
	partWindow
)

const (
	// partSize is how many pages an entry of partPages has, and one of effects about as many bytes.
	partSize = 256
	// effectSize is what an effect counts beside its data, in bytes.
	effectSize = 256
)

// checksum is the running one of a log.
type checksum struct{ xxh3.Hasher }

func (h *checksum) add(b []byte, numbers ...uint64) {
	var word [8]byte
	for _, n := range numbers {
		binary.LittleEndian.PutUint64(word[:], n)
		_, _ = h.Write(word[:]) // it never fails
	}
	_, _ = h.Write(b)
}

// end returns the checksum of a checkpoint, and begins the next one with it.
func (h *checksum) end(c *Checkpoint) uint64 {
	h.add(c.State, c.Written, c.MemorySum)
	sum := h.Sum64()
	h.Reset()
	h.add(nil, sum)
	return sum
}
