package target

import (
	"maps"
	"slices"
)

// Persistent reservations (SPC-4, section 5.13), without I/O. They always persist, whatever APTPL
// says, since a change of leader must not look like a power loss. Other ports get no unit attention
// for a change: Duet's initiator goes by conflicts and by the list.

// Service actions of PERSISTENT RESERVE OUT.
const (
	actionRegister = iota
	actionReserve
	actionRelease
	actionClear
	actionPreempt
	actionPreemptAndAbort
	actionRegisterIgnore
)

// maxStatus is the most that READ FULL STATUS can return. It limits the registrations to about 600.
const maxStatus = 64<<10 - 4

// kind is the type of a reservation; 0 is none.
type kind byte

func (k kind) valid() bool          { return k == 1 || k == 3 || k >= 5 && k <= 8 }
func (k kind) excludesReads() bool  { return k == 3 || k == 6 || k == 8 }
func (k kind) forRegistrants() bool { return k >= 5 }
func (k kind) heldByAll() bool      { return k >= 7 }

// state is the registrations and the reservation. A published state is never changed.
type state struct {
	generation uint32
	keys       map[string]uint64 // by initiator port
	kind       kind
	holder     string // empty if there is no reservation, or all registrants hold it
}

func (s *state) holds(port string) bool {
	return s.holder == port || s.kind.heldByAll() && s.keys[port] != 0
}

func (s *state) allows(port string, a access) bool {
	return s.kind == 0 || a == unrestricted || a == reads && !s.kind.excludesReads() ||
		s.holder == port || s.kind.forRegistrants() && s.keys[port] != 0
}

func (s *state) reserve(port string, k kind) {
	if s.kind, s.holder = k, port; k == 0 || k.heldByAll() {
		s.holder = ""
	}
}

// request is a PERSISTENT RESERVE OUT.
type request struct {
	port           string
	action         byte
	kind           kind
	key, actionKey uint64
}

// apply returns the state after a request, which is s itself if nothing changes.
func (s *state) apply(r request) (*state, error) {
	own := s.keys[r.port]
	registers := r.action == actionRegister || r.action == actionRegisterIgnore
	if r.action != actionRegisterIgnore && r.key != own || !registers && own == 0 {
		return s, statusConflict
	}
	next := &state{s.generation + 1, maps.Clone(s.keys), s.kind, s.holder}
	switch {
	case registers && r.actionKey != 0:
		if next.keys[r.port] = r.actionKey; len(next.fullStatus()) > maxStatus {
			return s, senseNoRoom
		}
	case registers && own == 0:
		return s, nil
	case registers:
		if delete(next.keys, r.port); s.holder == r.port || len(next.keys) == 0 {
			next.reserve("", 0)
		}
	case r.action == actionReserve && s.kind == 0:
		next.generation = s.generation
		next.reserve(r.port, r.kind)
	case r.action == actionReserve && (!s.holds(r.port) || s.kind != r.kind):
		return s, statusConflict
	case r.action == actionReserve, r.action == actionRelease && !s.holds(r.port):
		return s, nil
	case r.action == actionRelease && s.kind != r.kind:
		return s, senseBadRelease
	case r.action == actionRelease:
		next.generation = s.generation
		next.reserve("", 0)
	case r.action == actionClear:
		clear(next.keys)
		next.reserve("", 0)
	default:
		if err := next.preempt(r); err != nil {
			return s, err
		}
	}
	return next, nil
}

// preempt is SPC-4, section 5.13.11.4. The port that asks keeps its registration.
func (s *state) preempt(r request) error {
	all := r.actionKey == 0
	if all && !s.kind.heldByAll() {
		return senseBadParameter
	}
	takes, found := all || s.keys[s.holder] == r.actionKey, false
	maps.DeleteFunc(s.keys, func(port string, key uint64) bool {
		hit := all || key == r.actionKey
		found = found || hit
		return hit && port != r.port
	})
	switch {
	case !found:
		return statusConflict
	case takes && !r.kind.valid():
		return senseBadCDB
	case takes:
		s.reserve(r.port, r.kind)
	}
	return nil
}

// report returns the answer to a service action of PERSISTENT RESERVE IN (SPC-4, section 6.15).
func (s *state) report(action byte) []byte {
	const readKeys, readReservation, reportCapabilities = 0, 1, 2
	var b []byte
	switch action {
	case readKeys:
		for _, port := range slices.Sorted(maps.Keys(s.keys)) {
			b = be.AppendUint64(b, s.keys[port])
		}
	case readReservation:
		if s.kind != 0 {
			b = append(be.AppendUint64(b, s.keys[s.holder]), 0, 0, 0, 0, 0, byte(s.kind), 0, 0)
		}
	case reportCapabilities: // ATP_C, PTPL_C; TMV, PTPL_A; all six types
		return []byte{0, 8, 0x05, 0x81, 0xea, 0x01, 0, 0}
	default:
		return s.fullStatus()
	}
	return append(be.AppendUint32(be.AppendUint32(nil, s.generation), uint32(len(b))), b...)
}

func (s *state) fullStatus() []byte {
	b := be.AppendUint32(make([]byte, 0, 8+128*len(s.keys)), s.generation)
	b = append(b, 0, 0, 0, 0)
	for _, port := range slices.Sorted(maps.Keys(s.keys)) {
		name := max(20, (len(port)+4)&^3) // closed by a zero byte, and padded
		d := make([]byte, 28+name)
		be.PutUint64(d, s.keys[port])
		if s.holds(port) {
			d[12], d[13] = 1, byte(s.kind)
		}
		d[19] = 1 // relative target port
		be.PutUint32(d[20:], uint32(4+name))
		d[24] = 0x45 // an iSCSI TransportID with an ISID
		be.PutUint16(d[26:], uint16(name))
		copy(d[28:], port)
		b = append(b, d...)
	}
	be.PutUint32(b[4:], uint32(len(b)-8))
	return b
}
