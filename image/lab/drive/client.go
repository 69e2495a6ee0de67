package drive

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"syscall"
)

// Client is a Drive as a native host's programs have it. Its methods may be called concurrently.
type Client struct {
	conn    net.Conn
	sending sync.Mutex

	mu      sync.Mutex
	cookie  uint64
	pending map[uint64]call // nil once the connection has ended
}

// call is a request that waits for its reply.
type call struct {
	into []byte // of a read
	done chan error
}

// Dial connects to a Drive's socket.
func Dial(socket string) (*Client, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	if binary.Read(conn, binary.BigEndian, new(greeting)) != nil {
		conn.Close()
		return nil, syscall.ENODEV
	}
	c := &Client{conn: conn, pending: map[uint64]call{}}
	go c.receive()
	return c, nil
}

func (c *Client) receive() {
	in := bufio.NewReaderSize(c.conn, 64<<10)
	for r := new(reply); binary.Read(in, binary.BigEndian, r) == nil; {
		c.mu.Lock()
		waiting := c.pending[r.Cookie]
		delete(c.pending, r.Cookie)
		c.mu.Unlock()
		if r.Error != 0 {
			waiting.done <- syscall.Errno(r.Error)
			continue
		}
		_, err := io.ReadFull(in, waiting.into)
		waiting.done <- err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, waiting := range c.pending {
		waiting.done <- syscall.EIO
	}
	c.pending = nil
}

func (c *Client) do(r request, data, into []byte) error {
	waiting := call{into, make(chan error, 1)}
	c.mu.Lock()
	if c.pending == nil {
		c.mu.Unlock()
		return syscall.EIO
	}
	c.cookie++
	r.Magic, r.Cookie = requestMagic, c.cookie
	c.pending[r.Cookie] = waiting
	c.mu.Unlock()
	c.sending.Lock()
	if send(c.conn, r, data) != nil {
		c.conn.Close() // receive then fails the call
	}
	c.sending.Unlock()
	return <-waiting.done
}

func transferred(data []byte, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return len(data), nil
}

// ReadAt implements io.ReaderAt.
func (c *Client) ReadAt(data []byte, off int64) (int, error) {
	return transferred(data, c.do(request{Command: commandRead, Offset: uint64(off), Length: uint32(len(data))}, nil, data))
}

// WriteAt implements io.WriterAt. The data is durable only after a Flush.
func (c *Client) WriteAt(data []byte, off int64) (int, error) {
	return transferred(data, c.do(request{Command: commandWrite, Offset: uint64(off), Length: uint32(len(data))}, data, nil))
}

// WriteDurably is a write that is durable when it returns. It flushes nothing else.
func (c *Client) WriteDurably(data []byte, off int64) error {
	return c.do(request{Command: commandWrite, Flags: flagFUA, Offset: uint64(off), Length: uint32(len(data))}, data, nil)
}

// Zero writes n zeros.
func (c *Client) Zero(off, n int64) error {
	for end := off + n; off < end; off += maxLength {
		if err := c.do(request{Command: commandZero, Offset: uint64(off), Length: uint32(min(maxLength, end-off))}, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// Flush makes all writes durable that have returned.
func (c *Client) Flush() error { return c.do(request{Command: commandFlush}, nil, nil) }

// Close fails the requests that wait.
func (c *Client) Close() error { return c.conn.Close() }
