package lab

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/duet-ft/duet/ftlink/nic/nictest"
	"github.com/duet-ft/duet/image/lab/ether"
)

const outside = "192.0.2.7"

var station, _ = net.ParseMAC(MAC(42))

func TestFirewall(t *testing.T) {
	const tcp, udp = unix.IPPROTO_TCP, unix.IPPROTO_UDP
	for _, c := range []struct {
		protocol     byte
		to           string
		closed, open bool
	}{
		{tcp, TargetIP + ":3260", true, true},
		{udp, TargetIP + ":514", true, true},
		{tcp, GatewayIP + ":40000", true, true},
		{udp, GatewayIP + ":67", true, true},
		{tcp, outside + ":443", false, true},
		{udp, outside + ":123", false, true},
		{udp, GatewayIP + ":53", false, true},
		{tcp, GatewayIP + ":53", false, true},
		{udp, GatewayIP + ":123", false, false},
		{udp, "192.168.127.255:137", false, false},
		{udp, StorageIP1 + ":67", false, false},
	} {
		w := &firewall{gateway: netip.MustParseAddr(GatewayIP), loopback: []string{TargetIP}}
		frame := udpFrame(station, IP(42), c.to, nil)
		frame[14+9] = c.protocol // both have their ports first
		closed := w.permits(frame)
		w.open.Store(true)
		if open := w.permits(frame); closed != c.closed || open != c.open {
			t.Errorf("%+v: got %t and %t", c, closed, open)
		}
	}
}

// FuzzFirewall wants no packet to pass whose destination the gateway would dial as it is.
func FuzzFirewall(f *testing.F) {
	for _, to := range []string{outside, GatewayIP, TargetIP, StorageIP1, IP(12)} {
		frame := udpFrame(station, IP(42), to+":7443", nil)
		frame[14+9] = unix.IPPROTO_TCP
		f.Add(frame[14:])
	}
	w := &firewall{gateway: netip.MustParseAddr(GatewayIP), loopback: []string{TargetIP}}
	nat := translations(w.loopback)
	f.Fuzz(func(t *testing.T, packet []byte) {
		if w.permits(append([]byte{12: 0x08, 13: 0x00}, packet...)) {
			if to := net.IP(packet[16:20]); nat[to.String()] == "" && !to.Equal(net.IPv4bcast) {
				t.Errorf("a packet to %s passes", to)
			}
		}
	})
}

// TestNoWayOut plays the computer's real network in a namespace.
func TestNoWayOut(t *testing.T) {
	if !nictest.Alone(t) {
		return
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	nictest.Set(t, "lo", netlink.LinkSetUp)
	nictest.Set(t, "lo", func(lo netlink.Link) error {
		return netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(outside))})
	})
	server, err := net.ListenPacket("udp4", ":4711")
	check(err)
	check(server.SetReadDeadline(time.Now().Add(5 * time.Minute)))
	n, err := NewNetwork(t.TempDir())
	check(err)
	defer n.Close()
	port, err := n.NewPort("station")
	check(err)
	wire, err := net.Dial("unix", port.Path())
	check(err)
	send := func(to, text string) {
		frame := udpFrame(station, IP(42), fmt.Sprint(to, ":4711"), []byte(text))
		_, err := wire.Write(ether.AppendFrame(nil, frame))
		check(err)
	}
	arrives := func(to, text string) {
		send(to, text)
		got := make([]byte, 100)
		size, _, err := server.ReadFrom(got)
		if check(err); string(got[:size]) != text {
			t.Fatalf("%q has arrived, want %q", got[:size], text)
		}
	}
	send(outside, "through the closed gateway")
	arrives(TargetIP, "to the target")
	n.OpenGateway()
	arrives(outside, "through the open gateway") // one flow keeps its order
}
