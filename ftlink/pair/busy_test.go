package pair

import (
	"strings"
	"testing"
	"time"
)

// besidePeer lets time pass beside a healthy peer, until this copy changes its role or most is over.
func (s *subject) besidePeer(most time.Duration) time.Duration {
	begun := s.now
	for role := s.m.role; s.m.role == role && s.now-begun < most; {
		s.tick(time.Millisecond)
		s.renews(s.last)
		s.answer(Current, s.m.block)
		s.hear(Standby, Seed{}, s.m.block.Epoch)
		beat := s.m.peer.msg
		s.seq++
		beat.Seq = s.seq
		s.step(Received{Direct, beat})
		if !s.m.link {
			s.step(LinkUp{peerInc})
		}
	}
	return (s.now - begun).Round(time.Minute)
}

func TestBusyGuestBacksOff(t *testing.T) {
	s := reach(t, Seeding, LevelVerified)
	for _, c := range []struct{ took, wait time.Duration }{{0, 5}, {1, 10}, {8, 32}, {0, 40}, {0, 60}} {
		want := c.wait * time.Minute
		s.besidePeer(c.took * time.Minute)
		s.step(Faulted{TooBusy})
		if e := s.told[len(s.told)-1]; e.CauseReason != ReasonGuestTooBusy || !strings.HasSuffix(e.What, want.String()) {
			t.Errorf("the event is %+v, want its cause and %v", e, want)
		}
		if got := s.besidePeer(2 * want); got != want || s.m.role != Seeding {
			t.Fatalf("%v after %v, want the next transfer after %v", s.m.role, got, want)
		}
	}
}

func TestBackoffEndsEarly(t *testing.T) {
	for name, inputs := range map[string][]Input{
		"a user asks":             {Faulted{TooBusy}, Command{Unprotect}, Command{Protect}},
		"the direct link is back": {LinkVia{Management}, Faulted{TooBusy}, LinkUp{peerInc}, LinkVia{Direct}},
	} {
		s := reach(t, Seeding, LevelVerified)
		for _, in := range inputs {
			s.step(in)
		}
		if s.besidePeer(time.Second); s.m.seeds != 2 {
			t.Errorf("%s: %d transfers have begun, want 2", name, s.m.seeds)
		}
	}
}
