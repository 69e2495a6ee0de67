package tap

import (
	"encoding/binary"
	"net/netip"
)

// Places in an Ethernet frame with ARP for IPv4 (RFC 826), in bytes.
const (
	etherType   = 12
	arpProtocol = 16
	arpSender   = 28
	arpEnd      = 42
)

// Sender returns the IPv4 address that whoever sent the frame says it has, by ARP, or takes, by DHCP. The zero Addr: it says none.
func Sender(frame []byte) netip.Addr {
	if len(frame) >= arpEnd && binary.BigEndian.Uint16(frame[etherType:]) == 0x8100 { // a VLAN's tag moves the rest
		frame = frame[4:]
	}
	if len(frame) > ipBegin && binary.BigEndian.Uint16(frame[etherType:]) == 0x0800 {
		return requested(frame[ipBegin:])
	}
	if len(frame) < arpEnd || binary.BigEndian.Uint16(frame[etherType:]) != 0x0806 || binary.BigEndian.Uint16(frame[arpProtocol:]) != 0x0800 {
		return netip.Addr{}
	}
	a := netip.AddrFrom4([4]byte(frame[arpSender:]))
	if !a.IsGlobalUnicast() { // 0.0.0.0 is a probe: the sender would like to have an address
		return netip.Addr{}
	}
	return a
}

// Places in an IPv4 packet (RFC 791) and in a DHCP message behind its UDP header (RFC 2131), and DHCP's options (RFC 2132).
const (
	ipBegin     = 14 // in the frame
	ipProtocol  = 9
	ipHeader    = 20
	udpHeader   = 8
	dhcpOptions = 240

	optionPad, optionAddress, optionType, optionEnd = 0, 50, 53, 255
	dhcpRequest                                     = 3
)

// requested is the address that an IPv4 packet takes from a DHCP server. A guest that has got one so may send no ARP until somebody speaks to it.
func requested(ip []byte) (none netip.Addr) {
	udp := int(ip[0]&0xf) * 4
	if udp < ipHeader || len(ip) < udp+udpHeader+dhcpOptions || ip[ipProtocol] != 17 || binary.BigEndian.Uint32(ip[udp:]) != 68<<16|67 {
		return none
	}
	var address netip.Addr
	takes := false
	for o := ip[udp+udpHeader+dhcpOptions:]; len(o) >= 2 && o[0] != optionEnd; {
		if o[0] == optionPad {
			o = o[1:]
			continue
		}
		end := 2 + int(o[1])
		switch {
		case end > len(o):
			return none
		case o[0] == optionAddress && o[1] == 4:
			address = netip.AddrFrom4([4]byte(o[2:]))
		case o[0] == optionType && o[1] == 1:
			takes = o[2] == dhcpRequest
		}
		o = o[end:]
	}
	if !takes || !address.IsGlobalUnicast() {
		return none
	}
	return address
}
