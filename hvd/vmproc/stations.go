package vmproc

import (
	"slices"
	"sync"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/tap"
)

// maxStations bounds what is announced for a VM, beside its cards.
const maxStations = 256

// stations are where switches know a VM: its cards' addresses, each in the VLAN of its card and in those that the guest tags itself. Both copies
// learn the latter from what the guest sends. A VLAN in which it was silent since the secondary came is one that switches forget by themselves.
type stations struct {
	mu     sync.Mutex
	tagged []board.NIC // the newest is last
}

// learn looks at a frame that the guest with those cards has sent.
func (s *stations) learn(cards []board.NIC, frame []byte) {
	vlan := board.VLANOf(frame)
	if vlan == 0 {
		return
	}
	from := [6]byte(frame[6:])
	if !slices.ContainsFunc(cards, func(c board.NIC) bool { return c.MAC == from && c.VLAN == 0 }) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if station := (board.NIC{MAC: from, VLAN: vlan}); !slices.Contains(s.tagged, station) {
		s.tagged = append(s.tagged[max(0, len(s.tagged)+1-maxStations):], station)
	}
}

// announcements are the frames that tell switches where all of them are now.
func (s *stations) announcements(cards []board.NIC) (frames [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range slices.Concat(cards, s.tagged) {
		frames = append(frames, board.Tagged(tap.Announcement(c.MAC[:]), c.VLAN))
	}
	return frames
}
