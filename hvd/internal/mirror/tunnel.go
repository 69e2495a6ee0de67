package mirror

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync"
)

// A tunnel carries an initiator's connection from the other host to the leader. Its frames are
//
//	kind u8, number u32; for kindData the bytes, for kindCredit their count as u32
//
// A side sends only as much as the other has room for, so no frame ever waits for an initiator or
// the target, with acknowledgements of the disks behind it.
const (
	tunnelWindow = 1 << 20
	tunnelFrame  = 256 << 10
)

var errTunnel = errors.New("malformed frame of a tunnel")

// tunnels are those of one stream.
type tunnels struct {
	send func(head, data []byte)

	mu   sync.Mutex
	open map[uint32]*tunnel // nil when the stream has ended
	last uint32             // one host's numbers are odd, and the other's even
}

type tunnel struct {
	all     *tunnels
	number  uint32
	changed sync.Cond     // the rest is guarded by all.mu
	in      *bytes.Buffer // from inboxes; nil while it would be empty
	unacked int           // bytes received that no credit has been sent for
	read    int           // of them, those that were read
	credit  int
	closed  bool
}

// inboxes are shared, so that a busy tunnel allocates nothing and an idle one holds no memory.
var inboxes = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (ts *tunnels) init(send func(head, data []byte), odd bool) {
	if ts.send, ts.open = send, map[uint32]*tunnel{}; odd {
		ts.last = 1
	}
}

func (ts *tunnels) add(number uint32) *tunnel {
	t := &tunnel{all: ts, number: number, changed: sync.Cond{L: &ts.mu}, credit: tunnelWindow, closed: ts.open == nil}
	if !t.closed {
		ts.open[number] = t
	}
	return t
}

// dial opens a tunnel to the partner's target.
func (ts *tunnels) dial() *tunnel {
	ts.mu.Lock()
	ts.last += 2
	t := ts.add(ts.last)
	ts.mu.Unlock()
	t.tell(kindOpen, nil)
	return t
}

func (t *tunnel) tell(kind byte, data []byte) {
	t.all.send(binary.LittleEndian.AppendUint32([]byte{kind}, t.number), data)
}

// receive takes a frame. It starts serve for a tunnel that the partner opens.
func (ts *tunnels) receive(b []byte, serve func(io.ReadWriteCloser)) error {
	if len(b) < 5 {
		return errTunnel
	}
	kind, number, data := b[0], binary.LittleEndian.Uint32(b[1:]), b[5:]
	ts.mu.Lock()
	defer ts.mu.Unlock()
	switch t := ts.open[number]; {
	case kind == kindOpen && t == nil && len(ts.open) < 2*maxConnections:
		go serve(ts.add(number))
	case kind != kindOpen && t == nil: // this side has closed it
	case kind == kindData && len(data) > 0 && t.unacked+len(data) <= tunnelWindow:
		if t.in == nil {
			t.in = inboxes.Get().(*bytes.Buffer)
		}
		t.in.Write(data)
		t.unacked += len(data)
		t.changed.Broadcast()
	case kind == kindCredit && len(data) == 4:
		t.credit += int(binary.LittleEndian.Uint32(data))
		t.changed.Broadcast()
	case kind == kindClose:
		t.end()
	default:
		return errTunnel
	}
	return nil
}

func (t *tunnel) end() {
	t.closed = true
	delete(t.all.open, t.number)
	t.changed.Broadcast()
}

func (ts *tunnels) closeAll() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.open {
		t.in = nil
		t.end()
	}
	ts.open = nil
}

func (t *tunnel) Read(p []byte) (n int, err error) {
	t.all.mu.Lock()
	for t.in == nil && !t.closed {
		t.changed.Wait()
	}
	if t.in == nil {
		err = io.EOF
	} else if n, err = t.in.Read(p); t.in.Len() == 0 {
		t.in.Reset()
		inboxes.Put(t.in)
		t.in = nil
	}
	credit := 0
	if t.read += n; t.read >= tunnelWindow/4 {
		credit, t.read, t.unacked = t.read, 0, t.unacked-t.read
	}
	t.all.mu.Unlock()
	if credit > 0 {
		t.tell(kindCredit, binary.LittleEndian.AppendUint32(nil, uint32(credit)))
	}
	return n, err
}

func (t *tunnel) Write(p []byte) (written int, err error) {
	for written < len(p) {
		t.all.mu.Lock()
		for t.credit == 0 && !t.closed {
			t.changed.Wait()
		}
		n, closed := min(len(p)-written, t.credit, tunnelFrame), t.closed
		t.credit -= n
		t.all.mu.Unlock()
		if closed {
			return written, io.ErrClosedPipe
		}
		t.tell(kindData, p[written:][:n])
		written += n
	}
	return written, nil
}

// Close ends the tunnel. The other side still reads what has been written.
func (t *tunnel) Close() error {
	t.all.mu.Lock()
	was := t.closed
	t.in = nil
	t.end()
	t.all.mu.Unlock()
	if !was {
		t.tell(kindClose, nil)
	}
	return nil
}
