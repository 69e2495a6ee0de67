package boottest

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/image/lab"
	"github.com/duet-ft/duet/image/lab/ether"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
)

// looseNIC are QEMU's arguments for a NIC whose cable leads nowhere: to a switch with nothing else on it.
func looseNIC(id, mac string) []string {
	return []string{"-netdev", "user,restrict=on,ipv6=off,id=" + id, "-device", "virtio-net-pci,romfile=,netdev=" + id + ",mac=" + mac}
}

// TestVLAN boots a host whose management network is a VLAN: it asks for an address there, and nowhere else.
func TestVLAN(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 1, Minutes: 3})
	l := startBeside(t)
	h, err := l.NewHost(t.Context(), lab.HostConfig{
		Name: "vlan", Number: 19, Perm: map[string][]byte{"duet/host.json": []byte(`{"vlan": 42}`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	const (
		dot1Q, ipv4 = 0x8100, 0x0800
		kind, tag   = 12, 14 // where they are in a frame
	)
	asks := make(chan bool, 1)
	h.Port.Only(ether.FromMachine, func(frame []byte) bool {
		if len(frame) < tag+4 {
			return false
		}
		tagged := binary.BigEndian.Uint16(frame[kind:]) == dot1Q && binary.BigEndian.Uint16(frame[tag:])&0xfff == 42 &&
			binary.BigEndian.Uint16(frame[tag+2:]) == ipv4
		if tagged || binary.BigEndian.Uint16(frame[kind:]) == ipv4 {
			select {
			case asks <- tagged:
			default:
			}
		}
		return false
	})
	if err := h.Boot(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := progress.Context(t.Context(), h.Watch)
	defer cancel()
	select {
	case tagged := <-asks:
		if !tagged {
			t.Error("the host sends IPv4 outside of its VLAN")
		}
	case <-ctx.Done():
		t.Errorf("the host sends nothing to its VLAN: %v", context.Cause(ctx))
	}
}

// advertise plays a router that advertises a /64, once a second until stop is called.
func advertise(t *testing.T, l *lab.Lab, prefix string) (stop func()) {
	t.Helper()
	port, err := l.Net.NewPort("router")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("unix", port.Path())
	if err != nil {
		t.Fatal(err)
	}
	frame := ether.AppendFrame(nil, advertisement(netip.MustParseAddr(prefix)))
	done := make(chan struct{})
	go func() {
		defer conn.Close()
		for {
			_, _ = conn.Write(frame) // the test finds out
			select {
			case <-time.After(time.Second):
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

// advertisement is a router advertisement (RFC 4861, section 4.2) to all nodes, with a prefix for SLAAC (section 4.6.2).
func advertisement(prefix netip.Addr) []byte {
	const icmpv6 = 58
	from, to := netip.MustParseAddr("fe80::1").As16(), netip.MustParseAddr("ff02::1").As16()
	network := prefix.As16()
	message := slices.Concat(
		// Type, code, checksum, hop limit, flags, lifetime 1800 s; reachable and retransmission time: not said.
		[]byte{134, 0, 0, 0, 64, 0, 7, 8}, make([]byte, 8),
		// A prefix: /64, on link, for addresses; lifetimes.
		[]byte{3, 4, 64, 0xc0, 0, 0, 7, 8, 0, 0, 7, 8, 0, 0, 0, 0},
		network[:],
	)
	length := binary.BigEndian.AppendUint16(nil, uint16(len(message)))
	sum := uint32(0)
	for b := slices.Concat(from[:], to[:], length, []byte{0, icmpv6}, message); len(b) > 0; b = b[2:] {
		sum += uint32(binary.BigEndian.Uint16(b))
	}
	for sum>>16 != 0 {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(message[2:], ^uint16(sum))
	return slices.Concat(
		[]byte{0x33, 0x33, 0, 0, 0, 1}, []byte{0x52, 0x54, 0, 0xd2, 0xe7, 0xfe}, []byte{0x86, 0xdd},
		[]byte{0x60, 0, 0, 0}, length, []byte{icmpv6, 255}, from[:], to[:], message,
	)
}
