package iscsi

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
)

// TestOustOtherGroup: the session that is ended may be one by the other controller.
func TestOustOtherGroup(t *testing.T) {
	f := newFake(t)
	u := f.behave(products[0])
	second := f.portalOf(2).Addr().String()
	f.found = []string{second + ",2"}
	cfg := f.config()
	ousting := cfg
	ousting.Second = second
	cfg.Portal, cfg.OnReconnect = second, func(context.Context, *Session) error { return ErrFenced }
	s := dialTest(t, cfg)
	f.mu.Lock()
	u.delay = func(fakeNexus) fakeDelay { return unread }
	f.mu.Unlock()
	done := make(chan error, 1)
	go func() { done <- s.Write(t.Context(), 0, []byte(strings.Repeat("1", 512))) }()
	waitFor(t, func() bool { return u.waiting() == 1 })
	mustDo(t, "oust", Oust(t.Context(), ousting))
	u.late()
	if f.disk[0] != 0 {
		t.Error("a write of the ousted session has landed")
	}
	if err := <-done; !errors.Is(err, ErrFenced) {
		t.Errorf("the ousted session's write: %v", err)
	}
}

// TestOustLosesLogins: the ousted initiator's own logins end those of Oust, until its pauses have grown.
func TestOustLosesLogins(t *testing.T) {
	for lost, wins := range map[int]bool{10: true, maxLoginRaces + 1: false} {
		cfg, dialed := newFake(t).config(), 0
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			if dialed++; err == nil && dialed <= lost {
				return endedConn{nc}, nil
			}
			return nc, err
		}
		if err := Oust(t.Context(), cfg); (err == nil) != wins {
			t.Errorf("after %d lost logins: %v", lost, err)
		}
	}
}

// endedConn is a connection that the target has closed.
type endedConn struct{ net.Conn }

func (endedConn) Read([]byte) (int, error) { return 0, io.EOF }
