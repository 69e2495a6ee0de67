// Package rawio reads and writes non-blocking descriptors without entering Go's scheduler.
//
// An ordinary system call notifies the scheduler, in case it blocks. After each idle moment that
// wakes the runtime's monitor thread, which costs more than a short read. A call that can't block
// needs none of it. Waiting is still left to Go's poller, so deadlines and Close work as usual.
package rawio

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/mem"
)

// Conn reads and writes a socket, a tap or the like. It is safe for concurrent use, and allocates
// nothing. Errors of the kernel are bare syscall.Errno values.
type Conn struct {
	raw     syscall.RawConn // nil if the stream's own methods are used
	stream  any
	in, out transfer
	// These are method values, which would be allocated for each call.
	receive, send func(fd uintptr) bool
	sendOnce      func(fd uintptr)
}

// transfer holds the arguments and results of one direction.
type transfer struct {
	sync.Mutex
	parts [3][]byte
	n     int
	errno syscall.Errno
}

// New returns a Conn for a stream, which must have Read or Write if the Conn's are called. Anything
// but a *net.TCPConn, *net.UnixConn or *os.File in non-blocking mode is used through those methods.
// The caller still closes the stream and sets its deadlines, and must not call its Fd, which may
// make it block.
func New(stream any) *Conn {
	c := &Conn{raw: nonBlocking(stream), stream: stream}
	c.receive, c.send = c.in.receive, c.out.send
	c.sendOnce = func(fd uintptr) { c.out.send(fd) }
	return c
}

func nonBlocking(stream any) syscall.RawConn {
	switch stream.(type) {
	case *net.TCPConn, *net.UnixConn, *os.File:
	default:
		return nil
	}
	raw, err := stream.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil
	}
	var flags int
	closed := raw.Control(func(fd uintptr) { flags, err = unix.FcntlInt(fd, unix.F_GETFL, 0) })
	if closed != nil || err != nil || flags&unix.O_NONBLOCK == 0 {
		return nil
	}
	return raw
}

// Read implements io.Reader.
func (c *Conn) Read(p []byte) (int, error) { return c.Readv(p, nil) }

// Readv reads into p and, if that is full, perhaps into more. It returns how many bytes in all.
func (c *Conn) Readv(p, more []byte) (int, error) {
	if c.raw == nil {
		return c.stream.(io.Reader).Read(p)
	}
	if len(p)+len(more) == 0 {
		return 0, nil
	}
	n, err := c.in.run(p, more, nil, func() error { return c.raw.Read(c.receive) })
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

// Write implements io.Writer.
func (c *Conn) Write(p []byte) (int, error) { return c.Writev(p, nil, nil) }

// Writev writes all of a, b and d. On a tap or a packet socket they make one message.
func (c *Conn) Writev(a, b, d []byte) (int, error) {
	if c.raw != nil {
		return c.out.run(a, b, d, func() error { return c.raw.Write(c.send) })
	}
	var parts net.Buffers
	for _, p := range [][]byte{a, b, d} {
		if len(p) > 0 {
			parts = append(parts, p)
		}
	}
	n, err := parts.WriteTo(c.stream.(io.Writer))
	return int(n), err
}

// TryWrite writes as much of p as the kernel takes at once, whatever the deadline. That is nothing
// for a stream that is used through its own methods. It waits for a Write that is in progress.
func (c *Conn) TryWrite(p []byte) (int, error) {
	if c.raw == nil {
		return 0, nil
	}
	n, err := c.out.run(p, nil, nil, func() error { return c.raw.Control(c.sendOnce) })
	if err == syscall.EAGAIN {
		err = nil
	}
	return n, err
}

func (t *transfer) run(a, b, c []byte, poll func() error) (int, error) {
	t.Lock()
	defer t.Unlock()
	t.parts, t.n, t.errno = [3][]byte{a, b, c}, 0, 0
	err := poll()
	t.parts = [3][]byte{}
	if err == nil && t.errno != 0 {
		err = t.errno
	}
	return t.n, err
}

// receive reports whether it is done. If not, the poller waits for the descriptor.
func (t *transfer) receive(fd uintptr) bool {
	for {
		if t.n, t.errno = mem.Receive(fd, t.parts[0], t.parts[1]); t.errno != syscall.EINTR {
			return t.errno != syscall.EAGAIN
		}
	}
}

// send reports the same.
func (t *transfer) send(fd uintptr) bool {
	for p := &t.parts; len(p[0])+len(p[1])+len(p[2]) > 0; {
		var n int
		if n, t.errno = mem.Send(fd, p[0], p[1], p[2]); t.errno != 0 && t.errno != syscall.EINTR {
			return t.errno != syscall.EAGAIN
		}
		t.n += n
		for i := range p {
			k := min(n, len(p[i]))
			p[i], n = p[i][k:], n-k
		}
	}
	return true
}
