package pdu

import (
	"io"

	"github.com/duet-ft/duet/hvd/internal/rawio"
)

const (
	// aheadSize is how many bytes a receiver reads ahead. They have to be copied to the caller's buffer later, so more isn't better.
	aheadSize = 32 << 10
	// GatherSize is how many bytes a sender gathers for one call of the kernel.
	GatherSize = 128 << 10
	// copyLimit is up to how many bytes a PDU's data are copied to the gathered ones. Larger data are sent at once, from the caller's buffer.
	copyLimit = 16 << 10
)

// Receiver reads a stream into its callers' buffers. PDUs often come together, so it reads ahead and keeps the rest for the next call.
type Receiver struct {
	from  Source
	kept  []byte // what was read ahead, a part of ahead
	ahead []byte
	few   [8]byte // see small
}

// Source is where a receiver reads.
type Source interface {
	// Read reads some bytes into p and, if p is full, into more. It returns how many in all.
	Read(p, more []byte) (int, error)
}

// NewReceiver returns a Receiver that reads r.
func NewReceiver(r io.Reader) *Receiver {
	return &Receiver{from: SourceOf(r), ahead: make([]byte, aheadSize)}
}

// SourceOf returns the fastest way to read r.
func SourceOf(r io.Reader) Source { return source{rawio.New(r)} }

// Buffered is how many bytes can be read without waiting.
func (r *Receiver) Buffered() int { return len(r.kept) }

// Rest hands the stream over: the bytes that were read ahead, and the source of those behind them.
func (r *Receiver) Rest() (kept []byte, from Source) { return r.kept, r.from }

// full fills p. An end of the stream before the first byte is io.EOF, and behind it io.ErrUnexpectedEOF.
func (r *Receiver) full(p []byte) error {
	begun := false
	for len(p) > 0 {
		if len(r.kept) > 0 {
			n := copy(p, r.kept)
			p, r.kept, begun = p[n:], r.kept[n:], true
			continue
		}
		n, err := r.from.Read(p, r.ahead)
		r.kept = r.ahead[:max(n-len(p), 0)]
		p, begun = p[min(n, len(p)):], begun || n > 0
		if err != nil && len(p) > 0 {
			if begun {
				return noEOF(err)
			}
			return err
		}
	}
	return nil
}

// small reads up to 8 bytes, which are valid until it's called again.
func (r *Receiver) small(n int) ([]byte, error) {
	p := r.few[:n]
	return p, r.full(p)
}

// Sender gathers PDUs. After an error it takes no more.
type Sender struct {
	to       sink
	gathered []byte
	few      [8]byte // what follows data that aren't copied
	err      error
}

// Sink is where a sender writes: a, b and c, one after the other.
type Sink interface {
	Write(a, b, c []byte) error
}

// NewSender returns a Sender that writes to w.
func NewSender(w io.Writer) *Sender { return &Sender{to: sink{rawio.New(w)}} }

// SinkOf returns the fastest way to write to w.
func SinkOf(w io.Writer) Sink { return sink{rawio.New(w)} }

// Waiting is how many bytes Flush would send.
func (s *Sender) Waiting() int { return len(s.gathered) }

// Flush sends what is gathered.
func (s *Sender) Flush() error { return s.send(nil, nil) }

// put takes a PDU: its header with digest, its data, and up to 8 bytes behind them. When it returns, the caller may change data.
func (s *Sender) put(head, data, tail []byte) error {
	short := len(data) <= copyLimit
	need := len(head)
	if short {
		need += len(data) + len(tail)
	}
	if len(s.gathered)+need > GatherSize {
		if err := s.Flush(); err != nil {
			return err
		}
	}
	s.gathered = append(s.gathered, head...)
	if !short {
		return s.send(data, s.few[:copy(s.few[:], tail)])
	}
	s.gathered = append(append(s.gathered, data...), tail...)
	return s.err
}

// Try sends as many of the gathered bytes as the kernel takes at once. Flush sends the rest.
func (s *Sender) Try() error {
	if s.err != nil || len(s.gathered) == 0 {
		return s.err
	}
	var n int
	n, s.err = s.to.TryWrite(s.gathered)
	s.gathered = s.gathered[:copy(s.gathered, s.gathered[n:])]
	return s.err
}

func (s *Sender) send(data, tail []byte) error {
	if s.err == nil && len(s.gathered)+len(data) > 0 {
		s.err = s.to.Write(s.gathered, data, tail)
	}
	s.gathered = s.gathered[:0]
	return s.err
}

type source struct{ *rawio.Conn }

func (s source) Read(p, more []byte) (int, error) { return s.Readv(p, more) }

type sink struct{ *rawio.Conn }

func (s sink) Write(a, b, c []byte) error {
	_, err := s.Writev(a, b, c)
	return err
}
