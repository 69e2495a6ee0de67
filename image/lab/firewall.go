package lab

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/image/lab/ether"
)

// labRange has the management and the storage network.
var labRange = netip.MustParsePrefix("192.168.126.0/23")

// firewall is the gateway's link, without the frames that would leave the lab. The gateway's stack
// dials every destination on this computer's own network, and asks its resolver for every name.
type firewall struct {
	net.Conn
	gateway  netip.Addr
	loopback []string    // the addresses that stand for this computer's 127.0.0.1
	open     atomic.Bool // see Network.OpenGateway
	unread   []byte
}

func (w *firewall) Read(b []byte) (int, error) {
	for len(w.unread) == 0 {
		frame, err := ether.ReadFrame(w.Conn)
		if err != nil {
			return 0, err
		}
		if w.permits(frame) {
			w.unread = ether.AppendFrame(nil, frame)
		}
	}
	n := copy(b, w.unread)
	w.unread = w.unread[n:]
	return n, nil
}

// permits judges a frame, which has at least its Ethernet header.
func (w *firewall) permits(frame []byte) bool {
	const dns, dhcp = 53, 67
	be := binary.BigEndian
	kind, ip := be.Uint16(frame[12:]), frame[14:]
	if kind != unix.ETH_P_IP || len(ip) < 20 {
		return kind == unix.ETH_P_ARP
	}
	to, protocol, port := netip.AddrFrom4([4]byte(ip[16:])), ip[9], uint16(0)
	if at := int(ip[0]&15) * 4; len(ip) >= at+4 && be.Uint16(ip[6:])&0x1fff == 0 {
		port = be.Uint16(ip[at+2:])
	}
	switch {
	case slices.Contains(w.loopback, to.String()):
		return true
	case protocol == unix.IPPROTO_UDP && port == dhcp:
		return to == w.gateway || to.As4() == [4]byte{255, 255, 255, 255}
	case !labRange.Contains(to), to == w.gateway && port == dns && protocol != unix.IPPROTO_ICMP:
		return w.open.Load()
	}
	return protocol != unix.IPPROTO_UDP // see translations for TCP
}

// translations has what the gateway dials in place of each of the lab's addresses. TCP to the
// broadcast address fails without sending anything, so the station gets a reset.
func translations(loopback []string) map[string]string {
	nat := map[string]string{}
	for ip := labRange.Addr(); labRange.Contains(ip); ip = ip.Next() {
		nat[ip.String()] = net.IPv4bcast.String()
	}
	for _, ip := range loopback {
		nat[ip] = "127.0.0.1"
	}
	return nat
}

// OpenGateway lets stations resolve names and reach this computer's network. The lab's own
// addresses are still never dialled there.
func (n *Network) OpenGateway() { n.firewall.open.Store(true) }
