package iscsi

import (
	"context"
	"errors"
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

func TestSettleWaitsForAbandonedWrite(t *testing.T) {
	untimed(t, func(t *testing.T, f *fakeTarget) {
		s, u := abandonWrite(t, f)
		settled := make(chan error, 1)
		go func() { settled <- s.Settle(t.Context()) }()
		if synctest.Wait(); len(settled) > 0 {
			t.Error("settled before the write was over")
		}
		u.late()
		mustDo(t, "settle", <-settled)
	})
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
func (*ousting) SplitsSwaps() bool                  { return true }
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
