package core

import (
	"encoding/binary"
	"errors"
)

// Kind is what a request, a disk job or a message asks for. The values are on the link.
type Kind uint8

// The kinds.
const (
	Read  Kind = 1 + iota // to the follower: only for a range that the leader can't read
	Write                 // Data at Off
	Zero                  // Len bytes at Off
	Flush
	Swap    // a request only
	Sum     // read, and hash each block
	ping    // confirms that the follower still follows
	ack     // Failed: the range is unreadable, or with Len 1 slow. Tag 0 answers invite and pair
	state   // the sender's Header; from a Behind disk, its marks. Failed: don't count on this disk
	invite  // a resync begins
	pair    // the resync is over; Header is the leader's new one
	leave   // the follower asks for a planned stop
	dismiss // the leader tells the follower to become Behind
	tick    // a generation: Off is the leader's Shared, Len its At. The ack's Off is the follower's Shared
	// DurableWrite is a Write that survives a power cut. It makes no other write durable.
	DurableWrite
	clean // no message: a flush of both disks and two generations, after which marks are cleared
)

// Message is what nodes send each other, in order, on one stream. In little endian:
//
//	kind u8, failed u8, tag u32, offset u64, length u64; the header for state and pair; data
//
// The last Tag bytes of a state's data are its proof. To release 0.3.0 they are bits beyond the end
// of the map, and it gets no tick and no DurableWrite.
type Message struct {
	Kind     Kind
	Failed   bool
	Tag      uint32
	Off, Len int64
	Header   *Header
	Data     []byte
}

const messageSize = 22

var errMessage = errors.New("malformed message from the partner's mirror")

// IsState reports whether the message announces a disk's state. A node that starts during a
// stream needs the latest such message, and can't make sense of any other.
func (m Message) IsState() bool { return m.Kind == state }

// side returns the disk that a state message describes.
func (m Message) side() *side {
	end := len(m.Data) - int(m.Tag)
	s := &side{Header: *m.Header, failed: m.Failed, marks: m.Data[:end]}
	decode(m.Data[end:], &s.proof)
	return s
}

// AppendHead appends all of the message but its Data, which follows as it is.
func (m Message) AppendHead(b []byte) []byte {
	var failed byte
	if m.Failed {
		failed = 1
	}
	le := binary.LittleEndian
	b = le.AppendUint32(append(b, byte(m.Kind), failed), m.Tag)
	b = le.AppendUint64(le.AppendUint64(b, uint64(m.Off)), uint64(m.Len))
	if m.Header != nil {
		b = m.Header.append(b)
	}
	return b
}

// ParseMessage decodes a message. Its Data refers to b.
func ParseMessage(b []byte) (Message, error) {
	if len(b) < messageSize || b[1] > 1 {
		return Message{}, errMessage
	}
	le := binary.LittleEndian
	m := Message{
		Kind: Kind(b[0]), Failed: b[1] == 1, Tag: le.Uint32(b[2:]),
		Off: int64(le.Uint64(b[6:])), Len: int64(le.Uint64(b[14:])), Data: b[messageSize:],
	}
	if m.Kind == state || m.Kind == pair {
		h, err := parseFields(m.Data)
		if err != nil {
			return Message{}, errMessage
		}
		m.Header, m.Data = &h, m.Data[headerSize:]
	}
	const maxRead = 1 << 20
	switch {
	case m.Kind < Read || m.Kind > DurableWrite || m.Kind == Swap,
		m.Kind == state && uint64(m.Tag) > uint64(len(m.Data)),
		m.Off < 0 || m.Off > MaxSize || m.Len < 0 || m.Len > MaxSize,
		(m.Kind == Write || m.Kind == DurableWrite) && m.Len != int64(len(m.Data)),
		(m.Kind == Read || m.Kind == Sum) && m.Len > maxRead:
		return Message{}, errMessage
	}
	return m, nil
}
