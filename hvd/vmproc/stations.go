package vmproc

import (
	"container/list"
	"slices"
	"sync"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/detour"
	"github.com/duet-ft/duet/hvd/tap"
)

// maxStations bounds what is announced for a VM, beside its cards.
const maxStations = 4096

// stations are the source addresses that switches have learned from a guest, each with its VLAN.
// Both copies learn them from the guest's frames, and a state transfer carries them.
//
// Whether the guest may bridge isn't asked here: the warden filters an announcement as it filters
// the guest's own frames.
type stations struct {
	mu     sync.Mutex
	byAge  list.List // of wire.Station; the one that has been silent longest is first
	places map[wire.Station]*list.Element
}

// sourceOf is the sender of an Ethernet frame, if it has one that a switch would learn.
func sourceOf(frame []byte) (s wire.Station, ok bool) {
	const header = 14
	if len(frame) < header {
		return s, false
	}
	s = wire.Station{MAC: [6]byte(frame[6:]), VLAN: board.VLANOf(frame)}
	return s, s.MAC[0]&1 == 0 && s.MAC != [6]byte{}
}

// learn looks at a frame that the guest with those cards has sent.
func (s *stations) learn(cards []board.NIC, frame []byte) {
	from, ok := sourceOf(frame)
	if ok && !slices.ContainsFunc(cards, func(c board.NIC) bool { return c.MAC == from.MAC && c.VLAN == from.VLAN }) {
		s.add(from)
	}
}

func (s *stations) add(heard ...wire.Station) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.places == nil {
		s.places = map[wire.Station]*list.Element{}
	}
	for _, from := range heard {
		if e := s.places[from]; e != nil {
			s.byAge.MoveToBack(e)
			continue
		}
		if len(s.places) == maxStations {
			delete(s.places, s.byAge.Remove(s.byAge.Front()).(wire.Station))
		}
		s.places[from] = s.byAge.PushBack(from)
	}
}

// forget looks at a frame from the network. Its sender isn't behind the guest any more, as after
// a VRRP election, and to announce it would steal its traffic.
func (s *stations) forget(cards []board.NIC, frame []byte) {
	from, _ := sourceOf(frame)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.places[from]; e != nil && !slices.ContainsFunc(cards, func(c board.NIC) bool { return c.MAC == from.MAC }) {
		s.byAge.Remove(e)
		delete(s.places, from)
	}
}

// classify returns what a frame from the network has to do with the guest that has those cards.
func (s *stations) classify(cards []board.NIC, frame []byte) detour.Class {
	from, ok := sourceOf(frame)
	switch {
	case !ok:
		return detour.ToOther
	case s.has(cards, from):
		return detour.FromGuest
	case frame[0]&1 != 0:
		return detour.ToAll
	case s.has(cards, wire.Station{MAC: [6]byte(frame), VLAN: from.VLAN}):
		return detour.ToGuest
	}
	return detour.ToOther
}

// has reports whether an address is a card's, or behind the guest.
func (s *stations) has(cards []board.NIC, address wire.Station) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.places[address] != nil || slices.ContainsFunc(cards, func(c board.NIC) bool { return c.MAC == address.MAC })
}

// reset forgets those of an earlier guest.
func (s *stations) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byAge.Init()
	s.places = nil
}

func (s *stations) all() (all []wire.Station) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.byAge.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(wire.Station))
	}
	return all
}

// announcements are the frames that tell switches where the cards and all stations are now.
func (s *stations) announcements(cards []board.NIC) (frames [][]byte) {
	for _, c := range cards {
		frames = append(frames, board.Tagged(tap.Announcement(c.MAC[:]), c.VLAN))
	}
	for _, c := range s.all() {
		frames = append(frames, board.Tagged(tap.Announcement(c.MAC[:]), c.VLAN))
	}
	return frames
}
