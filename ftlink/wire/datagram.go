package wire

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/netip"
)

// A datagram, version 1: UDP, on both paths; little endian, at most MaxDatagram bytes:
//
//	magic        4 bytes "duet"
//	version      u8, 1
//	kind         u8: 1 heartbeat, 2 beacon, 3 echo, 4 its answer
//	path         u8: 1 direct, 2 management
//	slot         u8, the VM's, 0 to 63; 255 for the hosts' own link
//	incarnation  u64 of the sending process
//	counter      u64, rises with each datagram on the path
//	payload      0 to MaxHeartbeat bytes
//	tag          16 bytes, HMAC-SHA-256 of all before, cut
//
// The tag's key comes from X25519 between the hosts' keys in their Montgomery
// form, then HKDF-SHA-256 without salt over the info: DatagramPurpose, the
// sender's and the receiver's public key, the VM's UUID.
//
// The payload by kind:
//
//	heartbeat  a Message
//	beacon     address      16 bytes, the sender's link-local address on that NIC
//	           fingerprint  8 bytes, the first ones of SHA-256 over its public key
//	           name         the sender's host, 1 to MaxName bytes
//	echo       number       u64
//	answer     number       u64, the echo's
const (
	// MaxDatagram is the largest datagram, in bytes.
	MaxDatagram = 1200
	// MaxHeartbeat is the largest payload, in bytes.
	MaxHeartbeat = 1024
	// MinDatagram is the size of a datagram without payload, in bytes.
	MinDatagram = datagramHeader + TagSize
	// TagSize is the size of the tag that ends a datagram, in bytes.
	TagSize = 16
	// FingerprintSize is the size of a key's fingerprint in a beacon, in bytes.
	FingerprintSize = 8
	// EchoSize is the size of an echo's payload, and of its answer's, in bytes.
	EchoSize = 8
	// MaxSlot is the largest slot of a VM, and HostSlot that of the hosts' own link.
	MaxSlot  = 63
	HostSlot = 255
	// MirrorSlot is that of a mirrored volume's link. A VM's slot that is off by one stays invalid.
	MirrorSlot = 65
	// DatagramPurpose begins the info from which the tag's key is made.
	DatagramPurpose = "duet datagram 1"

	datagramMagic   = "duet"
	datagramVersion = 1
	datagramHeader  = 24
	beaconHeader    = 16 + FingerprintSize
)

// DatagramKind is what a datagram is for.
type DatagramKind uint8

// The kinds of datagram.
const (
	KindHeartbeat DatagramKind = 1 + iota
	KindBeacon                 // says where the sender is
	KindEcho                   // asks for an answer
	KindAnswer
)

// ErrDatagram says that bytes are no datagram, or no payload of its kind.
var ErrDatagram = errors.New("malformed datagram")

// Datagram is one datagram without its tag.
type Datagram struct {
	Kind        DatagramKind
	Path        Path
	Slot        uint8
	Incarnation uint64
	Counter     uint64
	Payload     []byte
}

// Append encodes d behind dst, with a tag by key.
func (d Datagram) Append(dst, key []byte) []byte {
	start := len(dst)
	dst = append(dst, datagramMagic...)
	dst = append(dst, datagramVersion, byte(d.Kind), byte(d.Path), d.Slot)
	dst = binary.LittleEndian.AppendUint64(dst, d.Incarnation)
	dst = binary.LittleEndian.AppendUint64(dst, d.Counter)
	dst = append(dst, d.Payload...)
	return appendTag(dst, key, dst[start:])
}

// ParseDatagram reads a datagram without looking at its tag. The payload is a
// part of b. The error is ErrDatagram.
func ParseDatagram(b []byte) (Datagram, error) {
	if len(b) < MinDatagram || len(b) > MaxDatagram || string(b[:4]) != datagramMagic || b[4] != datagramVersion {
		return Datagram{}, ErrDatagram
	}
	d := Datagram{
		Kind: DatagramKind(b[5]), Path: Path(b[6]), Slot: b[7],
		Incarnation: binary.LittleEndian.Uint64(b[8:]),
		Counter:     binary.LittleEndian.Uint64(b[16:]),
		Payload:     b[datagramHeader : len(b)-TagSize],
	}
	switch {
	case d.Kind < KindHeartbeat || d.Kind > KindAnswer,
		d.Kind >= KindEcho && len(d.Payload) != EchoSize,
		d.Path != Direct && d.Path != Management,
		d.Slot > MaxSlot && d.Slot != HostSlot && d.Slot != MirrorSlot,
		len(d.Payload) > MaxHeartbeat:
		return Datagram{}, ErrDatagram
	}
	return d, nil
}

// Authentic tells whether the tag of a datagram that ParseDatagram accepted is
// by key.
func Authentic(b, key []byte) bool {
	body, tag := b[:len(b)-TagSize], b[len(b)-TagSize:]
	return hmac.Equal(tag, appendTag(nil, key, body))
}

// appendTag appends the tag of b to dst.
func appendTag(dst, key, b []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(b)
	return append(dst, h.Sum(nil)[:TagSize]...)
}

// Beacon is the payload of a beacon.
type Beacon struct {
	Address     netip.Addr // link-local, without zone
	Fingerprint [FingerprintSize]byte
	Name        string
}

// Append encodes b behind dst.
func (b Beacon) Append(dst []byte) []byte {
	a := b.Address.As16()
	dst = append(dst, a[:]...)
	dst = append(dst, b.Fingerprint[:]...)
	return append(dst, b.Name...)
}

// ParseBeacon reads the payload of a beacon. The error is ErrDatagram.
func ParseBeacon(p []byte) (Beacon, error) {
	if len(p) <= beaconHeader || len(p) > beaconHeader+MaxName {
		return Beacon{}, ErrDatagram
	}
	b := Beacon{Address: netip.AddrFrom16([16]byte(p)), Name: string(p[beaconHeader:])}
	copy(b.Fingerprint[:], p[16:])
	if !b.Address.IsLinkLocalUnicast() {
		return Beacon{}, ErrDatagram
	}
	return b, nil
}

// AppendEcho encodes the payload of an echo, or of an answer, behind dst.
func AppendEcho(dst []byte, number uint64) []byte {
	return binary.LittleEndian.AppendUint64(dst, number)
}

// ParseEcho reads such a payload. The error is ErrDatagram.
func ParseEcho(p []byte) (number uint64, err error) {
	if len(p) != EchoSize {
		return 0, ErrDatagram
	}
	return binary.LittleEndian.Uint64(p), nil
}
