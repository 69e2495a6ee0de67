package core

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
)

// A disk's layout. The header is stored twice, and the copies are written one after the other, so
// the first one that is intact is never older than a state that was used.
const (
	HeaderBlock = 4096     // the copies are at 0 and here
	MapOffset   = 1 << 20  // the dirty map: a bit for each chunk, the lowest bit first
	StoreOffset = 15 << 20 // the mirrored data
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
// by the CRC-32C of both.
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
}

// magic ends with the format's version.
const magic = "DUETMIRR\x01\x00\x00\x00"

// MaxSize bounds Header.Size, so that the dirty map fits one message.
const MaxSize = 65 << 40

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	headerSize = binary.Size(Header{})

	// ErrNoHeader means that bytes aren't an intact header of this version.
	ErrNoHeader = errors.New("no intact header of a mirror")
)

func (id ID) String() string { return hex.EncodeToString(id[:]) }

func (h Header) append(b []byte) []byte {
	b, _ = binary.Append(b, binary.LittleEndian, h) // its size is fixed
	return b
}

// Block returns one copy of the header as it is stored.
func (h Header) Block() []byte {
	b := h.append(append(make([]byte, 0, HeaderBlock), magic...))
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))[:HeaderBlock]
}

// Stored is a header as it was found on a disk.
type Stored struct {
	Header
	Copy int64 // the first intact one, 0 or 1
}

// ParseHeader reads the first intact copy in a disk's first two header blocks.
func ParseHeader(start []byte) (Stored, error) {
	end := len(magic) + headerSize
	for at := 0; at <= HeaderBlock && at+end+4 <= len(start); at += HeaderBlock {
		b := start[at:]
		if string(b[:len(magic)]) == magic && binary.LittleEndian.Uint32(b[end:]) == crc32.Checksum(b[:end], castagnoli) {
			h, err := parseFields(b[len(magic):])
			return Stored{h, int64(at / HeaderBlock)}, err
		}
	}
	return Stored{}, ErrNoHeader
}

func parseFields(b []byte) (h Header, err error) {
	_, err = binary.Decode(b, binary.LittleEndian, &h)
	if err != nil || h.State > Sole || h.Size <= 0 || h.Size > MaxSize || h.BlockSize != 512 && h.BlockSize != 4096 {
		return Header{}, ErrNoHeader
	}
	return h, nil
}
