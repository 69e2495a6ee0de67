package vmproc

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/detour"
)

func TestFramesAtASecondaryAreClassified(t *testing.T) {
	r := bridging(&Process{life: t.Context()}, taggedContainer)
	client := [6]byte{2, 0, 0, 0, 0, 0x77}
	to := func(s wire.Station) []byte {
		return board.Tagged(slices.Concat(s.MAC[:], client[:], make([]byte, 48)), s.VLAN)
	}
	for name, c := range map[string]struct {
		frame []byte
		want  detour.Class
	}{
		"to its card":               {to(ownCard), detour.ToGuest},
		"to a bridged address":      {to(taggedContainer), detour.ToGuest},
		"to that in another VLAN":   {to(container), detour.ToOther},
		"a client's broadcast":      {frameFrom(wire.Station{MAC: client}), detour.ToAll},
		"its own broadcast":         {frameFrom(ownCard), detour.FromGuest},
		"a bridged one's broadcast": {frameFrom(taggedContainer), detour.FromGuest},
		"too short for an address":  {frameFrom(ownCard)[:11], detour.ToOther},
		"empty":                     {nil, detour.ToOther},
	} {
		if got := r.p.stations.classify(r.cards, c.frame); got != c.want {
			t.Errorf("%s: class %d, want %d", name, got, c.want)
		}
	}
}

// slowStream has a backlog, and counts what is sent all the same.
type slowStream struct{ backlog, sent int }

func (s *slowStream) Send(wire.Frame) error { s.sent++; return nil }
func (s *slowStream) Pending() int          { return s.backlog }

func TestFramesNeverWaitForTheStream(t *testing.T) {
	s := &slowStream{backlog: maxBacklog}
	if offer(s, wire.Frame{Type: wire.TypeDetour}) || s.sent > 0 {
		t.Error("a frame is queued behind a full backlog")
	}
	r := &router{}
	r.linkUp(s)
	s.backlog = 0
	r.tick()
	r.tick()
	if s.sent != 1 {
		t.Errorf("the port's state was sent %d times once there was room", s.sent)
	}
}
