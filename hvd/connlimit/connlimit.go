// Package connlimit bounds the connections of a server, so that one computer can't take them all.
//
// # Place
//
// hvd/daemon/server and appliance/door put it before their listeners. It imports hvd/daemon/login, for what counts as one computer.
package connlimit

import (
	"net"
	"net/netip"
	"sync"

	"github.com/duet-ft/duet/hvd/daemon/login"
)

// Listener closes the connections that there is no room for.
type Listener struct {
	net.Listener
	most int

	mu     sync.Mutex
	all    map[net.Conn]netip.Prefix // and where they come from
	closed bool
}

// Listen limits l to so many connections at once.
func Listen(l net.Listener, most int) *Listener {
	return &Listener{Listener: l, most: most, all: map[net.Conn]netip.Prefix{}}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &counted{Conn: conn, of: l}
		if l.add(c) {
			return c, nil
		}
		conn.Close()
	}
}

// add says whether there is room for one more. An address gets no more than it leaves free: half of all if it is the only one. So a
// computer that comes late finds room, also where another one has several addresses.
func (l *Listener) add(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := address(conn)
	if free := l.most - len(l.all); l.closed || free == 0 || l.from(from) >= free {
		return false
	}
	l.all[conn] = from
	return true
}

// from counts those of an address; l.mu is held.
func (l *Listener) from(ip netip.Prefix) (n int) {
	for _, other := range l.all {
		if ip.IsValid() && other == ip {
			n++
		}
	}
	return n
}

// address is where a connection comes from: an address, or a /64 of IPv6. A local socket's has none.
func address(conn net.Conn) netip.Prefix {
	a, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	return login.Network(a.Addr())
}

// CloseAll closes all connections, and lets none in any more. Those that were taken over from package http's server,
// which it doesn't close, are among them.
func (l *Listener) CloseAll() {
	l.mu.Lock()
	l.closed = true
	var list []net.Conn
	for conn := range l.all {
		list = append(list, conn)
	}
	l.mu.Unlock()
	for _, conn := range list {
		conn.Close()
	}
}

// counted is a connection that gives its place back when it is closed.
type counted struct {
	net.Conn
	of *Listener
}

// Close implements net.Conn.
func (c *counted) Close() error {
	c.of.mu.Lock()
	delete(c.of.all, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

// CloseWrite ends the stream in one direction.
func (c *counted) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}
