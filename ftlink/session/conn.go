package session

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// bulkQueue is how many bytes may wait on a Conn before another frame of
	// pages or state does: small, since the log waits behind them.
	bulkQueue = 1 << 20
	// maxQueue is the same for all other frames.
	maxQueue = 16 << 20
	// inlineMost is the most that a sender writes by itself, in bytes.
	inlineMost = 16 << 10
	// maxSent is how many bytes may be on their way before the peer says that it has
	// taken them: more than queues and kernels hold.
	maxSent = 128 << 20
	// keepQueue is the size of a queue's buffer that is used again.
	keepQueue = 2 << 20
	// byeGrace is how long a stream that was closed may take to deliver what
	// is queued.
	byeGrace = 500 * time.Millisecond
)

// Conn is one stream to the peer. Sending is safe for concurrent use. A frame
// goes out at once; those that are sent while the one before is being written
// share the next write.
//
// A goroutine of its own writes. Little of the log and acknowledgements, which the
// guest's effects wait for, are written by who sends them if the network takes
// them without a wait: to wake a thread may take longer than the wire.
type Conn struct {
	peer   wire.Hello
	stream uint64 // its number; 0: the peer can't take it to another connection
	t      *traffic
	legs   atomic.Uint64 // the dialler's: numbers of legs given away
	pace   pace

	mu      sync.Mutex
	changed *sync.Cond // written, leg or err
	work    *sync.Cond // for the writer: out, left, busy, leg or err
	leg     *leg       // nil: between two
	old     *leg       // the one before, until the next is there
	number  uint64     // of the newest leg
	busy    bool       // somebody writes
	left    bool       // leg holds what the network didn't take
	out     []byte     // frames that wait to be written
	spare   []byte
	sent    tail
	queued  uint64 // bytes of frames sent so far
	gone    uint64 // those of them that have left out
	written uint64 // those of them that were handed to the network
	closing bool
	err     error // why the stream ended

	received uint64 // bytes of frames taken so far
	told     uint64 // those of them that the peer was told of

	done chan struct{} // closed when Down has been called
}

func newConn(l *leg, t *traffic, peer wire.Hello) *Conn {
	c := &Conn{leg: l, peer: peer, stream: peer.Leg.Stream, t: t, done: make(chan struct{})}
	c.changed, c.work = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	return c
}

// Peer is the peer's hello.
func (c *Conn) Peer() wire.Hello { return c.peer }

// RoundTrip is the link's round trip without the programs at its ends: the
// shortest of the last minutes. 0 means that it isn't known.
func (c *Conn) RoundTrip() time.Duration {
	if l := c.present(); l != nil {
		return roundTrip(l.net.Conn)
	}
	return 0
}

// Path is the way that the stream takes, 0 while that changes.
func (c *Conn) Path() Path {
	if l := c.present(); l != nil {
		return l.path
	}
	return 0
}

func (c *Conn) present() *leg {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leg
}

// Send queues a frame. It blocks while much is queued already: 1 MiB for pages
// and state, 16 MiB for the rest. The error says why the stream ended, or what
// is wrong with the frame.
func (c *Conn) Send(f wire.Frame) error {
	if err := f.Check(); err != nil {
		return err
	}
	limit := uint64(maxQueue)
	if f.Type == wire.TypePages || f.Type == wire.TypeState {
		limit = bulkQueue
		c.spread(f.Size())
	}
	return c.enqueue(limit, false, func(dst []byte) []byte { return wire.Append(dst, f) })
}

// SendLog queues the bytes of the log that start at lsn. It does so frame by frame, so that a large
// batch waits for room in the queue instead of being copied whole.
func (c *Conn) SendLog(lsn uint64, log []byte) error {
	b := scratch.Get().(*[]byte)
	defer scratch.Put(b)
	for piece := range slices.Chunk(log, wire.MaxLog) {
		*b = wire.AppendLog((*b)[:0], lsn, piece)
		if err := c.enqueue(maxQueue, true, func(dst []byte) []byte { return append(dst, *b...) }); err != nil {
			return err
		}
		lsn += uint64(len(piece))
	}
	return nil
}

// SendAck queues an acknowledgement: the LSNs that are received and verified.
func (c *Conn) SendAck(received, verified uint64) error {
	return c.enqueue(maxQueue, true, func(dst []byte) []byte { return wire.AppendAck(dst, received, verified) })
}

// SendPages queues a Pages frame; see wire.AppendPages.
func (c *Conn) SendPages(pages []int, page func(int) []byte) error {
	b := scratch.Get().(*[]byte)
	defer scratch.Put(b)
	payload, err := wire.AppendPages((*b)[:0], pages, page)
	if err != nil {
		return err
	}
	*b = payload
	return c.Send(wire.Frame{Type: wire.TypePages, Payload: payload})
}

// scratch holds buffers in which frames are made, outside of a Conn's lock.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// enqueue lets encode append a frame to the queue once less than limit bytes
// wait in it. One that is urgent is written here and now, if it can be.
func (c *Conn) enqueue(limit uint64, urgent bool, encode func([]byte) []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil && !c.closing && c.queued-c.written >= limit {
		c.changed.Wait()
	}
	switch {
	case c.err != nil:
		return c.err
	case c.closing:
		return ErrClosed
	}
	c.push(encode)
	if urgent && c.leg != nil && !c.busy && !c.left && len(c.out) <= inlineMost {
		c.hand((*leg).offer)
	}
	if len(c.out) > 0 || c.left {
		c.work.Signal()
	}
	return nil
}

func (c *Conn) push(encode func([]byte) []byte) {
	n := len(c.out)
	c.out = encode(c.out)
	c.queued += uint64(len(c.out) - n)
	c.t.framesOut.Add(1)
}

// Pending is how many bytes of frames wait to be handed to the network.
func (c *Conn) Pending() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(c.queued - c.written)
}

// Flush waits until what was sent before has been handed to the network.
func (c *Conn) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for upto := c.queued; c.err == nil && c.written < upto; {
		c.changed.Wait()
	}
	return c.err
}

// Close ends the stream after what is queued, with a reason for the people at
// the other end. It returns at once; Down follows within half a second.
func (c *Conn) Close(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing || c.err != nil {
		return
	}
	c.closing = true
	c.push(func(dst []byte) []byte { return wire.Append(dst, byeFrame(reason)) })
	c.work.Signal()
	time.AfterFunc(byeGrace, func() { c.Abort(ErrClosed) })
}

// Abort ends the stream at once. Down gets err, unless the stream had ended
// before.
func (c *Conn) Abort(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	if c.closing {
		err = ErrClosed
	}
	c.err = err
	c.out, c.spare, c.sent = nil, nil, tail{}
	c.changed.Broadcast()
	c.work.Signal()
	// Not tls.Conn.Close: it would write an alert, and wait for it. What the
	// peer is to know has been said by Bye. The error says nothing new.
	if c.leg != nil {
		_ = c.leg.net.Close()
	}
	c.closeOld()
}

// drop ends a stream that was never up.
func (c *Conn) drop(err error) {
	c.Abort(err)
	close(c.done)
}

// broken ends the stream because its leg failed; one that it has left may.
func (c *Conn) broken(l *leg, err error) {
	c.mu.Lock()
	over := c.leg != l
	c.mu.Unlock()
	if !over {
		c.Abort(lost(err, l.path))
	}
}

// write hands the queue to the network until the stream ends.
func (c *Conn) write() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		for c.err == nil && (c.leg == nil || c.busy || len(c.out) == 0 && !c.left) {
			c.work.Wait()
		}
		if c.err != nil {
			return
		}
		c.hand((*leg).write)
	}
}

// hand takes the queue and has to write it, without the lock. Some may be left
// for the writer.
func (c *Conn) hand(to func(*leg, []byte) (left bool, err error)) {
	b, l := c.out, c.leg
	c.out, c.busy = c.spare[:0], true
	c.gone += uint64(len(b))
	if c.stream != 0 {
		c.sent.add(b)
	}
	untold := c.sent.end()-c.sent.from > maxSent
	c.mu.Unlock()
	left, err := to(l, b)
	if untold && err == nil {
		err = fmt.Errorf("%w: the peer doesn't say what it takes", wire.ErrFrame)
	}
	if err != nil {
		c.broken(l, err)
	}
	c.mu.Lock()
	c.busy = false
	if c.leg == l {
		if c.left = left; !left {
			c.written = c.gone
		}
	} else {
		c.work.Signal() // what b had is in the queue again
	}
	c.spare = nil
	if cap(b) <= keepQueue {
		c.spare = b
	}
	c.changed.Broadcast()
}

// write writes b and what offer has left.
func (l *leg) write(b []byte) (left bool, err error) {
	l.net.cork()
	if len(b) > 0 {
		if _, err := l.tls.Write(b); err != nil {
			return false, err
		}
	}
	return false, l.net.uncork()
}

// offer writes what the network takes of b at once. b is little, so TLS makes
// records of it without a write.
func (l *leg) offer(b []byte) (left bool, err error) {
	l.net.cork()
	if _, err := l.tls.Write(b); err != nil {
		return false, err
	}
	return l.net.offer()
}

// read hands frames to h until the stream ends.
func (c *Conn) read(h Handler) {
	for l := c.next(nil); l != nil; l = c.next(l) {
		h.Via(c, l.path)
		for c.readFrame(l, h) {
		}
	}
}

// next waits for a leg after l; nil when the stream has ended.
func (c *Conn) next(l *leg) *leg {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil && (c.leg == nil || c.leg == l) {
		c.changed.Wait()
	}
	if c.err != nil {
		return nil
	}
	return c.leg
}

// readFrame takes one frame from a leg, and reports whether there may be more.
func (c *Conn) readFrame(l *leg, h Handler) bool {
	f, err := l.reader.Next()
	if err != nil {
		c.broken(l, err)
		return false
	}
	if !c.take(l, f) {
		return false
	}
	switch f.Type {
	case wire.TypeHello:
		c.Abort(fmt.Errorf("%w: a second hello", wire.ErrFrame))
		return false
	case wire.TypeBye:
		c.Abort(fmt.Errorf("%w: %q", ErrBye, f.Payload))
		return false
	case wire.TypeTaken:
		if err := c.heardTaken(f); err != nil {
			c.Abort(err)
			return false
		}
	default:
		h.Frame(c, f)
	}
	return true
}

// take counts a frame, unless the stream has left that leg: then it comes again.
func (c *Conn) take(l *leg, f wire.Frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leg != l || c.err != nil {
		return false
	}
	c.t.framesIn.Add(1)
	if c.received += f.Size(); c.stream != 0 && c.received-c.told >= takenEvery {
		c.told = c.received
		c.push(func(dst []byte) []byte { return wire.AppendTaken(dst, c.received) })
		c.work.Signal()
	}
	return true
}

func (c *Conn) heardTaken(f wire.Frame) error {
	n, err := wire.ParseTaken(f)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent.taken(n)
}

func byeFrame(reason string) wire.Frame {
	return wire.Frame{Type: wire.TypeBye, Payload: []byte(reason)[:min(len(reason), wire.TypeBye.Limit())]}
}

// lost puts the error of a stream into words.
func lost(err error, over Path) error {
	switch {
	case errors.Is(err, wire.ErrFrame):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%w: it takes no more data: its process hangs, or the cable is out", ErrLost)
	case errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH),
		errors.Is(err, syscall.ENETUNREACH), errors.Is(err, syscall.ENETDOWN):
		if over == Management {
			return fmt.Errorf("%w: no answer on the management network", ErrLost)
		}
		return fmt.Errorf("%w: no answer on the direct NIC: the cable is out, or its host is down", ErrLost)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF),
		errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return fmt.Errorf("%w: it ended without a word: its process died", ErrLost)
	}
	return fmt.Errorf("%w: %w", ErrLost, err)
}
