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

// Sender returns the IPv4 address that whoever sent the frame says it has, if the frame is ARP. The zero Addr: it says none.
func Sender(frame []byte) netip.Addr {
	if len(frame) >= arpEnd && binary.BigEndian.Uint16(frame[etherType:]) == 0x8100 { // a VLAN's tag moves the rest
		frame = frame[4:]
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
