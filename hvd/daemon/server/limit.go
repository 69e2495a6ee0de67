package server

import (
	"net"
	"net/netip"
	"sync"

	"github.com/duet-ft/duet/hvd/daemon/login"
)

// connections are those that are open.
type connections struct {
	mu     sync.Mutex
	all    map[net.Conn]netip.Prefix // and where they come from
	closed bool
}

// add says whether there is room for one more. An address gets no more than it leaves free: half of all if it is the only one, and
// who comes late finds room also where one machine has several addresses.
func (c *connections) add(conn net.Conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	from := address(conn)
	if free := MaxConnections - len(c.all); c.closed || free == 0 || c.from(from) >= free {
		return false
	}
	c.all[conn] = from
	return true
}

// from counts those of an address; c.mu is held.
func (c *connections) from(ip netip.Prefix) (n int) {
	for _, other := range c.all {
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

func (c *connections) remove(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.all, conn)
}

// closeAll closes all connections, and lets none in any more. Those that were taken over from package http's server,
// which it doesn't close, are among them.
func (c *connections) closeAll() {
	c.mu.Lock()
	c.closed = true
	var list []net.Conn
	for conn := range c.all {
		list = append(list, conn)
	}
	c.mu.Unlock()
	for _, conn := range list {
		conn.Close()
	}
}

// limited is a listener that closes what there is no room for.
type limited struct {
	net.Listener
	open *connections
}

// Accept implements net.Listener.
func (l *limited) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &counted{Conn: conn, open: l.open}
		if l.open.add(c) {
			return &polite{Conn: c}, nil
		}
		conn.Close()
	}
}

// counted is a connection that gives its place back when it is closed.
type counted struct {
	net.Conn
	open *connections
}

// Close implements net.Conn.
func (c *counted) Close() error {
	c.open.remove(c)
	return c.Conn.Close()
}

// CloseWrite ends the stream in one direction.
func (c *counted) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}
