package connlimit

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

// remote is a connection that comes from an address.
type remote struct {
	net.Conn
	from string
}

func (r *remote) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(r.from))
}

// TestAddressesOfOneMachine: a machine may take any address of its /64, and gets no more connections by that.
func TestAddressesOfOneMachine(t *testing.T) {
	const most = 256
	open := Listen(nil, most)
	for i := range 2 * most {
		open.add(&remote{from: fmt.Sprintf("[2001:db8::%x]:1", i+1)})
	}
	if len(open.all) != most/2 || !open.add(&remote{from: "192.0.2.1:1"}) {
		t.Errorf("it has %d of %d connections", len(open.all), most)
	}
}
