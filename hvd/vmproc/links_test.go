package vmproc

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/tap"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

func TestLinksAtATakeover(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	for name, c := range map[string]struct {
		known, guest, stored board.CardSet
		inputs               []board.CardSet
	}{
		"nothing is disconnected":              {},
		"the guest missed a disconnection":     {1, 0, 1, []board.CardSet{1}},
		"this host missed a disconnection":     {0, 1, 1, nil},
		"the guest missed a connection":        {0, 1, 0, []board.CardSet{0}},
		"this host missed a change of the two": {1, 2, 2, []board.CardSet{3, 2}},
	} {
		var l links
		var inputs []board.CardSet
		l.read(c.known, at(1))
		l.lead(c.guest, at(3), func(down board.CardSet) { inputs = append(inputs, down) })
		l.read(c.known, at(2)) // A slow look ends only now.
		if l.get() != c.known|c.guest || l.inDoubt() != (c.guest&^c.known != 0) {
			t.Errorf("%s: cards %b are down, in doubt: %t", name, l.get(), l.inDoubt())
		}
		l.read(c.stored, at(5))
		l.read(c.known, at(4))
		if l.get() != c.stored || l.inDoubt() || !slices.Equal(inputs, c.inputs) {
			t.Errorf("%s: cards %b are down, after the inputs %b", name, l.get(), inputs)
		}
	}
}

func TestFramesOfDisconnectedCards(t *testing.T) {
	cards := []board.NIC{{MAC: [6]byte{2, 1}}, {MAC: [6]byte{2, 2}, VLAN: 20}, {MAC: [6]byte{2, 3}, VLAN: 20}}
	var p Process
	p.stations.add(wire.Station{MAC: [6]byte{2, 4}}, wire.Station{MAC: [6]byte{2, 5}, VLAN: 20})
	all := p.stations.announcements(cards)
	for down, want := range map[board.CardSet]struct{ announced, passed string }{
		0: {"12345", "12345"}, 1: {"235", "235"}, 2: {"134", "12345"}, 6: {"14", "14"}, 7: {},
	} {
		p.links.down.Store(uint32(down))
		var announced, passed []byte
		for _, f := range p.announcements(cards) {
			announced = append(announced, '0'+f[7])
		}
		for _, f := range all {
			if !cutOff(cards, down, f) {
				passed = append(passed, '0'+f[7])
			}
		}
		if string(announced) != want.announced || string(passed) != want.passed {
			t.Errorf("with cards %b down, %s are announced and %s pass; want %v", down, announced, passed, want)
		}
	}
	if cutOff(cards, 6, board.Tagged(tap.Announcement(cards[0].MAC[:]), 20)) {
		t.Error("a connected card can't send in the VLAN of a disconnected one")
	}
}

// The listener stands for the original of a disconnected copy, which has the same address.
func TestPortOfADisconnectedVMIsNotTried(t *testing.T) {
	p, g := next(t, t.TempDir(), driver.Status{Role: pair.Primary})
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	at := netip.MustParseAddrPort(port.Addr().String())
	p.care.rules = upkeep.Rules{Address: at.Addr(), Port: int(at.Port())}
	w := &watcher{p: p, agents: g.rim.agents, see: g.see}
	var now time.Duration
	for _, down := range []uint32{1, 0} {
		p.links.down.Store(down)
		for range 10 {
			now += time.Second
			g.Stats.Ticks.Add(1)
			g.Stats.Clock.Store(uint64(now))
			w.look(t.Context(), now)
			until(t, "the answer", w.port.under.TryLock)
			w.port.under.Unlock()
		}
		if up := p.care.recorded().UpAtNS != 0; up != (down == 0) {
			t.Errorf("with cards %b down, it is up: %t", down, up)
		}
	}
}
