package session

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// maxBeacons is for how many link-local addresses of a NIC beacons go out.
	maxBeacons = 4
	retryUDP   = time.Second
)

// allNodes is the group of all nodes of a link (RFC 4291, section 2.7.1):
// switches pass it on without asking, and it needs no joining.
var allNodes = netip.MustParseAddr("ff02::1")

// path is the datagrams of one path.
type path struct {
	link  *Link
	kind  Path
	cfg   PathConfig
	made  time.Time
	trips trips
	own   []netip.Addr // the NIC's link-local addresses; only beacon uses them

	// What sending takes is under no lock: a heartbeat must not wait until
	// another thread, which holds it, has its turn on the processor.
	sender       atomic.Pointer[sender] // nil while there is no socket
	peer         atomic.Pointer[netip.AddrPort]
	counter      atomic.Uint64
	sent, unsent atomic.Uint64
	heard        atomic.Int64 // when the last datagram that counts came, since made

	mu    sync.Mutex
	guard guard
	stats PathStats // but for what was sent, and Peer
}

func newPath(l *Link, kind Path, cfg PathConfig) *path {
	p := &path{link: l, kind: kind, cfg: cfg, made: time.Now()}
	if peer := cfg.Peer; peer.IsValid() {
		if peer.Port() == 0 {
			peer = netip.AddrPortFrom(peer.Addr(), l.cfg.port())
		}
		p.peer.Store(&peer)
	}
	return p
}

// run receives datagrams until ctx ends. A socket that can't be opened, or
// fails, is tried again: the NIC may appear later.
func (p *path) run(ctx context.Context) {
	for ctx.Err() == nil {
		socket, err := p.listenUDP(ctx)
		if err == nil {
			err = p.receive(ctx, socket)
		}
		if ctx.Err() == nil {
			p.link.complain(fmt.Errorf("%v path: %w", p.kind, err))
			pause(ctx, nil, retryUDP)
		}
	}
}

// receive reads one socket until it fails or ctx ends.
func (p *path) receive(ctx context.Context, socket *net.UDPConn) error {
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer stop()
	defer socket.Close()
	s, err := newSender(socket)
	if err != nil {
		return err
	}
	p.sender.Store(s)
	defer p.sender.Store(nil)
	buf := make([]byte, MaxDatagram+1)
	for {
		n, from, err := socket.ReadFromUDPAddrPort(buf)
		if err != nil {
			return err
		}
		from = netip.AddrPortFrom(p.named(from.Addr().Unmap()), from.Port())
		d, ok := p.accept(buf[:n], from)
		switch {
		case !ok:
		case d.Kind == wire.KindHeartbeat:
			p.link.cfg.Handler.Heartbeat(p.kind, d.Payload)
		case d.Kind == wire.KindEcho:
			p.send(wire.KindAnswer, from, d.Payload)
		case d.Kind == wire.KindAnswer:
			p.trips.answered(d.Payload, time.Now())
		}
	}
}

// named gives a link-local address the NIC's name as its zone. A process without a network of its own knows only the NIC's number.
func (p *path) named(a netip.Addr) netip.Addr {
	if a.Zone() == "" || p.cfg.Interface == "" {
		return a
	}
	return a.WithZone(p.cfg.Interface)
}

// accept judges a datagram, and reports whether it counts; a beacon that counts it
// keeps to itself.
func (p *path) accept(b []byte, from netip.AddrPort) (wire.Datagram, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d, err := wire.ParseDatagram(b)
	if err != nil || d.Path != p.kind || d.Slot != p.link.cfg.slotByte() {
		p.stats.Malformed++
		return wire.Datagram{}, false
	}
	var hint wire.Beacon
	if d.Kind == wire.KindBeacon {
		if hint, err = wire.ParseBeacon(d.Payload); err != nil || hint.Address != from.Addr().WithZone("") {
			p.stats.Malformed++
			return wire.Datagram{}, false
		}
	}
	fresh := p.guard.fresh(d.Incarnation, d.Counter)
	// A beacon is only a hint, and TLS proves whether it leads to the peer. So
	// without a stream even one of an earlier incarnation is good: it may be
	// all there is when the peer's clock went back.
	if !fresh && (d.Kind != wire.KindBeacon || p.guard.pinned) {
		p.stats.Stale++
		return wire.Datagram{}, false
	}
	if !wire.Authentic(b, p.link.keys.in) {
		p.stats.Unverified++
		if d.Kind == wire.KindBeacon {
			p.stats.Stranger = fmt.Sprintf("%s %x", strconv.QuoteToASCII(hint.Name), hint.Fingerprint)
		}
		return wire.Datagram{}, false
	}
	renewed := fresh && d.Incarnation != p.guard.incarnation
	if fresh {
		p.guard.accept(d.Incarnation, d.Counter)
	}
	p.stats.Received++
	p.heard.Store(int64(time.Since(p.made)))
	if d.Kind == wire.KindBeacon {
		p.learn(from, renewed)
		return wire.Datagram{}, false
	}
	return d, true
}

// learn notes where the peer is. A new address, or a process that has just
// begun, is worth another attempt at once.
func (p *path) learn(from netip.AddrPort, renewed bool) {
	if p.cfg.Peer.IsValid() || (p.peerAddr() == from && !renewed) {
		return
	}
	p.peer.Store(&from)
	select {
	case p.link.heard <- struct{}{}:
	default:
	}
}

// hears says that the peer isn't silent on this path.
func (p *path) hears() bool {
	last := time.Duration(p.heard.Load())
	return last != 0 && time.Since(p.made)-last < 2*beaconBusy+beaconIdle
}

// stranger says that a connection doesn't come from where the peer is.
func (p *path) stranger(c net.Conn) bool {
	return addrPort(c.RemoteAddr()).Addr().WithZone("") != p.peerAddr().Addr().WithZone("")
}

// peerAddr is where the peer is; not valid while that isn't known.
func (p *path) peerAddr() netip.AddrPort {
	if peer := p.peer.Load(); peer != nil {
		return *peer
	}
	return netip.AddrPort{}
}

func (p *path) pin(incarnation uint64) {
	p.mu.Lock()
	p.guard.pin(incarnation)
	p.mu.Unlock()
}

func (p *path) unpin() {
	p.mu.Lock()
	p.guard.unpin()
	p.mu.Unlock()
}

func (p *path) snapshot() PathStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.stats
	s.Peer, s.Sent, s.Unsent = p.peerAddr(), p.sent.Load(), p.unsent.Load()
	return s
}

// heartbeat sends a heartbeat to the peer.
func (p *path) heartbeat(payload []byte) { p.send(wire.KindHeartbeat, p.peerAddr(), payload) }

// audience is where a beacon goes: to all nodes of the link, but to the peer alone while a stream is up and the peer is heard here. The
// management network is the guests' network, too, and each of them would have to log every beacon of every VM.
func (p *path) audience(up bool) netip.AddrPort {
	if up && p.hears() {
		return p.peerAddr()
	}
	return netip.AddrPortFrom(allNodes.WithZone(p.cfg.Interface), p.link.cfg.port())
}

// beacon tells the peer, or whoever listens, where this host is.
func (p *path) beacon() {
	if p.cfg.Interface == "" || p.cfg.Peer.IsValid() {
		return
	}
	cfg := &p.link.cfg
	b := wire.Beacon{Fingerprint: fingerprint(cfg.public()), Name: cfg.Self.Name}
	to := p.audience(p.link.traffic.up.Load())
	// The kernel chooses which of them is the source; the beacon that names it
	// counts.
	// Asking lists all of the host's NICs, a tap for each VM among them. While the peer's
	// datagrams arrive, the address hasn't changed.
	if to.Addr().IsMulticast() || len(p.own) == 0 {
		p.own = cfg.Sockets.LinkLocals(p.cfg.Interface)
	}
	for _, b.Address = range p.own[:min(len(p.own), maxBeacons)] {
		p.send(wire.KindBeacon, to, b.Append(nil))
	}
}

// send makes a datagram and sends it. One that another overtakes on its way out is
// stale to the peer, as if it were lost.
func (p *path) send(kind wire.DatagramKind, to netip.AddrPort, payload []byte) {
	cfg := &p.link.cfg
	d := wire.Datagram{
		Kind: kind, Path: p.kind, Slot: cfg.slotByte(),
		Incarnation: cfg.Incarnation, Counter: p.counter.Add(1), Payload: payload,
	}
	if s := p.sender.Load(); s != nil && to.IsValid() && s.send(d.Append(make([]byte, 0, MaxDatagram), p.link.keys.out), to) == nil {
		p.sent.Add(1)
	} else {
		p.unsent.Add(1)
	}
}
