package session

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// maxHandshakes is how many connections may be without a finished
	// handshake. Above, the oldest gives way, so that a stranger who opens
	// connections and stays silent can't lock the peer out.
	maxHandshakes = 8

	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
	// steady is how long a stream must last for the back-off to start anew.
	steady = 5 * time.Second

	beaconBusy = 200 * time.Millisecond // between beacons without a stream
	beaconIdle = time.Second            // with one
	// patience is how long the absence of the peer's beacons is no trouble.
	patience = 3 * time.Second
)

// errNoAddress says that no beacon of the peer has come yet.
var errNoAddress = errors.New("no address of the peer")

// Link keeps one stream and the datagrams of one VM going. See New.
type Link struct {
	cfg        Config
	secure     secure
	keys       macKeys
	paths      []*path // the direct one first
	traffic    traffic
	heard      chan struct{} // signalled when the peer's address or process is new
	complaints complaints

	mu      sync.Mutex
	current *Conn // being served
	next    *Conn // made, not yet served
	offered chan struct{}
}

// Run keeps the link going until ctx ends, then closes the stream and returns
// once every goroutine has ended. It is called once.
func (l *Link) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, p := range l.paths {
		wg.Go(func() { p.run(ctx) })
	}
	wg.Go(func() { l.beacons(ctx) })
	wg.Go(func() { l.echo(ctx) })
	if l.cfg.dials() {
		wg.Go(func() { l.dial(ctx) })
	} else {
		for _, p := range l.paths {
			wg.Go(func() { l.accept(ctx, p) })
		}
	}
	for c := l.take(ctx); c != nil; c = l.take(ctx) {
		l.serve(ctx, c)
	}
	wg.Wait()
	// One may have been made while the rest ended.
	if l.next != nil {
		l.next.drop(ErrClosed)
	}
}

// SendHeartbeat sends a payload of at most MaxHeartbeat bytes on every path
// whose peer address is known. What can't be sent is counted.
func (l *Link) SendHeartbeat(payload []byte) error {
	if len(payload) > MaxHeartbeat {
		return fmt.Errorf("heartbeat of %d bytes, limit %d", len(payload), MaxHeartbeat)
	}
	for _, p := range l.paths {
		p.heartbeat(payload)
	}
	return nil
}

// offer hands a new stream to Run. It replaces the one before.
func (l *Link) offer(c *Conn) {
	l.mu.Lock()
	skipped, current := l.next, l.current
	l.next = c
	l.mu.Unlock()
	if skipped != nil {
		skipped.drop(ErrReplaced)
	}
	if current != nil {
		current.Abort(ErrReplaced)
	}
	select {
	case l.offered <- struct{}{}:
	default:
	}
}

// take waits for a stream; nil when ctx ends.
func (l *Link) take(ctx context.Context) *Conn {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.offered:
		}
		l.mu.Lock()
		l.current, l.next = l.next, nil
		c := l.current
		l.mu.Unlock()
		if c != nil {
			return c
		}
	}
}

// serve runs a stream from Up to Down.
func (l *Link) serve(ctx context.Context, c *Conn) {
	l.traffic.streams.Add(1)
	l.traffic.up.Store(true)
	for _, p := range l.paths {
		p.pin(c.peer.Incarnation)
	}
	stop := context.AfterFunc(ctx, func() { c.Close("its process is being stopped") })
	var wg sync.WaitGroup
	wg.Go(c.write)
	l.cfg.Handler.Up(c)
	c.read(l.cfg.Handler)
	wg.Wait()
	stop()
	for _, p := range l.paths {
		p.unpin()
	}
	l.traffic.up.Store(false)
	l.mu.Lock()
	l.current = nil
	l.mu.Unlock()
	l.cfg.Handler.Down(c, c.err)
	close(c.done)
}

// dial makes a stream whenever there is none.
func (l *Link) dial(ctx context.Context) {
	begun, backoff := time.Now(), minBackoff
	var failed *path
	for ctx.Err() == nil {
		p := l.entrance(failed, time.Since(begun) > patience)
		c, err := l.connect(ctx, p, nil)
		if err != nil {
			if ctx.Err() == nil && !errors.Is(err, errNoAddress) {
				l.complain(err)
			}
			failed = p
			if pause(ctx, l.heard, backoff) {
				backoff = min(2*backoff, maxBackoff)
			}
			continue
		}
		failed = nil
		since := time.Now()
		l.offer(c)
		l.guide(ctx, c)
		if time.Since(since) >= steady {
			backoff = minBackoff
		}
		pause(ctx, nil, backoff)
		backoff = min(2*backoff, maxBackoff)
	}
}

// entrance is where to make a new stream: on the direct path, or on the other one if
// the peer is heard only there, or the direct one has just failed. A cable has some
// time to come up first.
func (l *Link) entrance(failed *path, any bool) *path {
	for _, p := range l.paths {
		if any && p != failed && p.hears() {
			return p
		}
	}
	return l.paths[0]
}

// connect makes a stream over a path, or takes c there: then it returns none.
func (l *Link) connect(ctx context.Context, p *path, c *Conn) (*Conn, error) {
	to := p.peerAddr()
	if !to.IsValid() {
		return nil, errNoAddress
	}
	raw, err := p.dialTCP(ctx, to)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, fmt.Errorf("host %q at %v is up, but doesn't run its process for this VM: %w", l.cfg.Peer.Name, to, err)
	case err != nil:
		return nil, fmt.Errorf("peer %q at %v: %w", l.cfg.Peer.Name, to, err)
	}
	return l.handshake(ctx, raw, p.kind, true, c)
}

// running is the stream that a peer's hello names, or nil.
func (l *Link) running(h wire.Hello) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range []*Conn{l.current, l.next} {
		if c != nil && c.stream == h.Leg.Stream && c.peer.Incarnation == h.Incarnation {
			return c
		}
	}
	return nil
}

// accept takes the streams that the peer makes on a path.
func (l *Link) accept(ctx context.Context, p *path) {
	for ctx.Err() == nil {
		ln, err := p.listenTCP(ctx)
		if err != nil {
			l.complain(fmt.Errorf("listen for the peer: %w", err))
			pause(ctx, nil, maxBackoff/2)
			continue
		}
		l.acceptFrom(ctx, ln, p)
	}
}

// acceptFrom takes streams from one listener until it fails or ctx ends.
func (l *Link) acceptFrom(ctx context.Context, ln net.Listener, p *path) {
	stop := context.AfterFunc(ctx, func() { _ = ln.Close() })
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer func() { _ = ln.Close() }()
	var waiting handshakes
	for {
		raw, err := ln.Accept()
		if err != nil {
			if ctx.Err() == nil {
				l.complain(fmt.Errorf("listen for the peer: %w", err))
				pause(ctx, nil, minBackoff)
			}
			return
		}
		if p.kind == Management && p.stranger(raw) {
			// Anybody may be on that network, guests included, and a handshake costs time.
			l.traffic.refused.Add(1)
			_ = raw.Close()
			continue
		}
		waiting.add(raw)
		wg.Go(func() {
			defer waiting.remove(raw)
			if err := tune(raw, l.cfg.Stall); err != nil {
				_ = raw.Close()
				l.complain(err)
				return
			}
			c, err := l.handshake(ctx, raw, p.kind, false, nil)
			switch {
			case c != nil:
				l.offer(c)
			case err == nil: // a stream goes on
			case ctx.Err() == nil && !errors.Is(err, net.ErrClosed):
				l.traffic.refused.Add(1)
				l.complain(err)
			}
		})
	}
}

// handshakes are the connections that haven't finished theirs, oldest first.
type handshakes struct {
	mu   sync.Mutex
	list []net.Conn
}

// add notes a connection and closes the oldest if there are too many.
func (h *handshakes) add(c net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.list = append(h.list, c); len(h.list) > maxHandshakes {
		_ = h.list[0].Close()
		h.list = h.list[1:]
	}
}

func (h *handshakes) remove(c net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = slices.DeleteFunc(h.list, func(o net.Conn) bool { return o == c })
}

// beacons sends beacons until ctx ends, and says so when none of the peer's
// have come for some time.
func (l *Link) beacons(ctx context.Context) {
	start := time.Now()
	for {
		for _, p := range l.paths {
			p.beacon()
		}
		d := beaconBusy
		if l.traffic.up.Load() {
			d = beaconIdle
		}
		if direct := l.paths[0]; !direct.peerAddr().IsValid() && !l.traffic.up.Load() && time.Since(start) > patience {
			l.complain(fmt.Errorf("%w %q on %s: is it up, and the cable in?", ErrNoSign, l.cfg.Peer.Name, direct.cfg.Interface))
		}
		if pause(ctx, nil, d); ctx.Err() != nil {
			return
		}
	}
}

// until returns the time to the next whole number of periods since the link was made. Timers that
// expire together wake the process once.
func (l *Link) until(period time.Duration) time.Duration {
	return period - time.Since(l.paths[0].made)%period
}

// pause waits for d, a signal or the end of ctx, and tells whether it was d.
func pause(ctx context.Context, signal <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-signal:
	case <-ctx.Done():
	}
	return false
}
