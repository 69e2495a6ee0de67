package filter

import (
	"net/netip"
	"slices"
	"testing"
)

var (
	card, second, hostMAC, nasMAC, strange = MAC{2, 0, 0, 0, 0, 1}, MAC{2, 0, 0, 0, 0, 2}, MAC{2, 0, 0, 0, 1, 1}, MAC{2, 0, 0, 0, 1, 2}, MAC{2, 9}
	everybody                              = MAC{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
)

const (
	guest, host, nas, gateway, client = "192.0.2.20", "192.0.2.11", "192.0.2.5", "192.0.2.1", "192.0.2.99"
	guest6, host6, all6               = "fe80::20", "fe80::11", "ff02::1"
)

func ip(text string) []byte { return netip.MustParseAddr(text).AsSlice() }

func rules() *Rules {
	addresses := func(texts ...string) (list []netip.Addr) {
		for _, text := range texts {
			list = append(list, netip.MustParseAddr(text))
		}
		return list
	}
	return &Rules{
		Cards: []Card{{MAC: card}, {second, 20}}, HostMACs: []MAC{hostMAC}, Others: []MAC{nasMAC},
		Hosts: addresses(host, host6), Storage: addresses(nas), Gateways: addresses(gateway),
	}
}

func frame(from MAC, rest ...[]byte) []byte {
	return slices.Concat(everybody[:], from[:], slices.Concat(rest...))
}

func tag(vlan uint16) []byte { return be.AppendUint16([]byte{0x81, 0}, vlan) }

func arp(mac MAC, address string) []byte {
	return slices.Concat([]byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 2}, mac[:], ip(address), everybody[:], ip(client))
}

func v4(from, to string, protocol byte, payload []byte) []byte {
	return slices.Concat([]byte{8, 0, 0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0}, ip(from), ip(to), payload)
}

func v6(from, to string, next byte, payload ...[]byte) []byte {
	return slices.Concat([]byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 0, next, 255}, ip(from), ip(to), slices.Concat(payload...))
}

// dhcp is a datagram to a port, with a message about a client.
func dhcp(port, op byte, mac MAC) []byte {
	return slices.Concat([]byte{0, 67, 0, port, 0, 0, 0, 0, op}, make([]byte, 27), mac[:])
}

func nd(kind byte, target string) []byte { return slices.Concat([]byte{kind, 7: 0}, ip(target)) }

type trial struct {
	name  string
	frame []byte
	// What becomes of it as a rule, for a router, and for a guest whose addresses are listed.
	usual, router, listed Kind
}

func trials() []trial {
	fragment := frame(card, v4(guest, host, protocolUDP, dhcp(68, 2, hostMAC)))
	fragment[21] = 1
	return []trial{
		{"its own ARP", frame(card, arp(card, guest)), Passes, Passes, Passes},
		{"a probe", frame(card, arp(card, "0.0.0.0")), Passes, Passes, Passes},
		{"by its other card", frame(second, arp(card, guest)), Passes, Passes, Passes},
		{"RARP", frame(card, []byte{0x80, 0x35}), Passes, Passes, Passes},
		{"another computer's address", frame(card, arp(card, client)), Passes, Passes, ForeignAddress},
		{"another MAC", frame(strange, v4(guest, client, 6, nil)), ForeignMAC, Passes, ForeignMAC},
		{"another MAC in ARP", frame(card, arp(strange, guest)), ForeignMAC, Passes, ForeignMAC},
		{"a host's MAC", frame(hostMAC, v4(guest, client, 6, nil)), TakenAddress, TakenAddress, TakenAddress},
		{"the storage's MAC", frame(nasMAC, v4(guest, client, 6, nil)), TakenAddress, TakenAddress, TakenAddress},
		{"ARP for the storage", frame(card, arp(card, nas)), TakenAddress, TakenAddress, TakenAddress},
		{"ARP for a host", frame(card, arp(card, host)), TakenAddress, TakenAddress, TakenAddress},
		{"ARP for the gateway", frame(card, arp(card, gateway)), TakenAddress, TakenAddress, TakenAddress},
		{"behind tags", frame(card, tag(0), tag(7), arp(card, host)), TakenAddress, TakenAddress, TakenAddress},
		{"behind SNAP", frame(card, []byte{0, 36, 0xaa, 0xaa, 3, 0, 0, 0}, arp(card, nas)), TakenAddress, TakenAddress, TakenAddress},
		{"a host's address in its own VLAN", frame(second, tag(20), arp(second, host)), Passes, Passes, ForeignAddress},
		{"the storage's there", frame(second, tag(20), arp(second, nas)), TakenAddress, TakenAddress, TakenAddress},
		{"as the storage to a host", frame(card, v4(nas, host, 6, nil)), TakenAddress, TakenAddress, TakenAddress},
		{"a host's packet forwarded", frame(card, v4(host, "198.51.100.1", 6, nil)), Passes, Passes, ForeignAddress},
		{"DHCP for a client", frame(card, v4(guest, "255.255.255.255", protocolUDP, dhcp(68, 2, strange))), Passes, Passes, Passes},
		{"DHCP for a host", frame(card, v4(guest, "255.255.255.255", protocolUDP, dhcp(68, 2, hostMAC))), ServesHost, Passes, ServesHost},
		{"the same by a relay", frame(card, v4(guest, gateway, protocolUDP, dhcp(67, 2, hostMAC))), ServesHost, Passes, ServesHost},
		{"the same as a fragment", fragment, ServesHost, Passes, ServesHost},
		{"its own request", frame(card, v4("0.0.0.0", "255.255.255.255", protocolUDP, dhcp(67, 1, card))), Passes, Passes, Passes},
		{"a redirect", frame(card, v4(gateway, host, protocolICMP, []byte{redirect4})), Redirects, Redirects, Redirects},
		{"its own neighbour advertisement", frame(card, v6(guest6, all6, protocolICMPv6, nd(136, guest6))), Passes, Passes, Passes},
		{"one for a host", frame(card, v6(guest6, all6, protocolICMPv6, nd(136, host6))), TakenAddress, TakenAddress, TakenAddress},
		{"a solicitation as a host", frame(card, v6(host6, all6, protocolICMPv6, nd(135, guest6))), TakenAddress, TakenAddress, TakenAddress},
		{"a router advertisement", frame(card, v6(guest6, all6, protocolICMPv6, nd(134, "::"))), Advertises, Passes, Advertises},
		{"the same behind options", frame(card, v6(guest6, all6, 0, []byte{60, 7: 0}, []byte{protocolICMPv6, 7: 0}, nd(134, "::"))), Advertises, Passes, Advertises},
		{"a redirect of IPv6", frame(card, v6(guest6, host6, protocolICMPv6, nd(137, guest6))), Redirects, Redirects, Redirects},
		{"spanning tree", slices.Concat(bridgeGroups[0][:], card[:], []byte{0, 38, 0x42, 0x42, 3}), SpanningTree, Passes, SpanningTree},
		{"half an ARP", frame(card, arp(card, nas)[:20]), Malformed, Malformed, Malformed},
	}
}

func TestJudge(t *testing.T) {
	router, listed := rules(), rules()
	router.Router, listed.Own = true, []netip.Prefix{netip.MustParsePrefix("192.0.2.16/28")}
	for _, c := range trials() {
		got := []Kind{rules().Judge(c.frame).Kind, router.Judge(c.frame).Kind, listed.Judge(c.frame).Kind}
		if want := []Kind{c.usual, c.router, c.listed}; !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", c.name, got, want)
		}
	}
}

// TestOwnVLAN: a VM whose cards all have a VLAN can't leave these.
func TestOwnVLAN(t *testing.T) {
	r := &Rules{Cards: []Card{{card, 20}}}
	for want, f := range map[Kind][]byte{Passes: frame(card, tag(20), arp(card, guest)), ForeignVLAN: frame(card, tag(21), arp(card, guest))} {
		if got := r.Judge(f); got.Kind != want {
			t.Errorf("%v, want kind %d", got, want)
		}
	}
	if got := r.Judge(frame(card, arp(card, guest))); got.Kind != ForeignVLAN {
		t.Errorf("without a tag: %v", got)
	}
}

// FuzzJudge: what passes comes from one of the VM's cards, and isn't plain ARP for the storage.
func FuzzJudge(f *testing.F) {
	for _, c := range trials() {
		f.Add(c.frame)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v := rules().Judge(b)
		if v.String() == "" {
			t.Fatal("no reason")
		}
		if v.Kind == Passes && (MAC(b[6:]) != card && MAC(b[6:]) != second || be.Uint16(b[12:]) == typeARP && slices.Equal(b[28:32], ip(nas))) {
			t.Fatal("it passes")
		}
	})
}
