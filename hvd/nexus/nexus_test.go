package nexus

import (
	"slices"
	"testing"

	"github.com/duet-ft/duet/hvd/iscsi"
)

func TestPorts(t *testing.T) {
	if got, want := Initiator("a"), "iqn.2026-01.org.duet-ft:a"; got != want {
		t.Errorf("Initiator = %q, want %q", got, want)
	}
	if got, want := ISID(Daemon), [6]byte{0x80, 'D', 'T', 0, 0, 0}; got != want {
		t.Errorf("the daemon's ISID is %x, want %x", got, want)
	}
	seen := map[[6]byte]int{}
	for slot := Daemon; slot < 64; slot++ {
		id := ISID(slot)
		if other, ok := seen[id]; ok {
			t.Errorf("slots %d and %d have the same ISID", other, slot)
		}
		if seen[id] = slot; id[0]>>6 != 2 {
			t.Errorf("ISID of slot %d is not of type random: %x", slot, id)
		}
	}
}

func TestShared(t *testing.T) {
	a := Initiator("a")
	daemon, vm, nameless := iscsi.Port{Initiator: a, ISID: ISID(Daemon)}, iscsi.Port{Initiator: a, ISID: ISID(0)}, iscsi.Port{Initiator: a, AnyISID: true}
	other := iscsi.Port{Initiator: Initiator("b"), ISID: ISID(0)}
	for _, c := range []struct {
		ports []iscsi.Port
		want  bool
	}{
		{nil, false},
		{[]iscsi.Port{daemon, other}, false},
		{[]iscsi.Port{daemon, Victim("a", 0)}, false},
		{[]iscsi.Port{daemon, vm}, true},
		{[]iscsi.Port{nameless}, true},
		{[]iscsi.Port{nameless, Victim("a", 0)}, false},
	} {
		var list []iscsi.Registration
		for _, p := range c.ports {
			list = append(list, iscsi.Registration{Port: p})
		}
		if got := Shared(list, "A"); got != c.want {
			t.Errorf("%+v: %v", c.ports, got)
		}
	}
}

// TestCopies finds the ports of the other host's copy, whatever that host is called and whatever the target tells of it.
func TestCopies(t *testing.T) {
	port := func(name string, slot int) iscsi.Port { return iscsi.Port{Initiator: name, ISID: ISID(slot)} }
	nameless := func(name string) iscsi.Port { return iscsi.Port{Initiator: name, AnyISID: true} }
	tool := iscsi.Port{Initiator: Initiator("tool-pc"), ISID: [6]byte{0x80, 1, 2, 3, 4, 5}}
	for _, peer := range []string{"b", "tool-b"} {
		name := Initiator(peer)
		own, shared := Victim(peer, 3), port(name, 3)
		for _, c := range []struct {
			what string
			list []iscsi.Port
			want []iscsi.Port
		}{
			{"none", nil, []iscsi.Port{own}},
			{"its own name", []iscsi.Port{port(OfVM(peer, 3), 3), port(OfVM(peer, 4), 4), port(name, Daemon), tool}, []iscsi.Port{own}},
			{"the host's name", []iscsi.Port{port(name, 3), port(name, 4), tool}, []iscsi.Port{own, shared}},
			{"the host's name, without ISIDs", []iscsi.Port{nameless(name), nameless(tool.Initiator)}, []iscsi.Port{own, shared}},
			{"a key alone", []iscsi.Port{{}}, []iscsi.Port{own, shared}},
			{"a former partner's, too", []iscsi.Port{port(OfVM("tool-c", 3), 3), port(Initiator("a"), 3)}, []iscsi.Port{own, Victim("tool-c", 3)}},
		} {
			var list []iscsi.Registration
			for _, p := range c.list {
				list = append(list, iscsi.Registration{Port: p})
			}
			if got := Copies(list, "a", peer, 3); !slices.Equal(got, c.want) {
				t.Errorf("host %s, registered by %s: %+v, want %+v", peer, c.what, got, c.want)
			}
		}
	}
}

func TestKeepers(t *testing.T) {
	isid := [6]byte{0x80, 1, 2, 3, 4, 5}
	daemon, tool := iscsi.Port{Initiator: Initiator("a"), ISID: ISID(Daemon)}, iscsi.Port{Initiator: OfRun(Initiator(Tool+"pc"), isid), ISID: isid}
	for listed, want := range map[iscsi.Port][]iscsi.Port{
		daemon: {daemon}, {Initiator: daemon.Initiator, AnyISID: true}: {daemon},
		tool: {tool}, {Initiator: tool.Initiator, AnyISID: true}: {tool},
		Victim("a", 0): nil, {Initiator: daemon.Initiator, ISID: ISID(0)}: nil,
		{Initiator: "iqn.1998-01.com.vmware:esx", ISID: isid}: nil, {}: nil,
	} {
		if got := Keepers([]iscsi.Registration{{Port: listed}}); !slices.Equal(got, want) {
			t.Errorf("%v: %v, want %v", listed, got, want)
		}
	}
}

func TestWithISID(t *testing.T) {
	run := [6]byte{0x80, 1, 2, 3, 4, 5}
	for name, isid := range map[string][6]byte{
		Initiator("a"): ISID(Daemon), OfVM("a", 3): ISID(3),
		OfRun(Initiator(Tool+"pc"), run): run, Initiator(Tool + "pc"): {},
	} {
		want := iscsi.Port{Initiator: name, ISID: isid, AnyISID: true}
		if got := WithISID(iscsi.Port{Initiator: name, AnyISID: true}); got != want {
			t.Errorf("%v, want %v", got, want)
		}
	}
}
