package pair

import (
	"testing"
	"time"
)

// queued is a machine that has waited for its turn for an hour.
func queued(t *testing.T) *subject {
	s := reach(t, Alone, LevelVerified)
	s.m.cfg.Queued = true
	if s.step(Admit{}); !s.m.WantsSecondary() || s.m.AwaitsTurn() {
		t.Fatal("without a peer, it should want a secondary and miss more than its turn")
	}
	if s.besidePeer(time.Hour); s.m.role != Alone || !s.m.AwaitsTurn() {
		t.Fatalf("it is %v, and doesn't wait for its turn", s.m.role)
	}
	return s
}

func TestAdmitBeginsOneSeeding(t *testing.T) {
	s := queued(t)
	if s.step(Admit{}); s.m.role != Seeding || !has[StartSeed](s.last) || s.m.WantsSecondary() {
		t.Fatalf("%v after Admit, by %v", s.m.role, s.last)
	}
	s.step(Admit{})
	s.step(Faulted{SeedFailed})
	if s.besidePeer(time.Minute); s.m.seeds != 1 || !s.m.AwaitsTurn() {
		t.Errorf("%d seedings; the second should wait for a turn of its own", s.m.seeds)
	}
}

func TestSwitchoverWhileQueued(t *testing.T) {
	if why := queued(t).m.WhyUnmovable(); why != ReasonNotProtectedYet {
		t.Errorf("it is refused by %q", why)
	}
}

func TestAdmitOverridesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		inputs []Input
		wants  bool
	}{
		"unprotected":     {[]Input{Command{Unprotect}}, false},
		"stopping":        {[]Input{Command{Stop}}, false},
		"too busy":        {[]Input{Admit{}, Faulted{TooBusy}, LinkUp{peerInc}}, false},
		"has just failed": {[]Input{Admit{}, Faulted{SeedFailed}, LinkUp{peerInc}}, true},
		"no stream":       {[]Input{LinkDown{}}, true},
		"block in doubt":  {[]Input{Faulted{Refused}}, true},
	} {
		s := queued(t)
		for _, in := range c.inputs {
			s.step(in)
		}
		if s.m.AwaitsTurn() || s.m.WantsSecondary() != c.wants {
			t.Errorf("%s: awaits %t, wants %t", name, s.m.AwaitsTurn(), s.m.WantsSecondary())
		}
		if s.step(Admit{}); has[StartSeed](s.last) {
			t.Errorf("%s: a seeding begins", name)
		}
	}
}
