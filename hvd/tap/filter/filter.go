// Package filter decides which of a guest's Ethernet frames may go to the network.
//
// # Place
//
// hvd/warden asks it about each frame, outside of the VM's jail. It is pure, and imports nothing of ours.
//
// # What is dropped
//
//   - A frame from another MAC address than the VM's, or in another VLAN.
//   - ARP (RFC 826) and neighbour discovery (RFC 4861) that claim an address of a host, of the storage or of the hosts' gateway.
//   - A packet to a host or the storage that pretends to come from one of them, a DHCP answer to a host, and a redirect to a host.
//   - A router advertisement, which hosts would follow, and a message of the spanning tree, at which many switches shut the host's port.
//   - Where the VM's definition lists its IP addresses, whatever comes from another one.
//
// Any guest may be the DHCP server or the IPv4 router of other computers. Rules.Router also permits other MAC addresses, advertisements, the
// spanning tree, and DHCP for hosts.
package filter

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// MAC is a hardware address.
type MAC [6]byte

// Card is a network card of the VM.
type Card struct {
	MAC  MAC
	VLAN uint16 // 0: the guest's own tags pass
}

// Rules say whose the addresses on the network are.
type Rules struct {
	Cards  []Card
	Router bool           // the guest bridges or routes for others
	Own    []netip.Prefix // the guest's IP addresses; empty: all that aren't taken

	HostMACs []MAC
	Hosts    []netip.Addr // of both hosts
	Storage  []netip.Addr // of the target's portals
	// Gateways are the hosts' routers, and Others the MAC addresses of these and of the storage. A router that is this guest isn't among them.
	Gateways []netip.Addr
	Others   []MAC
}

// Kind is why a frame is dropped.
type Kind int

// The kinds.
const (
	Passes Kind = iota
	Malformed
	ForeignMAC
	ForeignVLAN
	ForeignAddress
	TakenAddress
	ServesHost
	Redirects
	SpanningTree
	Advertises
)

// Verdict is what becomes of a frame, and the address that it is about.
type Verdict struct {
	Kind    Kind
	MAC     MAC
	Address netip.Addr
}

// String says for people what is wrong with the frame.
func (v Verdict) String() string {
	about := strings.ReplaceAll(fmt.Sprintf("% x", v.MAC[:]), " ", ":")
	if v.Address.IsValid() {
		about = v.Address.String()
	}
	switch v.Kind {
	case Passes:
		return "nothing is wrong with it"
	case ForeignMAC:
		return fmt.Sprintf("it comes from %s, which none of the VM's cards has; a bridge needs router in its definition", about)
	case ForeignVLAN:
		return "it is in a VLAN that none of the VM's cards has"
	case ForeignAddress:
		return fmt.Sprintf("it comes from %s, which isn't among the VM's addresses", about)
	case TakenAddress:
		return fmt.Sprintf("it speaks for %s, which belongs to a host, the storage or their router", about)
	case ServesHost:
		return "it is a DHCP answer for a host; the hosts' DHCP server needs router in its definition"
	case Redirects:
		return "it is a redirect for a host or the storage"
	case Advertises:
		return "it is a router advertisement; a router needs router in its definition"
	case SpanningTree:
		return "it belongs to the spanning tree of switches; a bridge needs router in its definition"
	}
	return "its headers are cut short"
}

// Types of Ethernet frames (IEEE 802.3, 802.1Q).
const (
	maxLength = 1500 // up to here the type is a length, and LLC follows
	typeIPv4  = 0x0800
	typeARP   = 0x0806
	typeVLAN  = 0x8100
	typeIPv6  = 0x86dd
	typeQinQ  = 0x88a8

	headerSize = 14
)

// Where bridges send their messages: IEEE 802.1D, and Cisco's PVST+.
var bridgeGroups = []MAC{{0x01, 0x80, 0xc2}, {0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcd}}

var be = binary.BigEndian

// Judge says whether a frame may leave. Its time grows with the frame's length at most.
func (r *Rules) Judge(frame []byte) Verdict {
	if len(frame) < headerSize {
		return Verdict{Kind: Malformed}
	}
	if v := r.sender(MAC(frame[6:])); v.Kind != Passes {
		return v
	}
	if !r.Router && slices.Contains(bridgeGroups, MAC(frame)) {
		return Verdict{Kind: SpanningTree}
	}
	var vlan uint16
	if be.Uint16(frame[12:]) == typeVLAN && len(frame) >= headerSize+4 {
		vlan = be.Uint16(frame[14:]) & 0xfff
	}
	given := slices.ContainsFunc(r.Cards, func(c Card) bool { return c.VLAN == vlan })
	if !given && !slices.ContainsFunc(r.Cards, func(c Card) bool { return c.VLAN == 0 }) {
		return Verdict{Kind: ForeignVLAN}
	}
	j := judge{Rules: r, apart: given && vlan != 0}
	switch kind, payload := untagged(frame[12:]); kind {
	case typeARP:
		return j.arp(payload)
	case typeIPv4:
		return j.ipv4(payload)
	case typeIPv6:
		return j.ipv6(payload)
	}
	return Verdict{}
}

// untagged returns the type of what follows all tags and a SNAP header (RFC 1042), and these bytes. b begins with a frame's first type.
func untagged(b []byte) (kind uint16, payload []byte) {
	for len(b) >= 2 {
		switch kind = be.Uint16(b); {
		case (kind == typeVLAN || kind == typeQinQ) && len(b) >= 4:
			b = b[4:]
		case kind <= maxLength && len(b) >= 8 && string(b[2:5]) == "\xaa\xaa\x03":
			b = b[8:]
		default:
			return kind, b[2:]
		}
	}
	return 0, nil
}

// sender judges a MAC address that the guest gives as its own.
func (r *Rules) sender(mac MAC) Verdict {
	switch {
	case slices.ContainsFunc(r.Cards, func(c Card) bool { return c.MAC == mac }):
		return Verdict{}
	case slices.Contains(r.HostMACs, mac) || slices.Contains(r.Others, mac):
		return Verdict{Kind: TakenAddress, MAC: mac}
	case !r.Router:
		return Verdict{Kind: ForeignMAC, MAC: mac}
	}
	return Verdict{}
}
