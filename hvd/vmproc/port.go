package vmproc

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/offload"
	"github.com/duet-ft/duet/hvd/internal/rawio"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/warden"
)

// port is a replica's socket to its tap, which the broker holds. A secondary has one, too. It stays
// open through takeovers and switchovers, so that none of them loses a frame.
type port struct {
	p        *Process
	cards    []board.NIC
	offloads bool // each frame follows its offload header
	ctx      context.Context
	cancel   context.CancelFunc

	// opening orders the calls to the broker. That has one tap, which a late call would take from
	// the next guest.
	opening sync.Mutex
	socket  atomic.Pointer[socket] // nil: there is no tap
}

type socket struct {
	conn net.Conn
	io   *rawio.Conn
}

func newPort(g *guest) *port {
	t := &port{p: g.p, cards: g.rim.cards, offloads: g.made.Board.Offloads}
	t.ctx, t.cancel = context.WithCancel(context.WithoutCancel(g.ctx))
	return t
}

// standBy opens a secondary's tap. If that fails, goLive tries again and reports why.
func (t *port) standBy() {
	t.opening.Lock()
	defer t.opening.Unlock()
	if t.ctx.Err() != nil || t.socket.Load() != nil {
		return
	}
	if socket, err := t.p.warden.OpenTap(t.offloads); err == nil {
		t.use(socket)
	}
}

// goLive has the broker open all that a live guest has.
func (t *port) goLive() warden.Live {
	t.opening.Lock()
	defer t.opening.Unlock()
	var before net.Conn
	if socket := t.socket.Load(); socket != nil {
		before = socket.conn
	}
	live := t.p.warden.TakeOver(t.offloads, before)
	if live.Frames != before {
		t.use(live.Frames)
	}
	return live
}

// use replaces the socket, by none if it is nil.
func (t *port) use(conn net.Conn) {
	if old := t.socket.Swap(nil); old != nil {
		old.conn.Close()
	}
	if conn == nil {
		return
	}
	s := &socket{conn, rawio.New(conn)}
	t.socket.Store(s)
	ctx, closed := context.WithCancel(t.ctx)
	go t.followUplink(ctx)
	go func() {
		defer closed()
		t.receive(s.io)
	}()
}

func (t *port) close() {
	t.cancel()
	t.opening.Lock()
	defer t.opening.Unlock()
	t.use(nil)
}

// headerSize is that of the offload header before each frame to and from the broker.
func (t *port) headerSize() int {
	if t.offloads {
		return offload.Size
	}
	return 0
}

func (t *port) receive(socket io.Reader) {
	buf := make([]byte, offload.Size+offload.MaxFrame)
	skip := offload.Size - t.headerSize()
	for {
		n, err := socket.Read(buf[skip:])
		if err != nil {
			return
		}
		t.p.router.received(t, vm.FrameInput(offload.Parse(buf), buf[offload.Size:max(offload.Size, skip+n)]))
	}
}

// send waits for room in the socket. It reports whether there is a tap.
func (t *port) send(h offload.Header, frame []byte) bool {
	socket := t.socket.Load()
	if socket == nil {
		return false
	}
	header := make([]byte, t.headerSize())
	if t.offloads {
		h.Put(header, frame)
	}
	_, _ = socket.io.Writev(header, frame, nil) // it fails when the guest has just left
	return true
}

// offer sends a frame that follows its offload header. It drops the frame if the socket is full,
// since its caller also reads the log.
func (t *port) offer(b []byte) {
	socket := t.socket.Load()
	if socket == nil || len(b) <= offload.Size {
		return
	}
	_, _ = socket.io.TryWrite(b[offload.Size-t.headerSize():]) // it fails when the guest has just left
}

// followUplink reports each change of the host's way to the switches, until ctx or the broker ends.
func (t *port) followUplink(ctx context.Context) {
	for seen := ""; ; {
		now, err := t.p.warden.Uplink(ctx, seen)
		if err != nil {
			return
		}
		t.p.router.uplink(t, !t.p.warden.CutOff(), seen != "")
		seen = now
	}
}
