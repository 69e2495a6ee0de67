package sensors

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// probeWait is how long an answer may take.
const probeWait = time.Second

// Probe asks the default gateway for its MAC address, by ARP or neighbour discovery: a firewall may
// ignore pings, but has to answer these. gateway is empty if the result says nothing of the uplink.
func (h Host) Probe(ctx context.Context) (gateway string, answered bool) {
	bridge, err := netlink.LinkByName(h.Bridge)
	if err != nil {
		return "", false
	}
	to, ask := defaultGateway(bridge, netlink.FAMILY_V4), askARP
	if !to.IsValid() {
		to, ask = defaultGateway(bridge, netlink.FAMILY_V6), askND
	}
	if !to.IsValid() {
		return "", false
	}
	mac, err := ask(ctx, bridge, to)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return to.String(), false
	case err != nil, h.isGuest(mac):
		return "", false
	}
	return to.String(), true
}

// defaultGateway chooses so that two hosts with the same routes choose alike.
func defaultGateway(bridge netlink.Link, family int) netip.Addr {
	routes, _ := netlink.RouteList(bridge, family) // then there is no probe this time
	routes = slices.DeleteFunc(routes, func(r netlink.Route) bool {
		return r.Gw == nil || r.Dst != nil && !r.Dst.IP.IsUnspecified()
	})
	if len(routes) == 0 {
		return netip.Addr{}
	}
	best := slices.MinFunc(routes, func(a, b netlink.Route) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), bytes.Compare(a.Gw, b.Gw))
	})
	ip, _ := netip.AddrFromSlice(best.Gw)
	return ip.Unmap()
}

// isGuest reports whether the bridge has learned the address on a tap. A host reaches a gateway
// that is its own guest even with a dead uplink, and would draw all VMs from its healthy partner.
func (h Host) isGuest(mac net.HardwareAddr) bool {
	entries, err := netlink.NeighList(0, unix.AF_BRIDGE)
	return err != nil || slices.ContainsFunc(entries, func(e netlink.Neigh) bool {
		if !bytes.Equal(e.HardwareAddr, mac) {
			return false
		}
		port, err := netlink.LinkByIndex(e.LinkIndex)
		return err != nil || h.isTap(port.Attrs().Name)
	})
}

// The first bytes of ARP packets for IPv4 over Ethernet. The sender's MAC and IP address follow,
// then the target's (RFC 826).
var (
	arpRequest = []byte{0, 1, 8, 0, 6, 4, 0, 1}
	arpReply   = []byte{0, 1, 8, 0, 6, 4, 0, 2}
)

func askARP(ctx context.Context, bridge netlink.Link, to netip.Addr) (net.HardwareAddr, error) {
	own, err := netlink.AddrList(bridge, netlink.FAMILY_V4)
	if err != nil || len(own) == 0 {
		return nil, cmp.Or(err, errors.New("no address to ask from"))
	}
	a := bridge.Attrs()
	c, err := packet.Listen(&net.Interface{Index: a.Index, HardwareAddr: a.HardwareAddr}, packet.Datagram, unix.ETH_P_ARP, nil)
	if err != nil {
		return nil, err
	}
	defer func() { go c.Close() }() // the kernel takes an RCU grace period, and a failover may wait
	request := slices.Concat[[]byte](arpRequest, a.HardwareAddr, own[0].IP.To4(), make([]byte, 6), to.AsSlice())
	if _, err := c.WriteTo(request, &packet.Addr{HardwareAddr: bytes.Repeat([]byte{0xff}, 6)}); err != nil {
		return nil, err
	}
	return await(ctx, c, to, parseARP)
}

// parseARP returns the MAC address that a reply gives for ip; nil for any other packet.
func parseARP(b []byte, ip netip.Addr) net.HardwareAddr {
	if len(b) < 18 || !bytes.HasPrefix(b, arpReply) || !bytes.Equal(b[14:18], ip.AsSlice()) {
		return nil
	}
	return b[8:14]
}

// Neighbour discovery (RFC 4861, sections 4.3, 4.4 and 4.6.1): 8 bytes, the target's address, and
// options whose second byte is their length in units of 8 bytes.
const (
	ndSolicitation, ndAdvertisement = 135, 136
	ndSourceMAC, ndTargetMAC        = 1, 2
	ndHopLimit                      = 255
)

func askND(ctx context.Context, bridge netlink.Link, to netip.Addr) (net.HardwareAddr, error) {
	c, err := net.ListenPacket("ip6:ipv6-icmp", "::")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	a := bridge.Attrs()
	group := net.ParseIP("ff02::1:ff00:0") // the solicited-node address
	copy(group[13:], to.AsSlice()[13:])
	request := slices.Concat[[]byte]([]byte{ndSolicitation, 7: 0}, to.AsSlice(), []byte{ndSourceMAC, 1}, a.HardwareAddr)
	via := &ipv6.ControlMessage{HopLimit: ndHopLimit, IfIndex: a.Index}
	if _, err := ipv6.NewPacketConn(c).WriteTo(request, via, &net.IPAddr{IP: group}); err != nil {
		return nil, err
	}
	return await(ctx, c, to, parseND)
}

// parseND is parseARP for a neighbour advertisement.
func parseND(b []byte, ip netip.Addr) net.HardwareAddr {
	if len(b) < 24 || b[0] != ndAdvertisement || !bytes.Equal(b[8:24], ip.AsSlice()) {
		return nil
	}
	for b = b[24:]; len(b) >= 8 && b[1] > 0; b = b[min(len(b), 8*int(b[1])):] {
		if b[0] == ndTargetMAC {
			return b[2:8]
		}
	}
	return nil
}

// await reads until ip has answered, for at most probeWait.
func await(ctx context.Context, c net.PacketConn, ip netip.Addr, parse func([]byte, netip.Addr) net.HardwareAddr) (net.HardwareAddr, error) {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := c.SetReadDeadline(time.Now().Add(probeWait)); err != nil {
		return nil, err
	}
	buf := make([]byte, 1500)
	for {
		n, _, err := c.ReadFrom(buf)
		if err != nil {
			return nil, err
		}
		if mac := parse(buf[:n], ip); mac != nil {
			return mac, nil
		}
	}
}
