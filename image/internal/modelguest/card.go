package modelguest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// window is how much of a stream is under way at most: half of what Linux allows a sender.
	window = 32 * LargeFrame
	// retransmit is Linux's least timeout.
	retransmit = 200 * time.Millisecond
)

// Card is a station on a tap whose frames have a virtio_net_hdr, so that they may be large ones.
// Beside its sessions, it has the other end of one guest's streams.
type Card struct {
	*Clients
	guest Station
	tap   atomic.Pointer[os.File]

	ackedMore, receivedMore chan struct{}

	mu       sync.Mutex
	acked    uint64 // by the guest
	received uint64
	wanted   uint64 // the end of what Fetch has asked for
	wrong    error
}

// NewCard makes one that is plugged into tap.
func NewCard(self, guest Station, tap *os.File) *Card {
	c := &Card{guest: guest, ackedMore: make(chan struct{}, 1), receivedMore: make(chan struct{}, 1)}
	c.Clients = NewClients(self, func(frame []byte) { c.write(append(make([]byte, netHeader), frame...)) })
	c.Plug(tap)
	return c
}

// Plug has the card send to tap from now on, and read it until it is closed.
func (c *Card) Plug(tap *os.File) {
	c.tap.Store(tap)
	go func() {
		b := make([]byte, 1<<17)
		for n, err := tap.Read(b); err == nil; n, err = tap.Read(b) {
			frame := b[netHeader:n]
			if s, ok := parseSegment(frame); !ok {
				c.Receive(bytes.Clone(frame))
			} else if c.take(s, frame[dataAt:]); s.size > 0 {
				c.write(c.segment(nil, 0, 0, false))
			}
		}
	}()
}

func (c *Card) write(packet []byte) {
	_, _ = c.tap.Load().Write(packet) // as a wire, it may lose the frame
}

func (c *Card) take(s segment, payload []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ack := unwrap(s.ack, c.acked); ack > c.acked {
		c.acked = ack
		signal(c.ackedMore)
	}
	if s.size > 0 && s.seq == uint32(c.received) {
		if !bytes.Equal(payload, content(c.received, s.size)) {
			c.wrong = fmt.Errorf("the guest's stream is wrong in the %d bytes at %d", s.size, c.received)
		}
		c.received += s.size
		signal(c.receivedMore)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// segment appends one to b.
func (c *Card) segment(b []byte, offset, size uint64, again bool) []byte {
	c.mu.Lock()
	headers := segment{
		to: c.guest, from: c.self, seq: uint32(offset), size: size,
		ack: uint32(c.received), window: uint16(min(window, c.wanted-c.received) / mss), again: again,
	}.headers()
	c.mu.Unlock()
	return append(append(b, headers[:]...), content(offset, size)...)
}

// Progress is how many bytes the guest has acknowledged, and how many it has delivered.
func (c *Card) Progress() (acked, received uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acked, c.received
}

// Send returns when the guest has acknowledged so many more large frames. If a byte was wrong, the
// guest's next commands fail.
func (c *Card) Send(ctx context.Context, frames uint64) error {
	var b []byte
	acked, _ := c.Progress()
	for sent, end := acked, acked+frames*LargeFrame; acked < end; acked, _ = c.Progress() {
		for sent = max(sent, acked); sent < min(end, acked+window); {
			size := min(LargeFrame, end-sent)
			b, sent = c.segment(b[:0], sent, size, false), sent+size
			c.write(b)
		}
		select {
		case <-c.ackedMore:
		case <-time.After(retransmit):
			sent = acked
		case <-ctx.Done():
			return fmt.Errorf("the guest has acknowledged %d of %d bytes: %w", acked, end, context.Cause(ctx))
		}
	}
	return nil
}

// Fetch has the guest send so many more large frames, and checks them. It may run beside Send.
func (c *Card) Fetch(ctx context.Context, frames uint64) error {
	c.mu.Lock()
	c.wanted += frames * LargeFrame
	c.mu.Unlock()
	for c.write(c.segment(nil, 0, 0, false)); ; {
		c.mu.Lock()
		missing, err := c.wanted-c.received, c.wrong
		c.mu.Unlock()
		if missing == 0 || err != nil {
			return err
		}
		select {
		case <-c.receivedMore:
		case <-time.After(retransmit):
			c.write(c.segment(nil, 0, 0, true))
		case <-ctx.Done():
			return fmt.Errorf("%d bytes of the guest's stream are missing: %w", missing, context.Cause(ctx))
		}
	}
}
