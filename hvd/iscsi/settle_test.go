package iscsi

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

// abandonWrite returns a session on LIO with a write that the target neither ends nor aborts.
func abandonWrite(t *testing.T, f *fakeTarget) (*Session, *fakeUnit) {
	u := f.behave(products[0])
	u.delay = func(fakeNexus) fakeDelay { return taken }
	f.intercept = func(_ *fakeConn, h *header, _ []byte) bool {
		if h.op() == opLogoutRequest && u.waiting() > 0 {
			t.Error("a logout hides the write from the next login")
		}
		return h.op() == opTaskRequest
	}
	s := dialTest(t, f.config())
	ctx, cancel := context.WithCancel(t.Context())
	go s.Write(ctx, 0, make([]byte, 512))
	synctest.Wait()
	cancel()
	synctest.Wait()
	return s, u
}

func TestAbandonedWriteIsAwaited(t *testing.T) {
	for name, call := range map[string]func(*Session, context.Context) error{
		"Settle": (*Session).Settle, "Leave": (*Session).Leave,
	} {
		untimed(t, func(t *testing.T, f *fakeTarget) {
			s, u := abandonWrite(t, f)
			done := make(chan error, 1)
			go func() { done <- call(s, t.Context()) }()
			if synctest.Wait(); len(done) > 0 {
				t.Errorf("%s returns before the write is over", name)
			}
			u.late()
			mustDo(t, name, <-done)
		})
	}
}

// stalledVictim logs in at a portal and sends a write that the target doesn't finish by itself.
func stalledVictim(t *testing.T, u *fakeUnit, portal string) Port {
	cfg := u.f.config()
	cfg.Initiator, cfg.Portal = "iqn.test:victim", portal
	cfg.OnReconnect = func(context.Context, *Session) error { return ErrFenced }
	s := dialTest(t, cfg)
	mustDo(t, "join", s.Join(t.Context()))
	u.f.mu.Lock()
	u.delay = func(fakeNexus) fakeDelay { return taken }
	u.f.mu.Unlock()
	go s.Write(context.Background(), 0, make([]byte, 512))
	waitFor(t, func() bool { return u.waiting() == 1 })
	return s.Port()
}

func TestFenceAcrossPortalGroups(t *testing.T) {
	for _, bothInSecond := range []bool{false, true} {
		f := newFake(t)
		u, cfg, second := f.behave(products[0]), f.config(), f.portalOf(2).Addr().String()
		if bothInSecond {
			cfg.Second = second
		}
		s := dialTest(t, cfg)
		if bothInSecond {
			s.Relogin(errors.New("the first path has failed"))
		}
		mustDo(t, "join", s.Join(t.Context()))
		mustDo(t, "fence", s.Fence(t.Context(), stalledVictim(t, u, second)))
		if u.waiting() != 0 {
			t.Errorf("both in the second group: %v; the victim's write can still land", bothInSecond)
		}
	}
}

func TestSettleFinishesFailedFence(t *testing.T) {
	f := newFake(t)
	u, cfg, dials := f.behave(products[0]), f.config(), 0
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if dials++; dials == 2 {
			return nil, errors.New("no route")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	s := dialTest(t, cfg)
	mustDo(t, "join", s.Join(t.Context()))
	if err := s.Fence(t.Context(), stalledVictim(t, u, cfg.Portal)); !errors.Is(err, errUnsettled) {
		t.Fatalf("a fence whose login fails: %v", err)
	}
	mustDo(t, "settle", s.Settle(t.Context()))
	if u.waiting() != 0 {
		t.Error("the victim's write can still land")
	}
}

func TestNoLogoutDuringWrite(t *testing.T) {
	untimed(t, func(t *testing.T, f *fakeTarget) {
		s, u := abandonWrite(t, f)
		if u.waiting() != 1 {
			t.Error("the target has no write")
		}
		s.Close()
	})
}

// ousting is LIO with a given answer to the login as the victim.
type ousting struct {
	Reservations
	answer error
	calls  string
}

func (*ousting) Port() Port                         { return Port{Initiator: "self"} }
func (*ousting) FencesByLogin() bool                { return true }
func (o *ousting) Oust(context.Context, Port) error { o.calls += "login;"; return o.answer }
func (o *ousting) Settle(context.Context) error     { o.calls += "ordered;"; return nil }

func TestAwaitVictim(t *testing.T) {
	victim := Port{Initiator: "victim", ISID: [6]byte{0x80}, AnyISID: true}
	unlisted, busy := &LoginError{Class: 2, Detail: 2}, &LoginError{Class: 3}
	for name, c := range map[string]struct {
		victim       Port
		registered   bool
		answer, want error
		calls        string
	}{
		"usual":               {victim, true, nil, nil, "login;"},
		"preempted before":    {victim, false, nil, nil, "login;"},
		"target busy":         {victim, true, busy, busy, "login;"},
		"slow disk":           {victim, true, errSlowLogin, errSlowLogin, strings.Repeat("login;", maxSlowLogins+1)},
		"not in the ACL":      {victim, false, unlisted, nil, "login;"},
		"forbidden only here": {victim, true, unlisted, nil, "login;ordered;"},
		"other CHAP secret":   {victim, false, &LoginError{Class: 2, Detail: 1}, nil, "login;ordered;"},
		"unknown ISID":        {Port{Initiator: "victim", AnyISID: true}, true, nil, nil, "ordered;"},
		"other portal group":  {Port{Initiator: "self"}, true, nil, nil, "ordered;"},
	} {
		o := &ousting{answer: c.answer}
		err := Registrant{o}.awaitVictim(t.Context(), c.victim, c.registered)
		if !errors.Is(err, c.want) || o.calls != c.calls {
			t.Errorf("%s: %q, %v; want %q, %v", name, o.calls, err, c.calls, c.want)
		}
	}
}
