package iscsi

import (
	"io"
	"net"
	"syscall"

	"github.com/duet-ft/duet/hvd/mem"
)

const (
	// aheadSize is how many bytes a receiver reads ahead. They have to be copied to the caller's buffer later, so more isn't better.
	aheadSize = 32 << 10
	// gatherSize is how many bytes a sender gathers for one call of the kernel.
	gatherSize = 128 << 10
	// copyLimit is up to how many bytes a PDU's data are copied to the gathered ones. Larger data are sent at once, from the caller's buffer.
	copyLimit = 16 << 10
)

// receiver reads a stream into its callers' buffers. PDUs often come together, so it reads ahead and keeps the rest for the next call.
type receiver struct {
	from  source
	kept  []byte // what was read ahead, a part of ahead
	ahead []byte
	few   [8]byte // see small
}

// source is where a receiver reads.
type source interface {
	// read reads some bytes into p and, if p is full, into more. It returns how many in all.
	read(p, more []byte) (int, error)
}

func newReceiver(r io.Reader) *receiver {
	return &receiver{from: sourceOf(r), ahead: make([]byte, aheadSize)}
}

func sourceOf(r io.Reader) source {
	if s := newSocket(r); s != nil {
		return s
	}
	return plain{r: r}
}

// buffered is how many bytes can be read without waiting.
func (r *receiver) buffered() int { return len(r.kept) }

// full fills p. An end of the stream before the first byte is io.EOF, and behind it io.ErrUnexpectedEOF.
func (r *receiver) full(p []byte) error {
	begun := false
	for len(p) > 0 {
		if len(r.kept) > 0 {
			n := copy(p, r.kept)
			p, r.kept, begun = p[n:], r.kept[n:], true
			continue
		}
		n, err := r.from.read(p, r.ahead)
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
func (r *receiver) small(n int) ([]byte, error) {
	p := r.few[:n]
	return p, r.full(p)
}

// sender gathers PDUs. After an error it takes no more.
type sender struct {
	to       sink
	gathered []byte
	few      [8]byte // what follows data that aren't copied
	err      error
}

// sink is where a sender writes: a, b and c, one after the other.
type sink interface {
	write(a, b, c []byte) error
}

func newSender(w io.Writer) *sender { return &sender{to: sinkOf(w)} }

func sinkOf(w io.Writer) sink {
	if s := newSocket(w); s != nil {
		return s
	}
	return plain{w: w}
}

// waiting is how many bytes flush would send.
func (s *sender) waiting() int { return len(s.gathered) }

func (s *sender) flush() error { return s.send(nil, nil) }

// put takes a PDU: its header with digest, its data, and up to 8 bytes behind them. When it returns, the caller may change data.
func (s *sender) put(head, data, tail []byte) error {
	short := len(data) <= copyLimit
	need := len(head)
	if short {
		need += len(data) + len(tail)
	}
	if len(s.gathered)+need > gatherSize {
		if err := s.flush(); err != nil {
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

// try sends as many of the gathered bytes as the kernel takes at once. flush sends the rest.
func (s *sender) try() error {
	socket, ok := s.to.(*socket)
	if !ok || s.err != nil || len(s.gathered) == 0 {
		return s.err
	}
	var n int
	n, s.err = socket.try(s.gathered)
	s.gathered = s.gathered[:copy(s.gathered, s.gathered[n:])]
	return s.err
}

func (s *sender) send(data, tail []byte) error {
	if s.err == nil && len(s.gathered)+len(data) > 0 {
		s.err = s.to.write(s.gathered, data, tail)
	}
	s.gathered = s.gathered[:0]
	return s.err
}

// plain is a stream that isn't a socket of the kernel's, as tests have them.
type plain struct {
	r io.Reader
	w io.Writer
}

func (s plain) read(p, _ []byte) (int, error) { return s.r.Read(p) }

func (s plain) write(a, b, c []byte) error {
	for _, p := range [][]byte{a, b, c} {
		if len(p) > 0 {
			if _, err := s.w.Write(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// socket is one direction of a connection. It calls the kernel by hvd/mem, since a read and a write by Go's package net took one and a half
// times as much processor time.
type socket struct {
	raw     syscall.RawConn
	ready   func(fd uintptr) bool // what raw calls until it answers true, each time that the socket is ready
	once    func(fd uintptr) bool // the same, for try
	a, b, c []byte
	n       int
	err     syscall.Errno
}

func newSocket(stream any) *socket {
	switch stream.(type) {
	case *net.TCPConn, *net.UnixConn, *Passage:
	default:
		return nil
	}
	raw, err := stream.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil
	}
	return &socket{raw: raw}
}

func (s *socket) read(p, more []byte) (int, error) {
	if s.ready == nil {
		s.ready = s.receive
	}
	s.a, s.b = p, more
	err := s.raw.Read(s.ready)
	s.a = nil
	switch {
	case err != nil:
		return 0, err
	case s.err != 0:
		return 0, s.err
	case s.n == 0:
		return 0, io.EOF
	}
	return s.n, nil
}

func (s *socket) receive(fd uintptr) bool {
	s.n, s.err = mem.Receive(fd, s.a, s.b)
	return s.err != syscall.EAGAIN
}

func (s *socket) write(a, b, c []byte) error {
	if s.ready == nil {
		s.ready = s.send
	}
	s.a, s.b, s.c = a, b, c
	err := s.raw.Write(s.ready)
	s.a, s.b, s.c = nil, nil, nil
	if err == nil && s.err != 0 {
		err = s.err
	}
	return err
}

// try writes as much of p as there is room for.
func (s *socket) try(p []byte) (n int, err error) {
	if s.once == nil {
		s.once = func(fd uintptr) bool { s.send(fd); return true }
	}
	s.a = p
	err = s.raw.Write(s.once)
	n, s.a = len(p)-len(s.a), nil
	if err == nil && s.err != 0 && s.err != syscall.EAGAIN {
		err = s.err
	}
	return n, err
}

func (s *socket) send(fd uintptr) bool {
	for len(s.a)+len(s.b)+len(s.c) > 0 {
		var n int
		if n, s.err = mem.Send(fd, s.a, s.b, s.c); s.err != 0 {
			return s.err != syscall.EAGAIN
		}
		for _, p := range []*[]byte{&s.a, &s.b, &s.c} {
			k := min(n, len(*p))
			*p, n = (*p)[k:], n-k
		}
	}
	return true
}
