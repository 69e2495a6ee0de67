package detour

import (
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/event"
)

const heartbeat, tick = 50 * time.Millisecond, 10 * time.Millisecond

// host is a Policy with a clock, and what it has decided so far.
type host struct {
	Policy
	now     time.Duration
	port    wire.Port
	draws   int
	relayed []string
}

func secondary() *host {
	h := &host{Policy: Policy{Heartbeat: heartbeat}}
	h.LinkUp()
	h.Peer(wire.Port{Carrier: true})
	h.Follow(0)
	h.Carrier(true)
	return h
}

func (h *host) step() {
	s := h.Step(h.now)
	h.port, h.relayed = s.Port, append(h.relayed, texts(s.Relay)...)
	if s.Draw {
		h.draws++
	}
}

// pass lets time pass, in which the primary is heard or not.
func (h *host) pass(d time.Duration, heard bool) {
	for end := h.now + d; h.now < end; h.step() {
		h.now += tick
		if heard {
			h.Heard(h.now)
		}
	}
}

func (h *host) receive(text string, class Class) {
	h.Receive(h.now, event.Entry{Kind: event.Frame, Data: []byte(text)}, class)
	h.step()
}

func texts(frames []event.Entry) (all []string) {
	for _, f := range frames {
		all = append(all, string(f.Data))
	}
	return all
}

func want(t *testing.T, what string, got []string, wanted ...string) {
	t.Helper()
	if !slices.Equal(got, wanted) {
		t.Errorf("%s: %q, want %q", what, got, wanted)
	}
}

func TestGuestGetsTheFramesOfTheOutage(t *testing.T) {
	h := secondary()
	h.receive("flooded long ago", ToGuest)
	h.pass(3*time.Second, true)
	h.receive("a broadcast that the primary got", ToAll)
	h.pass(time.Second, true)
	h.receive("just before", ToGuest)
	h.pass(time.Second, false)
	h.receive("ARP", ToAll)
	h.receive("request", ToGuest)
	h.receive("for another", ToOther)
	h.pass(20*time.Second, false) // fencing may take that long
	want(t, "delivered", texts(h.GoLive(h.now)), "ARP", "just before", "request")
	want(t, "relayed", h.relayed)

	h = secondary()
	h.receive("stale", ToGuest)
	h.pass(maxAge+time.Second, false)
	want(t, "delivered late", texts(h.GoLive(h.now)))
}

func TestKeptFramesAreBounded(t *testing.T) {
	for _, size := range []int{60, 64 << 10} {
		h := secondary()
		h.pass(time.Second, false)
		frame := event.Entry{Data: make([]byte, size)}
		for range 10_000 {
			h.Receive(h.now, frame, ToGuest)
		}
		h.receive("newest", ToGuest)
		for range 10_000 {
			h.Receive(h.now, frame, ToAll)
		}
		kept := h.GoLive(h.now)
		if n := len(kept); n >= 4096 || n*size > 4<<20 || string(kept[n-1].Data) != "newest" {
			t.Errorf("of %d bytes, %d frames are kept, and the last has %d bytes", size, n, len(kept[n-1].Data))
		}
	}
}

func TestWhenASecondaryDraws(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*host)
		draws  int
	}{
		"the primary hangs":      {func(*host) {}, 1},
		"its process has died":   {(*host).LinkDown, 1},
		"it is of release 0.3.0": {(*host).LinkUp, 0},
		"this host is cut off":   {func(h *host) { h.Carrier(false) }, 0},
		"the guest is halted":    {(*host).Halt, 0},
		"the addresses are here": {func(h *host) { h.GoLive(0); h.Follow(0) }, 0},
		"this host has stood still": {func(h *host) {
			h.now += time.Minute
			h.step()
			h.pass(tick, false)
			if h.draws > 0 {
				t.Error("a host that wakes up draws before it has read the heartbeats")
			}
		}, 1},
	} {
		h := secondary()
		h.pass(2*heartbeat, true)
		c.before(h)
		h.pass(3*heartbeat, false) // TCP retransmits after four
		if h.draws != c.draws {
			t.Errorf("%s: %d draws, want %d", name, h.draws, c.draws)
		}
	}
}

// A starved primary may take minutes to announce its guest again.
func TestRelayingLastsUntilTheAddressesAreBack(t *testing.T) {
	h := secondary()
	h.pass(5*time.Second, false)
	h.receive("during the silence", ToGuest)
	h.pass(5*time.Second, false)
	want(t, "relayed to a silent primary", h.relayed)
	h.pass(2*time.Minute, true)
	h.receive("minutes later", ToGuest)
	h.receive("the primary gets this itself", ToAll)
	h.receive("announcement", FromGuest)
	h.pass(4*time.Second, true)
	h.receive("the announcement had crossed the draw", ToGuest)
	h.pass(2*time.Second, true)
	h.receive("flooded to both", ToGuest)
	want(t, "relayed", h.relayed, "during the silence", "minutes later", "the announcement had crossed the draw")
}

func TestSecondaryRelaysEverythingOnADetour(t *testing.T) {
	h := secondary()
	h.receive("flooded before the primary knew", ToGuest)
	h.pass(time.Second, true)
	h.Peer(wire.Port{Detour: true})
	h.step()
	h.receive("ARP", ToAll)
	h.receive("to a silent host behind the guest", ToOther)
	h.Peer(wire.Port{Carrier: true})
	h.receive("the primary gets this itself", ToAll)
	h.receive("not yet announced", ToGuest)
	if h.draws != 1 {
		t.Errorf("%d draws", h.draws)
	}
	want(t, "relayed", h.relayed, "flooded before the primary knew", "ARP", "to a silent host behind the guest", "not yet announced")
}

func TestWhenAPrimaryTakesTheDetour(t *testing.T) {
	h := secondary()
	h.GoLive(0)
	for _, c := range []struct {
		name   string
		change func()
		detour bool
	}{
		{"a new guest's carrier is unknown", func() { h.Halt(); h.GoLive(h.now) }, false},
		{"both have a carrier", func() { h.Carrier(true) }, false},
		{"the cable is pulled", func() { h.Carrier(false) }, true},
		{"so is the secondary's", func() { h.Peer(wire.Port{}) }, false},
		{"that is back", func() { h.Peer(wire.Port{Carrier: true}) }, true},
		{"the stream breaks", h.LinkDown, false},
		{"a secondary of release 0.3.0", h.LinkUp, false},
		{"it is updated", func() { h.Peer(wire.Port{Carrier: true}) }, true},
		{"the cable is back", func() { h.Carrier(true) }, false},
	} {
		c.change()
		h.pass(time.Second, false)
		if h.port.Detour != c.detour {
			t.Errorf("%s: detour: %t", c.name, h.port.Detour)
		}
	}
}

func TestMovesAreBounded(t *testing.T) {
	const minutes = 10
	s, p, detours := secondary(), secondary(), 0
	p.GoLive(0)
	for s.now < minutes*time.Minute {
		s.pass(200*time.Millisecond, false)
		s.pass(100*time.Millisecond, true)
		s.receive("announcement", FromGuest)
		p.Carrier(false)
		p.pass(200*time.Millisecond, false)
		if p.port.Detour {
			detours++
		}
		p.Carrier(true)
		p.pass(100*time.Millisecond, false)
	}
	if s.draws != minutes*movesPerMinute || detours != minutes*movesPerMinute {
		t.Errorf("%d draws and %d detours in %d minutes", s.draws, detours, minutes)
	}
}
