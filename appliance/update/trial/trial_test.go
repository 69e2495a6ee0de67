package trial

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

var next = Bundle{ID: "1a2b", Version: "2.0", Number: 2}

// host is a simulated host whose releases may be bad.
type host struct {
	t       *testing.T
	disk    []byte // the state on /perm
	m       *Machine
	now     time.Duration
	slot    int // runs
	def     int
	once    int // what the loader was told; -1: nothing
	forgets bool

	bad     string // what is wrong on the new release, "panic" for one that never gets far
	partner bool
	primary bool // the guest runs here
	drained bool
	volume  string        // what is wrong with it, whatever runs
	mute    time.Duration // the daemon says nothing until then

	boots, tries int
	log          []string
}

func newHost(t *testing.T) *host {
	h := &host{t: t, once: -1, partner: true, disk: []byte("{}")}
	h.start(false)
	return h
}

// start boots the host, or its program only.
func (h *host) start(boot bool) {
	var b Boot
	if boot {
		b.Forgot = h.forgets
		h.boots++
		h.now, h.mute, h.slot = 0, 0, h.def
		if h.once >= 0 && !h.forgets {
			h.slot = h.once
		}
		h.once = -1
		if h.slot == 1 && h.bad == "panic" {
			h.start(true)
			return
		}
	}
	var s State
	if err := json.Unmarshal(h.disk, &s); err != nil {
		h.t.Fatal(err)
	}
	b.Running, b.Default = h.slot, h.def
	h.m = New(s, b)
	h.keep()
}

func (h *host) keep() {
	b, err := json.Marshal(h.m.State)
	if err != nil {
		h.t.Fatal(err)
	}
	if string(b) != string(h.disk) {
		h.log = append(h.log, string(b))
	}
	h.disk = b
}

func (h *host) health() Health {
	if h.now < h.mute {
		return Health{Is: map[string]string{Daemon: "no answer"}}
	}
	is := map[string]string{Daemon: "", "the volume": h.volume, "VM db": ""}
	if h.slot == 1 {
		is["the volume"] += h.bad
	}
	var guests []string
	if h.primary {
		guests = []string{"db"}
	}
	if h.drained || !h.partner {
		is["VM db"] = "unprotected"
	}
	return Health{Is: is, Guests: guests, Drained: h.drained, Partner: true}
}

// tick lets a second pass.
func (h *host) tick() {
	h.now += time.Second
	if h.drained && h.partner {
		h.primary = false
	}
	do := h.m.Tick(h.health(), h.now)
	h.keep()
	switch do {
	case Drain:
		h.drained = true
	case Undrain:
		h.drained = false
	case Keep:
		h.def = h.slot
	case Try, Restart:
		if h.primary && !h.partner {
			h.t.Fatalf("a guest that runs here alone was ended: %+v", h.m.State)
		}
		if do == Try {
			h.m.Trying()
			h.keep()
			h.once = h.m.Slot
			h.tries++
		}
		h.start(true)
		return
	}
	h.m.Did(do)
	h.keep()
}

func (h *host) update() {
	h.t.Helper()
	h.m.Receive(next)
	h.m.Received("")
	if err := h.m.Ask(h.health(), h.now); err != nil {
		h.t.Fatal(err)
	}
	h.keep()
}

func (h *host) run(d time.Duration) {
	for range int(d / time.Second) {
		h.tick()
	}
}

func TestTrial(t *testing.T) {
	for _, c := range []struct {
		name         string
		prepare      func(h *host)
		runs, tries  int
		want         string
		aside, phase string
	}{
		{"good", func(*host) {}, 1, 1, "Duet 2.0 is good, and the default from now on", "", "idle"},
		{"good, with a guest", func(h *host) { h.primary = true }, 1, 1, "Duet 2.0 is good", "", "idle"},
		{"panics", func(h *host) { h.bad = "panic" }, 0, 3, "Duet 2.0 is set aside after 3 bad tries; the last: it ended before", "1a2b", "idle"},
		{"never well", func(h *host) { h.bad = "no answer" }, 0, 3, "Duet 2.0 is set aside after 3 bad tries; the last: the volume: no answer", "1a2b", "idle"},
		{"what was bad before may stay so", func(h *host) { h.volume = "unreachable" }, 1, 1, "Duet 2.0 is good", "", "idle"},
		{"the firmware forgets", func(h *host) { h.forgets = true }, 0, 3, "Duet 2.0 is set aside after 3 bad tries; the last: it wasn't even started, as the host's firmware", "1a2b", "idle"},
		{"the guest can't leave", func(h *host) { h.primary, h.partner = true, false }, 0, 0, "Duet 2.0 wasn't tried: VM db can't leave this host", "", "staged"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHost(t)
			c.prepare(h)
			h.update()
			h.run(2 * time.Hour)
			if h.slot != c.runs || h.def != c.runs || h.tries != c.tries || string(h.m.Phase) != c.phase ||
				!strings.HasPrefix(h.m.Last, c.want) || h.drained || h.m.Failed == (c.runs == 1) {
				t.Errorf("slot %d, default %d, %d tries, drained %v: %+v\n%s", h.slot, h.def, h.tries, h.drained, h.m.State, strings.Join(h.log, "\n"))
			}
			if got := h.m.SetAside("1a2b"); (got != "") != (c.aside != "") {
				t.Errorf("set aside: %q", got)
			}
		})
	}
}

// TestLongIdle asks a host for something that has had nothing to do with updates for months, while a VM is copied to it. Those months
// are no part of what is waited for.
func TestLongIdle(t *testing.T) {
	const months = 100 * 24 * time.Hour
	for name, ask := range map[string]func(m *Machine, h Health) error{
		"update": func(m *Machine, h Health) error {
			m.Receive(next)
			m.Received("")
			return m.Ask(h, months)
		},
		"restart": func(m *Machine, h Health) error { return m.AskRestart(h, months, false) },
	} {
		m := New(State{}, Boot{})
		h := Health{Is: map[string]string{Daemon: ""}, Partner: true, Copying: true}
		if err := ask(m, h); err != nil {
			t.Fatal(err)
		}
		m.Tick(h, months+time.Second)
		h.Copying = false
		if do := m.Tick(h, months+time.Minute); do != Try && do != Restart {
			t.Errorf("%s: %v a minute later, waits for %q", name, do, m.Waits())
		}
	}
}

// TestAlone lets the partner die while the new release is on trial and has the guest: the host must go on.
func TestAlone(t *testing.T) {
	h := newHost(t)
	h.update()
	h.run(30 * time.Second)
	if h.slot != 1 || h.m.Phase != Trial {
		t.Fatalf("%+v", h.m.State)
	}
	h.partner, h.primary = false, true
	h.run(24 * time.Hour)
	h.start(false) // the program, at a moment at which the daemon is busy
	h.mute = h.now + time.Minute
	h.run(time.Hour)
	if h.slot != 1 || h.def != 0 || h.boots != 1 || !strings.Contains(h.m.Waits(), "VM db") {
		t.Errorf("slot %d, default %d, %d boots: %q", h.slot, h.def, h.boots, h.m.Waits())
	}
	h.partner = true
	h.run(time.Hour)
	if h.slot != 1 || h.def != 1 {
		t.Errorf("with the partner back: slot %d, default %d, %+v", h.slot, h.def, h.m.State)
	}
}

// TestLostState loses /perm during a trial: what the loader has as its default is enough.
func TestLostState(t *testing.T) {
	for _, bad := range []string{"", "panic"} {
		h := newHost(t)
		h.update()
		h.run(30 * time.Second)
		h.bad, h.disk = bad, []byte("{}")
		h.start(bad != "")
		h.run(time.Hour)
		if want := map[string]int{"": 1, "panic": 0}[bad]; h.slot != want || h.def != want || h.m.Phase != Idle {
			t.Errorf("%q: slot %d, default %d, %+v", bad, h.slot, h.def, h.m.State)
		}
	}
}

// TestChaos has power failures, partners that die and come back, and programs that restart, at any time. No guest that runs
// alone is ended, and when all is quiet the host has settled on a release that works.
func TestChaos(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		h := newHost(t)
		h.bad = []string{"", "", "panic", "no answer"}[r.IntN(4)]
		h.update()
		for range 3000 {
			switch r.IntN(500) {
			case 0:
				h.start(true)
				h.primary = h.primary && !h.partner
			case 1:
				h.start(false)
			case 2:
				h.partner = !h.partner
				h.primary = h.primary || !h.partner
			case 3:
				h.primary = h.partner && !h.drained
			case 4:
				h.mute = h.now + time.Duration(r.IntN(30))*time.Second
			}
			h.tick()
		}
		h.partner = true
		h.run(90 * time.Minute)
		switch {
		case h.slot != h.def || h.slot == 1 && h.bad != "" || h.drained:
			t.Errorf("seed %d (%q): slot %d, default %d, drained %v, %+v", seed, h.bad, h.slot, h.def, h.drained, h.m.State)
		case h.m.Phase != Idle && (h.m.Phase != Staged || h.m.Again):
			t.Errorf("seed %d (%q) hasn't settled: %+v, %s", seed, h.bad, h.m.State, h.m.Waits())
		case h.bad != "" && h.m.Tries > MaxTries:
			t.Errorf("seed %d: %d tries", seed, h.m.Tries)
		}
	}
}

func TestRefusals(t *testing.T) {
	h := newHost(t)
	if err := h.m.Ask(h.health(), 0); err == nil || err.Error() != "there is no bundle to try" {
		t.Error(err)
	}
	h.m.Receive(next)
	if h.m.Busy() == "" {
		t.Error("two bundles at once")
	}
	h.m.Received("changed: root.img isn't what the manifest says")
	if h.m.Phase != Idle || !h.m.Failed {
		t.Errorf("%+v", h.m.State)
	}
	h.m.Receive(next)
	h.m.Received("")
	other := Health{Partner: true, Peer: "b", Kind: "another", VMs: []string{"db"}, Is: map[string]string{Daemon: "", VM + "db": ""}}
	if err := h.m.Ask(other, 0); err == nil || !strings.HasPrefix(err.Error(), "running guests can't move to ") {
		t.Errorf("a running guest, and a bundle with another kind of virtual machine: %v", err)
	}
	if err := h.m.Ask(Health{Is: map[string]string{Daemon: "no answer"}}, 0); err == nil || !errors.Is(err, ErrUnknown) || err.Error() != "not yet: the daemon: no answer" {
		t.Error(err)
	}
	for n := range 2 * keepAside {
		m := New(State{Phase: Restarting, Tries: MaxTries, Bundle: Bundle{ID: fmt.Sprint(n)}, Slot: 1, Aside: h.m.Aside}, Boot{})
		h.m.Aside = m.Aside
	}
	if len(h.m.Aside) != keepAside || h.m.SetAside("15") == "" || h.m.SetAside("1") != "" {
		t.Errorf("%+v", h.m.Aside)
	}
}

// TestBootingGuest has a trial fail while a VM boots: the VM holds nobody up, as its boot may never end. One that has a guest does.
func TestBootingGuest(t *testing.T) {
	for _, c := range []struct {
		booting []string
		want    Do
	}{{nil, Nothing}, {[]string{"db"}, Restart}} {
		m := New(State{Phase: Trial, Slot: 1}, Boot{Running: 1})
		m.Failed = true
		h := Health{Is: map[string]string{Daemon: "", "VM db": "it runs unprotected"}, Guests: []string{"db"}, Booting: c.booting}
		if do := m.Tick(h, time.Minute); do != c.want {
			t.Errorf("booting %v: %v, want %v; it waits for %q", c.booting, do, c.want, m.Waits())
		}
	}
}
