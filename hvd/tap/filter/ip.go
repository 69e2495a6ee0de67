package filter

import (
	"net/netip"
	"slices"
)

// judge looks into one frame.
type judge struct {
	*Rules
	// apart says that the frame is in a VLAN that the VM was given. The hosts' addresses may be used again there; the storage may be in it.
	apart bool
}

func (j judge) host(a netip.Addr) bool { return !j.apart && slices.Contains(j.Hosts, a) }

func (j judge) guarded(a netip.Addr) bool { return j.host(a) || slices.Contains(j.Storage, a) }

// claim judges an address that the guest says it has.
func (j judge) claim(a netip.Addr) Verdict {
	if j.guarded(a) || !j.apart && slices.Contains(j.Gateways, a) {
		return Verdict{Kind: TakenAddress, Address: a}
	}
	return j.own(a)
}

// own judges an address by the VM's list. A guest that has no address yet sends from the unspecified one, or a link-local one.
func (j judge) own(a netip.Addr) Verdict {
	if len(j.Own) == 0 || a.IsUnspecified() || a.Is6() && a.IsLinkLocalUnicast() ||
		slices.ContainsFunc(j.Own, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return Verdict{}
	}
	return Verdict{Kind: ForeignAddress, Address: a}
}

// between judges the addresses of a packet. A guest that is a router forwards what hosts send to others.
func (j judge) between(from, to netip.Addr) Verdict {
	if j.guarded(from) && j.guarded(to) {
		return Verdict{Kind: TakenAddress, Address: from}
	}
	return j.own(from)
}

// arp judges by the sender's two addresses (RFC 826).
func (j judge) arp(p []byte) Verdict {
	if len(p) < 28 || p[4] != 6 || p[5] != 4 {
		return Verdict{Kind: Malformed}
	}
	if v := j.sender(MAC(p[8:])); v.Kind != Passes {
		return v
	}
	return j.claim(netip.AddrFrom4([4]byte(p[14:])))
}

// Numbers of IP's protocols, and of ICMP's messages.
const (
	protocolICMP, protocolUDP, protocolICMPv6 = 1, 17, 58

	redirect4                               = 5
	routerSolicitation, routerAdvertisement = 133, 134
	advertisement, redirect6                = 136, 137
)

// ipv4 judges a packet (RFC 791).
func (j judge) ipv4(p []byte) Verdict {
	if len(p) < 20 || len(p) < int(p[0]&0xf)*4 {
		return Verdict{Kind: Malformed}
	}
	from, to := netip.AddrFrom4([4]byte(p[12:])), netip.AddrFrom4([4]byte(p[16:]))
	payload, first := p[int(p[0]&0xf)*4:], be.Uint16(p[6:])&0x1fff == 0
	switch {
	case p[9] == protocolUDP && !j.apart && !j.Router && j.answersHost(payload):
		return Verdict{Kind: ServesHost}
	case p[9] == protocolICMP && first && len(payload) > 0 && payload[0] == redirect4 && j.guarded(to):
		return Verdict{Kind: Redirects}
	}
	return j.between(from, to)
}

// answersHost says that a UDP datagram is a DHCP server's answer for a host, or for a relay to pass on (RFC 2131, section 2). The hosts' client
// reads packets raw, so a fragment counts as a datagram.
func (j judge) answersHost(udp []byte) bool {
	const server, client, reply, hardwareAt = 67, 68, 2, 8 + 28
	if len(udp) < hardwareAt+len(MAC{}) {
		return false
	}
	port := be.Uint16(udp[2:])
	return (port == client || port == server) && udp[8] == reply && slices.Contains(j.HostMACs, MAC(udp[hardwareAt:]))
}

// ipv6 judges a packet (RFC 8200).
func (j judge) ipv6(p []byte) Verdict {
	if len(p) < 40 {
		return Verdict{Kind: Malformed}
	}
	from, to := netip.AddrFrom16([16]byte(p[8:])), netip.AddrFrom16([16]byte(p[24:]))
	protocol, m := upperLayer(p[6], p[40:])
	if protocol != protocolICMPv6 || len(m) == 0 || m[0] < routerSolicitation || m[0] > redirect6 {
		return j.between(from, to)
	}
	switch {
	case m[0] == routerAdvertisement && !j.Router && !j.apart:
		return Verdict{Kind: Advertises}
	case m[0] == redirect6 && j.guarded(to):
		return Verdict{Kind: Redirects}
	case m[0] == advertisement && len(m) < 24:
		return Verdict{Kind: Malformed}
	case m[0] == advertisement:
		if v := j.claim(netip.AddrFrom16([16]byte(m[8:]))); v.Kind != Passes {
			return v
		}
	}
	return j.claim(from) // each of these messages may tell its sender's MAC address
}

// upperLayer skips extension headers. It returns no bytes for a later fragment: neighbour discovery in fragments is ignored (RFC 6980).
func upperLayer(next byte, p []byte) (protocol byte, rest []byte) {
	const hopByHop, routing, fragment, authentication, options = 0, 43, 44, 51, 60
	for len(p) >= 8 {
		size := 8
		switch next {
		case hopByHop, routing, options:
			size += int(p[1]) * 8
		case authentication:
			size += int(p[1]) * 4
		case fragment:
			if be.Uint16(p[2:])>>3 != 0 {
				return next, nil
			}
		default:
			return next, p
		}
		next, p = p[0], p[min(size, len(p)):]
	}
	return next, p
}
