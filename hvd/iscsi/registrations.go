package iscsi

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Port is an initiator port: what a registration belongs to.
type Port struct {
	Initiator string
	ISID      [6]byte
	// AnyISID matches all sessions of the initiator: of one whose sessions have names of their own, or where the target
	// doesn't tell the ISID.
	AnyISID bool
}

// Matches says whether both are the same port, as far as their ISIDs are known.
func (p Port) Matches(q Port) bool {
	return strings.EqualFold(p.Initiator, q.Initiator) && (p.AnyISID || q.AnyISID || p.HasISID(q.ISID))
}

// HasISID says whether the port has that ISID. SCST prints a port's ISID as a number that begins with its last byte
// (iscsi_get_initiator_port_transport_id), so both orders count.
func (p Port) HasISID(isid [6]byte) bool {
	turned := isid
	slices.Reverse(turned[:])
	return !p.AnyISID && (p.ISID == isid || p.ISID == turned)
}

// Registration is one registered initiator port.
type Registration struct {
	Key    uint64
	Port   Port
	Holder bool // of the reservation
	Bare   bool // the port came without a TransportID's header, as only istgt has it
}

// find looks for a port: by name, or by the key that Join derives from it where
// the target doesn't tell names.
func find(list []Registration, p Port) *Registration {
	for i, r := range list {
		if r.is(p) {
			return &list[i]
		}
	}
	return nil
}

// is says whether the registration is that of a port.
func (r Registration) is(p Port) bool {
	if r.Port.Initiator == "" {
		return r.Key == portKey(p)
	}
	return p.Matches(r.Port)
}

// portKey is the key of a port on targets that list keys only.
func portKey(p Port) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s,i,%x", strings.ToLower(p.Initiator), p.ISID))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// Registrations lists who is registered, with the generation (READ FULL STATUS).
// On targets that can't tell the ports (tgt), these are empty.
func (s *Session) Registrations(ctx context.Context) ([]Registration, uint32, error) {
	list, generation, _, err := s.registrations(ctx)
	return list, generation, err
}

// registrations also tells whether the target knows ports.
func (s *Session) registrations(ctx context.Context) (list []Registration, generation uint32, ports bool, err error) {
	p := make([]byte, maxReserveIn)
	c := cdbReserve(scsiReserveIn, 3, 0, uint32(len(p)))
	t, err := s.exec(ctx, command{op: "READ FULL STATUS", cdb: c, in: p, short: true})
	if errors.Is(err, ErrUnsupported) {
		keys, generation, err := s.Keys(ctx)
		for _, k := range keys {
			list = append(list, Registration{Key: k})
		}
		return list, generation, false, err
	}
	if err != nil {
		return nil, 0, false, err
	}
	list, generation, err = parseFullStatus(p[:t.got])
	if err != nil {
		return nil, 0, false, s.named(err)
	}
	// Ports of other transports than iSCSI count as bare, too, but have no ISID.
	if slices.ContainsFunc(list, func(r Registration) bool { return r.Bare && !r.Port.AnyISID }) {
		s.inOrder.Store(true)
	}
	if spansGroups(p[:t.got]) {
		s.spans.Store(true)
	}
	if holdsOtherType(p[:t.got]) {
		s.otherType.Store(true)
	}
	return list, generation, true, nil
}

// Registered says whether this session's port is registered, by Join.
func (s *Session) Registered(ctx context.Context) (bool, error) {
	list, _, err := s.Registrations(ctx)
	return find(list, s.Port()) != nil, err
}

// parseFullStatus decodes READ FULL STATUS (SPC-4 section 6.15.5).
func parseFullStatus(b []byte) (list []Registration, generation uint32, err error) {
	if len(b) < 8 {
		return nil, 0, errors.New("READ FULL STATUS: answer is too short")
	}
	generation = binary.BigEndian.Uint32(b)
	n := uint64(binary.BigEndian.Uint32(b[4:]))
	b = b[8:]
	if n > uint64(len(b)) {
		return nil, 0, fmt.Errorf("READ FULL STATUS: %d bytes of %d arrived", len(b), n)
	}
	b = b[:n]
	for len(b) > 0 {
		if len(b) < 24 {
			return nil, 0, errors.New("READ FULL STATUS: list is cut off")
		}
		m := uint64(binary.BigEndian.Uint32(b[20:]))
		if m > uint64(len(b)-24) {
			return nil, 0, errors.New("READ FULL STATUS: list is cut off")
		}
		r := Registration{Key: binary.BigEndian.Uint64(b), Holder: b[12]&1 != 0}
		r.Port, r.Bare = parseTransportID(b[24 : 24+m])
		list = append(list, r)
		b = b[24+m:]
	}
	return list, generation, nil
}

// holdsOtherType reports whether a list that parseFullStatus accepts has a holder of another type of
// reservation than ours.
func holdsOtherType(b []byte) bool {
	for b = b[8:][:binary.BigEndian.Uint32(b[4:])]; len(b) > 0; b = b[24+binary.BigEndian.Uint32(b[20:]):] {
		if b[12]&1 != 0 && b[13]&0x0f != WriteExclusiveRegistrantsOnly {
			return true
		}
	}
	return false
}

// spansGroups reports whether a list that parseFullStatus accepts has several target ports.
func spansGroups(b []byte) bool {
	list := b[8:][:binary.BigEndian.Uint32(b[4:])]
	for d := list; len(d) > 0; d = d[24+binary.BigEndian.Uint32(d[20:]):] {
		if binary.BigEndian.Uint16(d[18:]) != binary.BigEndian.Uint16(list[18:]) {
			return true
		}
	}
	return false
}

// parseTransportID decodes an iSCSI TransportID (SPC-4 section 7.6.4.6): four
// bytes of header, then the name, or name,i,0xISID. istgt leaves the header
// away: bare. What isn't understood is a port with an empty name.
func parseTransportID(b []byte) (p Port, bare bool) {
	const iscsiProtocol = 5
	if bare = len(b) < 4 || b[0]&0xf != iscsiProtocol; !bare {
		n := int(binary.BigEndian.Uint16(b[2:]))
		b = b[4:]
		b = b[:min(n, len(b))]
	}
	text, _, _ := strings.Cut(string(b), "\x00")
	name, tail, ok := strings.Cut(text, ",i,0x")
	p = Port{Initiator: name, AnyISID: true}
	if ok && len(tail) <= 12 {
		isid, err := hex.DecodeString(strings.Repeat("0", 12-len(tail)) + tail)
		if err == nil {
			copy(p.ISID[:], isid)
			p.AnyISID = false
		}
	}
	return p, bare
}
