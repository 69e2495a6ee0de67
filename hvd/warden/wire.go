package warden

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// A message on the Unix socket between the two processes is its kind (1 byte), the number of its question (4), its length (4), and JSON.
// Descriptors come with an answer's first byte.
const (
	answer  = iota // to a question
	refusal        // the same; its JSON is a failure
	cancel         // nobody waits for the answer to that question any more

	headerSize = 9
	// maxQuestion and maxAnswer limit the JSON, in bytes. The largest question is a guest's record, and the largest answer has a definition.
	maxQuestion = 16 << 10
	maxAnswer   = 8 << 20
)

type message struct {
	kind   byte
	number uint32
	body   []byte
	files  descriptors
}

// descriptors belong to whoever holds them.
type descriptors []int

func (d descriptors) close() {
	for _, fd := range d {
		unix.Close(fd)
	}
}

// line is one end of the socket.
type line struct {
	conn    *net.UnixConn
	sending sync.Mutex
}

// send sends a message, and closes its descriptors.
func (l *line) send(m message) error {
	defer m.files.close()
	b := binary.LittleEndian.AppendUint32([]byte{m.kind}, m.number)
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(m.body))), m.body...)
	l.sending.Lock()
	defer l.sending.Unlock()
	if len(m.files) > 0 {
		n, _, err := l.conn.WriteMsgUnix(b, unix.UnixRights(m.files...), nil)
		if b = b[n:]; err != nil || len(b) == 0 {
			return err
		}
	}
	_, err := l.conn.Write(b)
	return err
}

// readMessage reads one without descriptors, of at most limit bytes of JSON.
func readMessage(r io.Reader, limit uint32) (m message, err error) {
	var h [headerSize]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return m, err
	}
	m.kind, m.number = h[0], binary.LittleEndian.Uint32(h[1:])
	n := binary.LittleEndian.Uint32(h[5:])
	if n > limit {
		return m, fmt.Errorf("a message of %d bytes, and the limit is %d", n, limit)
	}
	m.body = make([]byte, n)
	_, err = io.ReadFull(r, m.body)
	return m, err
}

// collector reads a socket, and keeps the descriptors that come.
type collector struct {
	conn    *net.UnixConn
	control [64]byte
	files   descriptors
}

func (c *collector) Read(p []byte) (int, error) {
	n, k, _, _, err := c.conn.ReadMsgUnix(p, c.control[:])
	if err != nil {
		return 0, err
	}
	list, _ := unix.ParseSocketControlMessage(c.control[:k]) // the kernel has written them
	for i := range list {
		fds, _ := unix.ParseUnixRights(&list[i])
		c.files = append(c.files, fds...)
	}
	return n, nil
}

// handOver turns a socket into a descriptor, and closes the socket.
func handOver(c interface {
	syscall.Conn
	io.Closer
},
) (descriptors, error) {
	defer c.Close()
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	var copied int
	if e := raw.Control(func(fd uintptr) { copied, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }); e != nil || err != nil {
		return nil, errors.Join(e, err)
	}
	return descriptors{copied}, nil
}

// takeOver turns a descriptor into a socket by one of net's functions, and closes the descriptor.
func takeOver[T any](fd int, open func(*os.File) (T, error)) (T, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	return open(f)
}

// socketPair returns this process' end of a pair of Unix sockets of a type, and the other end. Each end holds up to buffer bytes on their way.
func socketPair(kind, buffer int) (*net.UnixConn, descriptors, error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	for _, fd := range ends {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, buffer) // the usual size works, too
	}
	c, err := takeOver(ends[0], net.FileConn)
	if err != nil {
		unix.Close(ends[1])
		return nil, nil, err
	}
	return c.(*net.UnixConn), descriptors{ends[1]}, nil
}

// ErrRefused says that the warden doesn't do what it was asked for.
var ErrRefused = iscsi.ErrNotGranted

// known are the errors that the jailed process tells apart.
var known = []error{ErrRefused, volume.ErrNotFound, volume.ErrNotDuet, volume.ErrDamaged, ErrNoVolume, syscall.ECONNREFUSED}

// failure is an error of the warden's in the jailed process.
type failure struct {
	Text  string
	Known []int             `json:",omitempty"` // places in known
	Login *iscsi.LoginError `json:",omitempty"`
}

func encodeFailure(err error) []byte {
	f := failure{Text: err.Error()}
	for i, k := range known {
		if errors.Is(err, k) {
			f.Known = append(f.Known, i)
		}
	}
	errors.As(err, &f.Login)
	b, _ := json.Marshal(f) // it has only texts and numbers
	return b
}

func (f *failure) Error() string { return f.Text }

func (f *failure) Unwrap() (causes []error) {
	for _, i := range f.Known {
		causes = append(causes, known[i])
	}
	if f.Login != nil {
		causes = append(causes, f.Login)
	}
	return causes
}
