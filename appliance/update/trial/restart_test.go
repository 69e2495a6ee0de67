package trial

import (
	"testing"
	"time"
)

// TestRestart has a user restart the host: guests leave first, come back after it, and none ends unless that was wanted.
func TestRestart(t *testing.T) {
	h := newHost(t)
	h.primary = true
	if err := h.m.AskRestart(h.health(), h.now, false); err != nil {
		t.Fatal(err)
	}
	if h.m.Busy() == "" || !h.m.Restarts() {
		t.Error("an update may come in between")
	}
	h.run(10 * time.Second)
	if h.boots != 1 || h.primary || h.drained || h.slot != 0 || h.m.Phase != Idle || h.m.Restarts() {
		t.Errorf("%d boots, the guest is here %v, drained %v, %+v", h.boots, h.primary, h.drained, h.m.State)
	}

	// The partner dies before the guest has left.
	h.primary = true
	if err := h.m.AskRestart(h.health(), h.now, false); err != nil {
		t.Fatal(err)
	}
	h.partner = false
	h.run(time.Hour)
	if h.boots != 1 || !h.primary || h.drained || h.m.Last != "the host didn't restart: VM db can't leave it" {
		t.Errorf("%d boots, drained %v, %+v", h.boots, h.drained, h.m.State)
	}
	if err := h.m.AskRestart(h.health(), h.now, true); err != nil {
		t.Fatal(err)
	}
	for range int(Grace / time.Second) {
		if do := h.m.Tick(h.health(), h.now); do != Nothing {
			t.Fatalf("before who asked has heard of it: %v", do)
		}
		h.now += time.Second
	}
	if do := h.m.Tick(h.health(), h.now); do != Restart {
		t.Errorf("forced: %v, waits for %q", do, h.m.Waits())
	}
}

// TestSilentGuest has a guest whose process is slow to answer, while the host waits for it to leave: it hasn't left.
func TestSilentGuest(t *testing.T) {
	for _, ask := range []func(m *Machine, h Health) error{
		func(m *Machine, h Health) error { return m.AskRestart(h, 0, false) },
		func(m *Machine, h Health) error {
			m.Receive(next)
			m.Received("")
			return m.Ask(h, 0)
		},
	} {
		m := New(State{}, Boot{})
		h := Health{Is: map[string]string{Daemon: "", "VM db": ""}, Guests: []string{"db"}, Drained: true, Partner: true}
		slow := Health{Is: map[string]string{Daemon: "", "VM db": "its process doesn't answer"}, Silent: []string{"db"}, Drained: true, Partner: true}
		if err := ask(m, h); err != nil {
			t.Fatal(err)
		}
		for now := 11 * time.Second; now < time.Minute; now += time.Second {
			if do := m.Tick(slow, now); do != Nothing || m.Waits() != "VM db must leave first" {
				t.Fatalf("after %v: %v, waits for %q", now, do, m.Waits())
			}
		}
		h.Guests = nil
		if do := m.Tick(h, time.Minute); do != Restart && do != Try {
			t.Errorf("when it has left: %v, waits for %q", do, m.Waits())
		}
	}
}
