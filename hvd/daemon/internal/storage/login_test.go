package storage

import (
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
)

// TestShutOut shuts keepers out of a real target's volume: a host's daemon and one run of the volume commands, and neither the
// host's VMs nor another run.
func TestShutOut(t *testing.T) {
	tg, ctx := startTarget(t, 64<<20), deadline(t)
	dial := func(initiator string, isid [6]byte) *iscsi.Session { return joined(ctx, t, tg, initiator, isid) }
	tool := nexus.Initiator(nexus.Tool + "b")
	own := dial(nexus.Initiator("a"), nexus.ISID(nexus.Daemon))
	daemon, vm := dial(nexus.Initiator("b"), nexus.ISID(nexus.Daemon)), dial(nexus.Initiator("b"), nexus.ISID(0))
	one, other := dial(tool, [6]byte{0x80, 1}), dial(tool, [6]byte{0x80, 2})
	for _, k := range []define.Keeper{define.Keeper(nexus.Initiator("b")), define.SessionKeeper(tool, [6]byte{0x80, 1}), "nobody"} {
		if err := shutOut(ctx, own, "b", k.ID()); err != nil {
			t.Errorf("%s: %v", k, err)
		}
	}
	block := make([]byte, 512)
	for name, c := range map[string]struct {
		s   *iscsi.Session
		out bool
	}{"the own daemon": {own, false}, "the daemon": {daemon, true}, "a VM": {vm, false}, "the run": {one, true}, "another run": {other, false}} {
		if err := c.s.Write(ctx, 9, block); errors.Is(err, iscsi.ErrReservationConflict) != c.out || !c.out && err != nil {
			t.Errorf("%s writes: %v", name, err)
		}
	}
}

// namesOnly is a target that lists one registration without its ISID, as LIO does.
type namesOnly struct {
	name   string
	fenced iscsi.Port
}

func (n *namesOnly) Registrations(context.Context) ([]iscsi.Registration, uint32, error) {
	return []iscsi.Registration{{Port: iscsi.Port{Initiator: n.name, AnyISID: true}}}, 1, nil
}

func (n *namesOnly) Fence(_ context.Context, p iscsi.Port) error {
	n.fenced = p
	return nil
}

// TestShutOutAddsISID checks that the fence can log in as its victim. Otherwise it would send an
// ORDERED command, which can hang LIO.
func TestShutOutAddsISID(t *testing.T) {
	isid := [6]byte{0x80, 1}
	n := &namesOnly{name: nexus.OfRun(nexus.Initiator(nexus.Tool+"pc"), isid)}
	if err := shutOut(t.Context(), n, "b", define.Keeper(n.name).ID()); err != nil || n.fenced.ISID != isid {
		t.Errorf("fenced %+v: %v", n.fenced, err)
	}
}

// TestKeeps finds keepers among registered ports, also where a target tells names alone.
func TestKeeps(t *testing.T) {
	computer, isid := nexus.Initiator(nexus.Tool+"pc"), [6]byte{0x80, 1}
	run := nexus.OfRun(computer, isid)
	for _, c := range []struct {
		port   iscsi.Port
		keeper define.Keeper
		want   bool
	}{
		{iscsi.Port{Initiator: run, AnyISID: true}, define.Keeper(run), true},
		{iscsi.Port{Initiator: run, AnyISID: true}, define.Keeper(run + "0"), false},
		{iscsi.Port{Initiator: computer, ISID: isid}, define.SessionKeeper(computer, isid), true},
		{iscsi.Port{Initiator: computer, ISID: [6]byte{0x80, 2}}, define.SessionKeeper(computer, isid), false},
		{iscsi.Port{Initiator: computer, AnyISID: true}, define.SessionKeeper(computer, isid), true},
		{iscsi.Port{Initiator: computer, AnyISID: true}, define.Keeper(nexus.Initiator("b")), false},
		{iscsi.Port{Initiator: nexus.Initiator("b"), AnyISID: true}, define.Keeper(nexus.Initiator("b")), true},
		{nexus.Victim("b", 0), define.Keeper(nexus.Initiator("b")), false},
	} {
		if got := keeps(c.port, "b", c.keeper.ID()); got != c.want {
			t.Errorf("%+v is %s: %v", c.port, c.keeper, got)
		}
	}
}

// TestShutOutVM shuts a VM out of a real target's volume, on both hosts, and no other.
func TestShutOutVM(t *testing.T) {
	tg, ctx := startTarget(t, 64<<20), deadline(t)
	dial := func(host string, slot int) *iscsi.Session {
		return joined(ctx, t, tg, nexus.OfVM(host, slot), nexus.ISID(slot))
	}
	own := joined(ctx, t, tg, nexus.Initiator("a"), nexus.ISID(nexus.Daemon))
	here, there, other := dial("a", 3), dial("b", 3), dial("b", 4)
	for _, peer := range []string{"", "b", "gone"} {
		if err := shutOutVM(ctx, own, Login{Host: "a", Peer: peer}, 3); err != nil {
			t.Errorf("peer %q: %v", peer, err)
		}
	}
	for name, c := range map[string]struct {
		s   *iscsi.Session
		out bool
	}{"the own daemon": {own, false}, "the VM here": {here, true}, "the VM there": {there, true}, "another VM": {other, false}} {
		if err := c.s.Write(ctx, 9, make([]byte, 512)); errors.Is(err, iscsi.ErrReservationConflict) != c.out || !c.out && err != nil {
			t.Errorf("%s writes: %v", name, err)
		}
	}
}

// TestMember cuts a daemon's connection. It goes on, unless another host has shut it out meanwhile:
// then nothing that it had begun is written any more.
func TestMember(t *testing.T) {
	tg, ctx := startTarget(t, 64<<20), deadline(t)
	var m member
	s, err := iscsi.Dial(ctx, iscsi.Config{
		Portal: tg.Portal(), Target: tg.IQN(), User: targetUser, Secret: targetSecret, Initiator: nexus.Initiator("a"),
		OnReconnect: m.rejoin,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	m.joined.Store(true)
	if _, err := m.join(ctx, s); err != nil {
		t.Fatal(err)
	}
	s.Relogin(errors.New("the network is gone"))
	if err := s.Write(ctx, 9, make([]byte, 512)); err != nil {
		t.Errorf("after a new login: %v", err)
	}
	if in, err := s.Registered(ctx); err != nil || !in {
		t.Errorf("after a new login, it is registered: %v, %v", in, err)
	}
	other := joined(ctx, t, tg, nexus.Initiator("b"), nexus.ISID(nexus.Daemon))
	if err := other.Fence(ctx, s.Port()); err != nil {
		t.Fatal(err)
	}
	s.Relogin(errors.New("the network is gone"))
	if err := s.Write(ctx, 9, make([]byte, 512)); !errors.Is(err, iscsi.ErrFenced) {
		t.Errorf("what was begun before the fence: %v", err)
	}
}
