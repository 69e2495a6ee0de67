package screen

import (
	"bufio"
	"context"
	"fmt"
	"image"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// handshakeLimit is how long a viewer may take to introduce itself, so that silent ones don't keep others out.
	handshakeLimit = 30 * time.Second
	// stallLimit is how long a viewer may take for writePiece bytes, and the guest for a key.
	stallLimit = time.Minute
	writePiece = 64 << 10
	// maxInputs is how many keys and movements of a viewer wait for the guest. Up to then its picture goes on; then it isn't read.
	maxInputs = 4096
	// lastInputsLimit is how long the guest may take for those that a viewer leaves behind.
	lastInputsLimit = 10 * time.Second
)

// viewer is one connection. It has three goroutines, so that neither a full keyboard nor a slow network holds up the rest: one
// reads, one writes, one gives input to the guest.
type viewer struct {
	conn net.Conn
	ctx  context.Context
	drop context.CancelFunc
	out  chan []byte // from the painter to the writer

	// Guarded by Server.mu.
	wish    wish
	writing bool        // the painter's last message isn't written yet
	size    image.Point // of the picture, as it was last told

	canvas canvas
}

// serve serves one viewer until either end is gone.
func (s *Server) serve(conn net.Conn) {
	defer conn.Close()
	v := &viewer{conn: conn, out: make(chan []byte, 1)}
	v.wish.format, _ = parseFormat(nativeFormat) // which is sound
	v.ctx, v.drop = context.WithCancel(s.ctx)
	defer v.drop()
	context.AfterFunc(v.ctx, func() { conn.Close() })
	refusal := ""
	s.change(func() {
		if len(s.viewers) < MaxViewers {
			s.viewers[v] = true
		} else {
			refusal = fmt.Sprintf("the screen has %d viewers, and takes no more: close one", MaxViewers)
		}
	})
	defer s.change(func() { delete(s.viewers, v) })
	if conn.SetDeadline(time.Now().Add(handshakeLimit)) != nil || handshake(conn, refusal) != nil || conn.SetDeadline(time.Time{}) != nil {
		return
	}
	s.change(func() { v.wish.asked = true }) // for ServerInit, which has the picture's size

	inputs := make(chan any, maxInputs)
	typing, stopTyping := context.WithCancel(s.ctx)
	defer stopTyping()
	var both sync.WaitGroup
	both.Go(func() { s.write(v) })
	both.Go(func() {
		h := hands{guest: s.guest}
		h.work(typing, inputs)
		v.drop()
		h.letGo(s.ctx)
	})
	s.read(v, inputs)
	v.drop()
	close(inputs)
	defer time.AfterFunc(lastInputsLimit, stopTyping).Stop()
	both.Wait()
}

// read takes a viewer's messages until it is gone or breaks the protocol.
func (s *Server) read(v *viewer, inputs chan<- any) {
	r := bufio.NewReader(v.conn)
	for {
		message, err := readMessage(r)
		if err != nil {
			return
		}
		var input any
		switch m := message.(type) {
		case format:
			s.change(func() { v.wish.format, v.wish.formats = m, v.wish.formats+1 })
		case encodings:
			s.change(func() { v.wish.encodings = m })
		case request:
			s.change(func() { v.wish.add(m) })
		case key:
			input = m
		case pointer:
			s.mu.Lock()
			m.at = image.Pt(across(m.at.X, v.size.X), across(m.at.Y, v.size.Y))
			s.mu.Unlock()
			input = m
		}
		if input == nil {
			continue
		}
		select {
		case inputs <- input:
		case <-v.ctx.Done():
			return
		}
	}
}

// across is where a pixel lies on a side of that length, from 0 to 32767. It rounds up, since guests round down on the way back.
func across(pixel, length int) int {
	last := max(length-1, 1)
	return (min(pixel, last)*32767 + last - 1) / last
}

// write sends what the painter makes for a viewer.
func (s *Server) write(v *viewer) {
	for {
		select {
		case <-v.ctx.Done():
			return
		case message := <-v.out:
			for piece := range slices.Chunk(message, writePiece) {
				_ = v.conn.SetWriteDeadline(time.Now().Add(stallLimit)) // if that fails, so does the write
				if _, err := v.conn.Write(piece); err != nil {
					// The reader still gets the keys that a viewer sent before it went.
					if half, ok := v.conn.(interface{ CloseRead() error }); !ok || half.CloseRead() != nil {
						v.drop()
					}
					return
				}
			}
			s.change(func() { v.writing = false })
		}
	}
}
