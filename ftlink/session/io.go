package session

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// IO reads and writes a connection, within that connection's deadlines.
type IO interface {
	io.ReadWriter
	// TryWrite writes as much of p as the kernel takes at once, whatever the deadline.
	TryWrite(p []byte) (int, error)
}

type netIO struct {
	net.Conn
	raw syscall.RawConn // nil if this kind of connection has none
}

func newNetIO(c net.Conn) IO {
	n := netIO{Conn: c}
	if s, ok := c.(syscall.Conn); ok {
		n.raw, _ = s.SyscallConn() // without it, Write does all the work
	}
	return n
}

func (c netIO) TryWrite(p []byte) (n int, err error) {
	if c.raw == nil {
		return 0, nil
	}
	closed := c.raw.Control(func(fd uintptr) { n, err = unix.Write(int(fd), p) })
	switch {
	case closed != nil:
		return 0, closed
	case errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR):
		return 0, nil
	case err != nil:
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: os.NewSyscallError("write", err)}
	}
	return n, nil
}
