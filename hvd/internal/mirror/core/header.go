package core

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"slices"
)

// A disk's layout. The header is stored twice, and the copies are written one after the other, so
// the first one that is intact is never older than a state that was used.
const (
	HeaderBlock  = 4096            // the copies are at 0 and here
	RecordOffset = 2 * HeaderBlock // both copies of the Record, which are written together
	StartSize    = 4 * HeaderBlock // what ParseHeader reads
	MapOffset    = 1 << 20         // the dirty map: a bit for each chunk, the lowest bit first
	StoreOffset  = 15 << 20        // the mirrored data
)

// State is what a disk knows about its data.
type State uint8

// The states of a disk.
const (
	Behind State = iota // it may lack acknowledged writes
	Paired              // it has all flushed writes, unless its partner has become Sole
	Sole                // only it has them
)

// Header is a disk's durable state. It is stored behind the magic, in little endian, and followed
// by the CRC-32C of both. The Trailer comes after that, with a CRC-32C of its own.
type Header struct {
	Volume, Disk ID
	Partner      ID // the other disk of Term
	Voter        ID // the witness of Term, or the disk that votes instead
	Term         uint64
	Size         int64 // of the mirrored data
	Formatted    int64 // Unix time; it only decides between two disks in one host
	BlockSize    int32
	State        State
	Partial      bool // a resync has begun and not ended, so the data is inconsistent
	Forced       bool // a person has made it Sole
	Trailer
}

// Trailer is the part of the header that isn't announced. Release 0.3.0 ignores it, and zeroes it
// whenever it starts, so it never describes a state which that release has changed.
type Trailer struct {
	// Lead is by how many terms the partner was behind when this disk began Term. The marks cover
	// that, in case the partner has missed the term's beginning.
	Lead     uint64
	Stale    bool // the disk is an earlier image of itself, until it is paired or forced
	Conflict bool // it is Sole, and has data that the partner's history lacks
	Retired  bool // a copy has taken its place, so only a forced start uses it again
}

// magic ends with the format's version.
const magic = "DUETMIRR\x01\x00\x00\x00"

// MaxSize bounds Header.Size, so that the dirty map fits one message.
const MaxSize = 65 << 40

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	trailerSize = binary.Size(Trailer{})
	headerSize  = binary.Size(Header{}) - trailerSize

	// ErrNoHeader means that bytes aren't an intact header of this version.
	ErrNoHeader = errors.New("no intact header of a mirror")
)

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// encode appends a struct of fixed size.
func encode(b []byte, v any) []byte {
	b, _ = binary.Append(b, binary.LittleEndian, v) // it fails only for other types
	return b
}

// decode is its reverse. It leaves v as it is if b is too short.
func decode(b []byte, v any) { _, _ = binary.Decode(b, binary.LittleEndian, v) }

// sealed returns b followed by its CRC-32C.
func sealed(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(slices.Clip(b), crc32.Checksum(b, castagnoli))
}

// unseal returns the first size bytes, if their CRC-32C follows them.
func unseal(b []byte, size int) ([]byte, bool) {
	if len(b) < size+crc32.Size {
		return nil, false
	}
	return b[:size], binary.LittleEndian.Uint32(b[size:]) == crc32.Checksum(b[:size], castagnoli)
}

// append appends the fields in front of the trailer.
func (h Header) append(b []byte) []byte { return encode(b, h)[:len(b)+headerSize] }

// Block returns one copy of the header as it is stored.
func (h Header) Block() []byte {
	b := make([]byte, HeaderBlock)
	copy(b, slices.Concat(sealed(h.append([]byte(magic))), sealed(encode(nil, h.Trailer))))
	return b
}

// Stored is a header and a record as they were found on a disk.
type Stored struct {
	Header
	Record
	Copy int64 // the header's first intact one, 0 or 1
}

// Start returns the first StartSize bytes of a disk that has this header and record.
func (s Stored) Start() []byte { return slices.Concat(s.Block(), s.Block(), s.blocks()) }

// ParseHeader reads the first intact copy in a disk's first two header blocks, and the record if
// start has StartSize bytes.
func ParseHeader(start []byte) (s Stored, err error) {
	for at := 0; at <= HeaderBlock && at < len(start); at += HeaderBlock {
		b, ok := unseal(start[at:], len(magic)+headerSize)
		if !ok || !bytes.HasPrefix(b, []byte(magic)) {
			continue
		}
		rest := start[at+len(b)+crc32.Size:]
		trailer, ok := unseal(rest, trailerSize)
		if !ok && len(bytes.Trim(rest[:min(len(rest), trailerSize+crc32.Size)], "\x00")) > 0 {
			continue
		}
		if s.Header, err = parseFields(b[len(magic):]); err != nil {
			return Stored{}, err
		}
		s.Copy, s.Record = int64(at/HeaderBlock), parseRecord(start[min(len(start), RecordOffset):min(len(start), StartSize)])
		if ok {
			decode(trailer, &s.Trailer)
			return s, nil
		}
		// Release 0.3.0 has used the disk. It hasn't noted its writes, nor a partner that went back.
		s.At = 0
		if s.Seen.Term < s.Term {
			s.Seen.Shared = 0
		}
		return s, nil
	}
	return Stored{}, ErrNoHeader
}

// parseFields is the reverse of Header.append.
func parseFields(b []byte) (h Header, err error) {
	decode(slices.Concat(b[:min(len(b), headerSize)], make([]byte, trailerSize)), &h)
	if h.State > Sole || h.Size <= 0 || h.Size > MaxSize || h.BlockSize != 512 && h.BlockSize != 4096 {
		return Header{}, ErrNoHeader
	}
	return h, nil
}
