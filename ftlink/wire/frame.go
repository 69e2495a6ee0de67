package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// A stream is a sequence of frames without padding, version 3. Integers are little
// endian; a varint is an unsigned LEB128.
//
//	type      u8       see below
//	flags     u8       bit 0: the log bytes are a zstd frame; others are 0
//	reserved  u16      0
//	length    u32      bytes of payload, at most the type's limit
//	payload
//
// Payloads by type, and the file that has them:
//
//	1  Hello      the first frame each way; at most 4 KiB (hello.go)
//	2  Log        bytes of the log, 1 byte to 1 MiB (log.go)
//	3  Ack        how far the secondary is in the log (log.go)
//	4  SeedBegin  the state transfer that begins; at most 64 KiB (seedbegin.go)
//	5  Pages      1 to 256 pages of memory (pages.go)
//	6  State      a piece of the machine's state; pieces are joined in order. At
//	              most 4 MiB (state.go)
//	7  SeedEnd    {}: a state transfer is complete, and the log follows
//	8  Control    what a secondary's host tells beside the log (control.go), and on
//	              the hosts' own link what they tell each other (hostcontrol.go); at
//	              most 64 KiB
//	9  Bye        text for people, why the stream ends; at most 1 KiB
//	10 Have       hashes of pages that are there already (have.go)
//	11 Want       asks for what a disk's request has read (blocks.go)
//	12 Blocks     the answer (blocks.go)
//	13 Packet     an Ethernet frame that came in for the VM at its secondary's host;
//	              at most 64 KiB
//	14 Taken      how much of the stream has been taken (taken.go)
//	15 Mirror     only on the link of a mirrored volume, which has its own formats
//	              (hvd/internal/mirror); at most 4 MiB
//	16 Detour     the 10 bytes of a virtio_net_hdr and a frame of the guest, which is to
//	              leave by the peer's port; at most 65 KiB. Only for a peer that has
//	              sent Control.Port

// Version is the version of the frames and their payloads, and of all else that hosts
// send each other: datagrams, and the messages of ftlink/pair. Hello carries it.
//
// Two hosts speak the lower of their versions, so that a pair can be updated host by
// host: a release speaks its own and at least that of the release before, down to
// Least.
const (
	Version = 3
	Least   = 3
)

// HeaderSize is the size of a frame without its payload, in bytes.
const HeaderSize = 8

// MaxPayload bounds the payload of every type of frame, in bytes.
const MaxPayload = 4 << 20

// FlagZstd says that the bytes of a Log frame are compressed.
const FlagZstd = 1 << 0

// ErrFrame says that bytes are no frame, or no payload of its type.
var ErrFrame = errors.New("malformed frame from the peer")

// Type is what a frame carries.
type Type uint8

// The types of frame; their payloads are above.
const (
	TypeHello     Type = 1 + iota
	TypeLog            // bytes of the log
	TypeAck            // what the secondary holds and has executed
	TypeSeedBegin      // a state transfer begins
	TypePages          // pages of guest memory
	TypeState          // a piece of the machine's state
	TypeSeedEnd        // a state transfer is complete
	TypeControl        // what a host or a copy says beside the log
	TypeBye            // the sender closes the stream
	TypeHave           // hashes of pages that are there already
	TypeWant           // asks for what a disk's request has read
	TypeBlocks         // what it has read
	TypePacket         // a packet that is sent after the VM
	TypeTaken          // how much of the stream has been taken
	TypeMirror         // a message of the mirrored volume
	TypeDetour         // a guest's frame that leaves by the secondary's port
	types
)

// rules has each type's name, largest payload in bytes and permitted flags.
var rules = [types]struct {
	name  string
	limit int
	flags uint8
}{
	TypeHello:     {"hello", 4 << 10, 0},
	TypeLog:       {"log", MaxPayload, FlagZstd},
	TypeAck:       {"ack", ackSize, 0},
	TypeSeedBegin: {"seed-begin", 64 << 10, 0},
	TypePages:     {"pages", MaxPayload, 0},
	TypeState:     {"state", MaxPayload, 0},
	TypeSeedEnd:   {"seed-end", 64 << 10, 0},
	TypeControl:   {"control", 64 << 10, 0},
	TypeBye:       {"bye", 1 << 10, 0},
	TypeHave:      {"have", binary.MaxVarintLen64 + MaxHave*SumSize, 0},
	TypeWant:      {"want", wantSize, 0},
	TypeBlocks:    {"blocks", wantSize + MaxBlocks, 0},
	TypePacket:    {"packet", 64 << 10, 0},
	TypeTaken:     {"taken", takenSize, 0},
	TypeMirror:    {"mirror", MaxPayload, 0},
	TypeDetour:    {"detour", 65 << 10, 0},
}

// String is the type's name.
func (t Type) String() string {
	if t > 0 && t < types {
		return rules[t].name
	}
	return fmt.Sprintf("type(%d)", uint8(t))
}

// Limit is the largest payload of a frame of type t in bytes, 0 if there is no
// such type.
func (t Type) Limit() int {
	if t < types {
		return rules[t].limit
	}
	return 0
}

// Frame is one frame.
type Frame struct {
	Type    Type
	Flags   uint8
	Payload []byte
}

// Check says what keeps f from being sent: an unknown type, flags that the
// type doesn't have, or a payload above its limit.
func (f Frame) Check() error { return check(f.Type, f.Flags, len(f.Payload)) }

func check(t Type, flags uint8, length int) error {
	switch {
	case t == 0 || t >= types:
		return fmt.Errorf("%w: unknown type %d", ErrFrame, uint8(t))
	case flags&^rules[t].flags != 0:
		return fmt.Errorf("%w: flags %#x in a frame of type %v", ErrFrame, flags, t)
	case length > rules[t].limit:
		return fmt.Errorf("%w: %d bytes in a frame of type %v, limit %d", ErrFrame, length, t, rules[t].limit)
	}
	return nil
}

// Append encodes f behind dst. A Reader refuses a frame that fails Check.
func Append(dst []byte, f Frame) []byte {
	dst = appendHeader(dst, f.Type, f.Flags, len(f.Payload))
	return append(dst, f.Payload...)
}

// AppendMirror encodes a Mirror frame whose payload is head and data.
func AppendMirror(dst, head, data []byte) []byte {
	return append(append(appendHeader(dst, TypeMirror, 0, len(head)+len(data)), head...), data...)
}

func appendHeader(dst []byte, t Type, flags uint8, length int) []byte {
	dst = append(dst, byte(t), flags, 0, 0)
	return binary.LittleEndian.AppendUint32(dst, uint32(length))
}
