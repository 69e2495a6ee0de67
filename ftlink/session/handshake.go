package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// handshakeTime bounds TLS handshake and hellos.
	handshakeTime = 5 * time.Second
	// drainTime and drainBytes bound how long and how much a refused peer is
	// listened to, so that it gets to read why: closing a socket that holds
	// unread bytes resets the connection.
	drainTime  = 250 * time.Millisecond
	drainBytes = 64 << 10
)

// handshake makes a stream of a TCP connection, as the dialler or the
// acceptor, or a leg of a stream that is there: then it returns none. The dialler
// says which with c, the acceptor hears it. It closes the connection if it fails, or
// ctx ends.
func (l *Link) handshake(ctx context.Context, raw net.Conn, over Path, dialler bool, c *Conn) (_ *Conn, err error) {
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer func() {
		if !stop() && err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			_ = raw.Close()
		}
	}()
	remote := addrPort(raw.RemoteAddr()).Addr()
	if err := raw.SetDeadline(time.Now().Add(handshakeTime)); err != nil {
		return nil, err
	}
	b := newBatched(raw, l.cfg.IO(raw), &l.traffic)
	g := &leg{net: b, path: over}
	var peer wire.Hello
	if dialler {
		g.tls = tls.Client(b, l.secure.client)
		g.reader = wire.NewReader(g.tls)
		peer, err = l.introduce(ctx, g, c)
	} else {
		g.tls = tls.Server(b, l.secure.server)
		g.reader = wire.NewReader(g.tls)
		peer, c, err = l.meet(ctx, g)
	}
	if err != nil {
		if !errors.Is(err, ErrRefused) {
			drain(raw)
		}
		if dialler {
			return nil, fmt.Errorf("peer %q at %v: %w", l.cfg.Peer.Name, remote, err)
		}
		return nil, fmt.Errorf("connection from %v: %w", remote, err)
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}
	b.setStall(l.cfg.Stall)
	if c != nil {
		return nil, c.goOn(g, peer.Leg.Number, peer.Leg.Received)
	}
	return newConn(g, &l.traffic, peer), nil
}

// introduce is the dialler's side of TLS handshake and hellos. With c, it takes c off
// its leg.
func (l *Link) introduce(ctx context.Context, g *leg, c *Conn) (wire.Hello, error) {
	if err := g.tls.HandshakeContext(ctx); err != nil {
		return wire.Hello{}, refused(err)
	}
	var own wire.Leg
	if c == nil {
		own.Stream = l.traffic.begun.Add(1)
	} else {
		var err error
		own = wire.Leg{Stream: c.stream, Number: c.legs.Add(1)}
		if own.Received, err = c.letGo(own.Number, l.cfg.Stall); err != nil {
			return wire.Hello{}, err
		}
	}
	if err := l.sayHello(g.tls, own); err != nil {
		return wire.Hello{}, refused(err)
	}
	peer, err := l.hearHello(g)
	if err == nil && c != nil && (peer.Leg.Stream != own.Stream || peer.Leg.Number != own.Number) {
		err = fmt.Errorf("%w: it goes on with another stream", ErrMismatch)
	}
	return peer, err
}

// meet is the acceptor's side, and returns the stream that the peer goes on with, if
// it does.
func (l *Link) meet(ctx context.Context, g *leg) (peer wire.Hello, c *Conn, err error) {
	if err := g.tls.HandshakeContext(ctx); err != nil {
		return peer, nil, refused(err)
	}
	if peer, err = l.hearHello(g); err != nil {
		return peer, nil, err
	}
	own := peer.Leg
	if own.Number != 0 {
		if c = l.running(peer); c == nil {
			err = errOver
		} else {
			own.Received, err = c.letGo(own.Number, l.cfg.Stall)
		}
		if err != nil {
			l.sayBye(g, err)
			return peer, nil, err
		}
	}
	if err := l.sayHello(g.tls, own); err != nil {
		return peer, nil, refused(err)
	}
	return peer, c, nil
}

// refused puts the error of a handshake into words. With TLS 1.3 a dialler
// learns only after its own handshake that its key wasn't accepted.
func refused(err error) error {
	if alerted(err) {
		return fmt.Errorf("%w: its key isn't the one that the peer was paired with (%v)", ErrRefused, err)
	}
	return err
}

func (l *Link) sayHello(t *tls.Conn, own wire.Leg) error {
	h := wire.Hello{Version: wire.Version, Least: wire.Least, Host: l.cfg.Self.Name, VM: l.cfg.VM, Incarnation: l.cfg.Incarnation, Leg: own}
	if l.cfg.Role != nil {
		h.Role = l.cfg.Role()
	}
	b, err := wire.AppendHello(nil, h)
	if err != nil {
		return err
	}
	_, err = t.Write(b)
	return err
}

// hearHello reads the peer's hello. If it doesn't fit, the peer is told.
func (l *Link) hearHello(g *leg) (wire.Hello, error) {
	f, err := g.reader.Next()
	if err != nil {
		return wire.Hello{}, refused(err)
	}
	if f.Type == wire.TypeBye {
		return wire.Hello{}, fmt.Errorf("%w: %q", ErrRefused, f.Payload)
	}
	h, err := wire.ParseHello(f)
	if err == nil {
		err = l.fits(h)
	}
	if err != nil {
		l.sayBye(g, err)
		return wire.Hello{}, err
	}
	return h, nil
}

// sayBye tells the peer why this side doesn't go on. That is the error to report, and
// not one of saying it.
func (l *Link) sayBye(g *leg, why error) {
	_, _ = g.tls.Write(wire.Append(nil, byeFrame(why.Error())))
}

// fits says why a peer with the right key isn't the right one all the same.
func (l *Link) fits(h wire.Hello) error {
	switch {
	case h.Common(wire.Hello{Version: wire.Version, Least: wire.Least}) == 0:
		return fmt.Errorf("%w: host %q speaks versions %d to %d of the link, host %q %d to %d: update the older one first, to a release in between",
			ErrMismatch, h.Host, h.Least, h.Version, l.cfg.Self.Name, wire.Least, wire.Version)
	case h.Host != l.cfg.Peer.Name:
		return fmt.Errorf("%w: it calls itself host %q, but was paired with as %q", ErrMismatch, h.Host, l.cfg.Peer.Name)
	case h.VM != l.cfg.VM:
		return fmt.Errorf("%w: host %q has VM %q in slot %d, host %q has VM %q",
			ErrMismatch, h.Host, h.VM, l.cfg.Slot, l.cfg.Self.Name, l.cfg.VM)
	}
	return nil
}

// drain reads and drops what a refused peer has sent.
func drain(c net.Conn) {
	if c.SetReadDeadline(time.Now().Add(drainTime)) == nil {
		_, _ = io.CopyN(io.Discard, c, drainBytes)
	}
}

// addrPort is a socket's address, or the zero value if it has none.
func addrPort(a net.Addr) netip.AddrPort {
	if ap, ok := a.(interface{ AddrPort() netip.AddrPort }); ok {
		p := ap.AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	}
	return netip.AddrPort{}
}
