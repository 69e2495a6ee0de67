package iscsi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// controllers is an array of two controllers, each of a portal group of its own, and a session that has lost the first one while a write was
// under way there.
func controllers(t *testing.T, f *fakeTarget, p product, what fakeDelay, change func(*Config)) (u *fakeUnit, s *Session, done chan error) {
	u = f.behave(p)
	cfg := f.config()
	cfg.Second, cfg.OwnName = f.portalOf(2).Addr().String(), true
	if change != nil {
		change(&cfg)
	}
	s = dialTest(t, cfg)
	f.mu.Lock()
	u.delay = func(n fakeNexus) fakeDelay {
		if n.group == 1 {
			return what
		}
		return promptly
	}
	f.mu.Unlock()
	return u, s, make(chan error, 1)
}

// cutOff has a write of ones wait at the first controller, which then isn't reached any more.
func cutOff(t *testing.T, f *fakeTarget, u *fakeUnit, s *Session, done chan error) {
	t.Helper()
	go func() { done <- s.Write(t.Context(), 7, bytes.Repeat([]byte{1}, 512)) }()
	waitFor(t, func() bool { return u.waiting() == 1 })
	f.ln.Close()
	f.dropAll()
}

// TestOtherController: the old controller still has a write that it had taken, or has yet to read. It doesn't overwrite a newer one by the new controller.
func TestOtherController(t *testing.T) {
	for _, p := range products {
		if p.byName || p.byActive && p.name != "LIO" {
			continue // one has no such groups, the others are LIO
		}
		for _, what := range []fakeDelay{taken, unread} {
			f := newFake(t)
			u, s, done := controllers(t, f, p, what, nil)
			mustDo(t, "join", s.Join(t.Context()))
			cutOff(t, f, u, s, done)
			mustDo(t, p.name+": write that is issued again", <-done)
			mustDo(t, p.name+": newer write", s.Write(t.Context(), 7, bytes.Repeat([]byte{2}, 512)))
			u.late()
			if f.disk[7*512] != 2 {
				t.Errorf("%s: the old controller's write (%d) has come behind a newer one", p.name, what)
			}
			if list, _, err := s.Registrations(t.Context()); len(list) != 1 || err != nil {
				t.Errorf("%s: registrations %+v, %v", p.name, list, err)
			}
		}
	}
}

// TestControllerChangeCut: connections to the new controller that are lost in the middle of the change don't keep the session from it for good,
// and don't let an old write through.
func TestControllerChangeCut(t *testing.T) {
	for _, p := range products {
		if p.name != "LIO" && p.name != "SCST" && p.name != "ctl" {
			continue
		}
		for cut := range 20 { // commands behind the login's own
			t.Run(fmt.Sprintf("%s, command %d", p.name, cut), func(t *testing.T) {
				untimed(t, func(t *testing.T, f *fakeTarget) { cutChange(t, f, p, cut) })
			})
		}
	}
}

// cutChange cuts the connection to the new controller at a command, and has the one after it refused once.
func cutChange(t *testing.T, f *fakeTarget, p product, cut int) {
	var refused atomic.Bool
	u, s, done := controllers(t, f, p, taken, func(cfg *Config) {
		cfg.OnReconnect = func(ctx context.Context, s *Session) error {
			if !refused.Swap(true) {
				return errors.New("not now")
			}
			return s.Join(ctx)
		}
	})
	mustDo(t, "join", s.Join(t.Context()))
	n := 0
	f.mu.Lock()
	f.intercept = func(c *fakeConn, h *header, _ []byte) bool {
		if c.nexus().group != 2 || h.op() != opSCSICommand {
			return false
		}
		if n++; n != cut+1 {
			return false
		}
		c.nc.Close()
		return cut%2 == 1 // else it is done, and not answered
	}
	f.mu.Unlock()
	cutOff(t, f, u, s, done)
	mustDo(t, "write that is issued again", <-done)
	mustDo(t, "newer write", s.Write(t.Context(), 7, bytes.Repeat([]byte{2}, 512)))
	u.late()
	if f.disk[7*512] != 2 {
		t.Error("the old controller's write has come behind a newer one")
	}
}

// TestRegisteredByOtherGroup: after a crash of its process, an initiator may write again, also if it comes back by another portal group.
func TestRegisteredByOtherGroup(t *testing.T) {
	f := newFake(t)
	f.behave(products[0])
	cfg := f.config()
	cfg.OwnName = true
	second := f.portalOf(2).Addr().String()
	for _, portals := range [][2]string{{cfg.Portal, second}, {second, cfg.Portal}} {
		cfg.Portal, cfg.Second = portals[0], portals[1]
		s := dialTest(t, cfg)
		mustDo(t, "join", s.Join(t.Context()))
		mustDo(t, "write", s.Write(t.Context(), 0, make([]byte, 512)))
		if list, _, err := s.Registrations(t.Context()); len(list) != 1 || err != nil {
			t.Errorf("registrations %+v, %v", list, err)
		}
		s.Close()
	}
}

// TestReaderChangesController: a session that has written nothing may use the other controller, whatever the target tells of registrations.
func TestReaderChangesController(t *testing.T) {
	f := newFake(t)
	_, s, _ := controllers(t, f, products[len(products)-1], promptly, nil)
	f.ln.Close()
	f.dropAll()
	mustDo(t, "read", s.Read(t.Context(), 7, make([]byte, 512)))
	if s.Logins() != 2 {
		t.Errorf("%d logins", s.Logins())
	}
}

// TestControllersAlike: if the target has one registration for both portal groups, the session has to end its old connection by a login to the old
// controller. Until it can, it doesn't write.
func TestControllersAlike(t *testing.T) {
	f := newFake(t)
	u, s, done := controllers(t, f, products[len(products)-1], unread, func(cfg *Config) { cfg.MaxOffline = time.Millisecond })
	mustDo(t, "join", s.Join(t.Context()))
	cutOff(t, f, u, s, done)
	waitFor(t, func() bool { return s.Err() != nil && strings.Contains(s.Err().Error(), "another portal group") })
	if err := <-done; !errors.Is(err, ErrOffline) {
		t.Errorf("got %v", err)
	}
	if n := f.counted(scsiWrite16); n != 1 {
		t.Errorf("%d WRITEs", n)
	}
}

// TestHungController: a session leaves a controller that never answers for the other one, although the network to it works.
func TestHungController(t *testing.T) {
	t.Parallel()
	events := make(chan string, 100)
	f := newFake(t)
	_, s, done := controllers(t, f, products[0], promptly, func(cfg *Config) {
		cfg.Timeout = 5 * time.Second // a busy machine logs in by then
		cfg.Notify = func(e string) { events <- e }
	})
	f.found = []string{s.cfg.Second + ",2"}
	mustDo(t, "join", s.Join(t.Context()))
	f.mu.Lock()
	f.intercept = func(c *fakeConn, _ *header, _ []byte) bool { return c.nexus().group == 1 }
	f.mu.Unlock()
	go func() { done <- s.Write(t.Context(), 7, bytes.Repeat([]byte{1}, 512)) }()
	mustDo(t, "write", <-done)
	if e := <-events; !strings.Contains(e, "silent for 5s") || s.usedPortal() != s.cfg.Second {
		t.Errorf("event %q; now by %s", e, s.usedPortal())
	}
}
