package login

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"
)

var (
	start = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	here  = netip.MustParseAddr("192.0.2.7")
)

func enter(t *testing.T, d *Door, now time.Time) string {
	t.Helper()
	name, err := d.Enter(now, here, "s3cret")
	if err != nil || len(name) != 26 {
		t.Fatalf("session %q, %v", name, err)
	}
	return name
}

func TestSession(t *testing.T) {
	password := "s3cret"
	d := New(func() string { return password })
	for _, wrong := range []string{"", "s3cre", "s3cret "} {
		if _, err := d.Enter(start, here, wrong); !errors.Is(err, ErrWrong) {
			t.Errorf("password %q: %v", wrong, err)
		}
	}
	a, b := enter(t, d, start), enter(t, d, start)
	if a == b || !inside(d, start, a) || !inside(d, start, b) || inside(d, start, "") || inside(d, start, a+"x") {
		t.Errorf("sessions %s and %s: %+v", a, b, d.all)
	}
	d.Leave(b)
	if inside(d, start, b) {
		t.Error("a session goes on although its user has left")
	}

	// An open page polls all the time, and that doesn't extend its session.
	now := start
	for range 12 {
		now = now.Add(time.Hour)
		if !inside(d, now, a) {
			t.Fatalf("it was over after %v", now.Sub(start))
		}
	}
	if inside(d, now.Add(1), a) || len(d.all) != 0 {
		t.Error("a session goes on after 12 hours")
	}

	// A password that can't be read ends nothing and lets nobody in; another one ends all.
	a, password = enter(t, d, now), ""
	if _, err := d.Enter(now, here, ""); !errors.Is(err, ErrNone) || !inside(d, now, a) {
		t.Errorf("without a password: %v", err)
	}
	password = "another"
	if inside(d, now, a) {
		t.Error("a session outlives the password that opened it")
	}
}

func TestSessionsAreBounded(t *testing.T) {
	d := New(func() string { return "s3cret" })
	var names []string
	for i := range MaxSessions + 2 {
		names = append(names, enter(t, d, start.Add(time.Duration(i)*time.Second)))
		inside(d, start.Add(time.Hour), names[0]) // in use
	}
	for i, name := range names {
		if got, want := inside(d, start.Add(time.Hour), name), i != 1 && i != 2; got != want {
			t.Errorf("session %d: %t", i, got)
		}
	}
}

func TestLimiter(t *testing.T) {
	var l Limiter
	other := netip.MustParseAddr("192.0.2.8")
	tried := 0
	for s := range 3600 { // somebody who tries each second
		if wait := l.Try(start.Add(time.Duration(s)*time.Second), here); wait == 0 {
			tried++
		} else if wait > TryEvery {
			t.Fatalf("after %d s: wait for %v", s, wait)
		}
	}
	if want := Tries + 3600/int(TryEvery/time.Second) - 1; tried < want-1 || tried > want+1 {
		t.Errorf("%d tries in an hour, want %d", tried, want)
	}
	now := start.Add(time.Hour)
	if l.Try(now, other) != 0 {
		t.Error("another address must wait, too")
	}
	l.Forget(here)
	if l.Try(now, here) != 0 {
		t.Error("who knows the password must wait")
	}
	if a, b := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2"); Network(a) != Network(b) || Network(here) != Network(netip.MustParseAddr("::ffff:192.0.2.7")) {
		t.Error("a machine has tries for each of its addresses")
	}

	// Ever new addresses take no more room, and free no one who must wait.
	for l.Try(now, here) == 0 {
	}
	for i := range 3 * maxAddresses {
		l.Try(now, netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}))
	}
	if len(l.free) > maxAddresses || l.Try(now, here) == 0 {
		t.Errorf("%d addresses; the guesser may go on", len(l.free))
	}
}

func TestWait(t *testing.T) {
	d := New(func() string { return "s3cret" })
	var err error
	for range Tries + 1 {
		_, err = d.Enter(start, here, "guess")
	}
	var wait WaitError
	if !errors.As(err, &wait) || wait.Seconds() != 10 || fmt.Sprint(err) != "too many wrong passwords from here: try again in 10 s" {
		t.Errorf("after %d wrong ones: %v", Tries, err)
	}
	if _, err := d.Enter(start, here, "s3cret"); !errors.As(err, &wait) {
		t.Errorf("the right one, tried like all others, isn't slowed down: %v", err)
	}
	enter(t, d, start.Add(TryEvery))
}

func inside(d *Door, now time.Time, name string) bool {
	_, ok := d.Inside(now, name)
	return ok
}
