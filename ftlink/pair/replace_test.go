package pair

import (
	"testing"
	"time"
)

// lone drives one machine whose peer is silent, on a volume of its own.
type lone struct {
	m     *Machine
	block Block
	now   time.Duration
	outs  []Output
}

func newLone(t *testing.T, self, peer HostID, block Block) *lone {
	t.Helper()
	m, err := New(Config{Self: self, Peer: peer, VM: UUID{1}}, uint64(self)+100)
	if err != nil {
		t.Fatal(err)
	}
	return &lone{m: m, block: block}
}

// run lets time pass, and carries out what the machine asks of the volume.
func (l *lone) run(d time.Duration) {
	for end := l.now + d; l.now < end; l.now += 10 * time.Millisecond {
		l.step(Tick{l.now})
	}
}

func (l *lone) step(in Input) {
	l.outs = l.m.Step(in)
	for _, o := range l.outs {
		switch o := o.(type) {
		case Arbiter:
			answer := ArbiterDone{Op: o.Op, Answer: Current, Block: l.block}
			if o.Kind == Swap && o.Old == l.block {
				l.block = o.New
				answer.Answer, answer.Block = Swapped, o.New
			}
			l.step(answer)
		case ReadCounter:
			l.step(Counted{Op: o.Op})
		case Fence:
			l.step(FenceDone{})
		}
	}
}

// TestReplacedHostStaysOff is about a host whose place another one has taken: the block says PAIR with two others.
func TestReplacedHostStaysOff(t *testing.T) {
	const a, old, fresh = 1, 2, 3
	for self, starts := range map[HostID]bool{a: true, old: false, fresh: true} {
		peer := HostID(a)
		if self == a {
			peer = fresh
		}
		l := newLone(t, self, peer, Block{VM: UUID{1}, Kind: Pair, Epoch: 5, Owner: a, Secondary: fresh, Seed: Seed{Incarnation: 9, N: 1}})
		l.run(time.Minute)
		if got := l.m.Role() != Standby; got != starts {
			t.Errorf("host %v starts the VM of hosts %v and %v: %v, want %v", self, HostID(a), HostID(fresh), got, starts)
		}
	}
	l := newLone(t, old, a, Block{VM: UUID{1}, Kind: Pair, Epoch: 5, Owner: a, Secondary: fresh, Seed: Seed{Incarnation: 9, N: 1}})
	l.run(5 * time.Second)
	l.step(Command{ForceStart})
	l.run(time.Second)
	if l.m.Role() != Alone {
		t.Errorf("a user who knows that both are off can't start the VM: %v", l.m.Role())
	}
}

// TestReplacedAfterReset has a guest's host die for good before it starts the guest anew, and another host take its place: that one
// isn't in the block, and would never start it.
func TestReplacedAfterReset(t *testing.T) {
	const dead, self, fresh = 1, 2, 3
	l := newLone(t, self, fresh, Block{VM: UUID{1}, Kind: Pair, Epoch: 5, Owner: dead, Secondary: self, Seed: Seed{Incarnation: 9}})
	for seq := uint64(1); l.now < time.Minute && l.m.Role() != Alone; seq++ {
		l.step(Received{Direct, Message{VM: UUID{1}, From: fresh, Incarnation: 7, Seq: seq, Role: Standby, Epoch: 5}})
		l.run(50 * time.Millisecond)
	}
	if l.m.Role() != Alone {
		t.Errorf("the VM is never started: %v", l.m.Role())
	}
}

// TestReplace has a guest that runs alone meet another peer, which it seeds then.
func TestReplace(t *testing.T) {
	const a, old, fresh = 1, 2, 3
	l := newLone(t, a, old, Block{VM: UUID{1}, Kind: Solo, Epoch: 5, Owner: a})
	if err := l.m.Replace(fresh); err == nil {
		t.Error("a copy that isn't live was given another peer")
	}
	l.run(5 * time.Second)
	if l.m.Role() != Alone {
		t.Fatalf("role %v", l.m.Role())
	}
	for _, bad := range []HostID{0, a} {
		if err := l.m.Replace(bad); err == nil {
			t.Errorf("host %v became the peer of host %v", bad, HostID(a))
		}
	}
	if err := l.m.Replace(fresh); err != nil {
		t.Fatal(err)
	}
	standby := func(from HostID, seq uint64) Received {
		return Received{Direct, Message{VM: UUID{1}, From: from, Incarnation: uint64(from), Seq: seq, Role: Standby, Epoch: 5}}
	}
	l.step(LinkUp{Incarnation: old})
	for seq := range uint64(20) {
		l.run(10 * time.Millisecond)
		l.step(standby(old, seq+1))
	}
	if l.m.Role() != Alone {
		t.Fatalf("the old peer still counts: %v", l.m.Role())
	}
	l.step(LinkUp{Incarnation: fresh})
	l.step(standby(fresh, 1))
	if l.m.Role() != Seeding {
		t.Errorf("the new peer isn't seeded: %v", l.m.Role())
	}
	if err := l.m.Replace(old); err == nil {
		t.Error("a copy that seeds its peer was given another one")
	}
}

// TestHeirFollowsPeer: a host names no heir until it has a partner, and names the new one when that is replaced.
func TestHeirFollowsPeer(t *testing.T) {
	const self, nobody, first, second = 1, 3, 5, 7
	m, err := New(Config{Self: self, Peer: nobody, Nobody: nobody, VM: UUID{1}, Counter: true}, 100)
	if err != nil {
		t.Fatal(err)
	}
	l := &lone{m: m, block: Block{VM: UUID{1}, Kind: Free, Epoch: 1}}
	l.run(time.Second)
	l.step(Command{Start})
	l.run(time.Minute)
	if l.block.Epoch != 2 || l.block.HasHeir() || m.lease.until != 0 {
		t.Fatalf("without a partner: %+v, lease until %v", l.block, m.lease.until)
	}
	for _, peer := range []HostID{first, second, nobody} {
		if err := m.Replace(peer); err != nil {
			t.Fatal(err)
		}
		l.run(time.Second)
		for _, h := range []HostID{first, second, nobody} {
			if l.block.Heir(h) != (h == peer && h != nobody) {
				t.Errorf("with peer %v, %v is the heir: %v", peer, h, l.block.Heir(h))
			}
		}
		if leased := m.lease.until != 0; leased != (peer != nobody) || m.Role() != Alone {
			t.Errorf("with peer %v: %v, lease until %v", peer, m.Role(), m.lease.until)
		}
	}
}

// TestOnlyTheHeirInherits: a host that was replaced still takes the owner for its peer. The owner's lease may rest on another host's echoes.
func TestOnlyTheHeirInherits(t *testing.T) {
	const owner, heir, replaced = 1, 3, 5
	for self, starts := range map[HostID]bool{heir: true, replaced: false} {
		m, err := New(Config{Self: self, Peer: owner, VM: UUID{1}, Counter: true}, 100)
		if err != nil {
			t.Fatal(err)
		}
		l := &lone{m: m, block: Block{VM: UUID{1}, Kind: Solo, Epoch: 5, Owner: owner, Nonce: Nonce{Incarnation: 9, N: heirBits(heir) | 1}}}
		l.run(time.Minute)
		if got := l.block.Owner == self; got != starts {
			t.Errorf("host %v starts the VM: %v, want %v", self, got, starts)
		}
	}
}

// TestLateAnswerIsNoLease: a process stands still while its write of the counter is under way, and gets the answer before its next tick. The write
// may have landed after the heir's last read.
func TestLateAnswerIsNoLease(t *testing.T) {
	s := reach(t, Alone, LevelVerified)
	s.tick(2 * time.Second)
	s.step(Renewed{Op: s.m.lease.renewing, Err: errDown})
	s.tick(5 * time.Second)
	s.step(Renewed{Op: s.m.lease.renewing, Err: errDown})
	s.tick(500 * time.Millisecond)
	op := s.m.lease.renewing
	if op == 0 {
		t.Fatal("no write of the counter is under way")
	}
	s.step(Renewed{Op: op})
	outs := s.last
	s.step(Tick{s.now + 4*time.Second})
	closed := false
	for _, o := range append(outs, s.last...) {
		closed = closed || o == Gate{GateClosed}
		if _, ok := o.(Lease); ok {
			t.Errorf("%v", o)
		}
	}
	if !closed {
		t.Errorf("the gate stays open: %v", s.last)
	}
}

// TestHeardOwnerRestartsTheWait: the counter has stood for long while the owner was heard, and so had a lease by echoes. When it falls silent, all of the
// wait is still to come.
func TestHeardOwnerRestartsTheWait(t *testing.T) {
	s := reach(t, Standby, LevelVerified)
	still := s.counts(0)
	for range 5 {
		s.endure(9*time.Second, still)
		s.hear(Alone, Seed{}, 20)
	}
	if s.endure(10*time.Second, still); s.m.role != Standby {
		t.Fatalf("%v within 10 s of a heartbeat", s.m.role)
	}
	if s.endure(3*time.Second, still); s.m.role != Starting {
		t.Fatalf("%v after 13 s", s.m.role)
	}
}

// TestHeirOutlivesThePairing replaces a dead host whose VM hasn't been started again yet.
func TestHeirOutlivesThePairing(t *testing.T) {
	const dead, self, fresh, stranger = 1, 3, 5, 7
	for _, heir := range []HostID{self, stranger} {
		l := newLone(t, self, fresh, Block{VM: UUID{1}, Kind: Solo, Epoch: 5, Owner: dead, Nonce: Nonce{N: heirBits(heir)}})
		l.m.cfg.Counter = true
		if l.run(9 * time.Second); l.m.Role() != Standby {
			t.Error("the VM starts within its owner's lease")
		}
		if l.run(5 * time.Second); (l.m.Role() == Alone) != (heir == self) || l.m.Orphaned() == (heir == self) {
			t.Errorf("with heir %v, the role is %v; orphaned: %t", heir, l.m.Role(), l.m.Orphaned())
		}
	}
}

func TestSecondaryIsPendingUntilTheBlockNamesIt(t *testing.T) {
	const self, primary = 1, 3
	seed := Seed{Incarnation: 7, N: 2}
	l := newLone(t, self, primary, Block{VM: UUID{1}, Kind: Pair, Epoch: 5, Owner: primary, Secondary: self, Seed: Seed{Incarnation: 7, N: 1}})
	for _, in := range []Input{Tick{}, LinkUp{Incarnation: 7}, SeedBegin{Seed: seed}, Seeded{Seed: seed}} {
		l.step(in)
	}
	for seq, role := range []Role{Gating, Pairing, Primary} {
		l.step(Received{Direct, Message{VM: UUID{1}, From: primary, Incarnation: 7, Seq: uint64(seq + 1), Role: role, Seed: seed}})
		if l.m.Pending() == (role == Primary) {
			t.Errorf("a %v whose peer is %v: pending %t", l.m.Role(), role, l.m.Pending())
		}
	}
}
