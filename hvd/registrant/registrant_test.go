package registrant

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/volume"
)

const hostA, hostB = pair.HostID(11), pair.HostID(13)

var vm = pair.UUID{1}

// free is what the arbiter block says at first.
var free = pair.Block{VM: vm, Kind: pair.Free, Epoch: 1, Nonce: pair.Nonce{Incarnation: 1}}

// after is a later block that host b has written.
func after(b pair.Block, kind pair.BlockKind, owner, secondary pair.HostID) pair.Block {
	n := pair.Block{VM: vm, Kind: kind, Epoch: b.Epoch + 1, Owner: owner, Secondary: secondary, Nonce: pair.Nonce{Incarnation: 2, N: b.Epoch}}
	if kind == pair.Pair {
		n.Seed = pair.Seed{Incarnation: 2, N: 1}
	}
	return n
}

// join makes host a's copy, which knows the block that is there, and host b's session, both registered.
func join(t *testing.T) (m *volume.Memory, c *Copy, state *State, b *volume.MemorySession) {
	t.Helper()
	m = volume.NewMemory(8, 512)
	a, b := m.SessionOf(nexus.Victim("a", 0)), m.SessionOf(nexus.Victim("b", 0))
	if err := errors.Join(b.Join(t.Context()), a.Join(t.Context()), a.Write(t.Context(), 0, arbiter.Encode(free, 512)), a.Sync(t.Context())); err != nil {
		t.Fatal(err)
	}
	state = &State{Block: free}
	c = &Copy{
		Session: a, Arbiter: &arbiter.Executor{Blocks: a, Size: 512, VM: vm}, Self: hostA, Incarnation: 1,
		State: func() State { return *state }, Lost: func(pair.Block) {}, Complain: func(error) {},
	}
	return m, c, state, b
}

// TestBlockOfDeadHost has a host write the arbiter block and die before it is synced. Once the other host has read that, the
// volume's loss of its power must not take it back: who knows a later epoch than the volume could never change the block again.
func TestBlockOfDeadHost(t *testing.T) {
	ctx := t.Context()
	m, c, state, b := join(t)
	next := after(free, pair.Pair, hostB, hostA)
	if ok, err := b.CompareAndWrite(ctx, 0, arbiter.Encode(free, 512), arbiter.Encode(next, 512)); err != nil || !ok {
		t.Fatal(ok, err)
	}
	if done := c.Arbitrate(ctx, pair.Arbiter{Op: 1, Kind: pair.Read}); done != (pair.ArbiterDone{Op: 1, Answer: pair.Current, Block: next}) {
		t.Fatalf("%+v", done)
	}
	m.Crash(nil)
	if now, err := c.Arbiter.Read(ctx); err != nil || now != next {
		t.Errorf("without power the volume went back to %v, %v", now, err)
	}

	state.Block = next
	last := after(next, pair.Solo, hostB, 0)
	if ok, err := b.CompareAndWrite(ctx, 0, arbiter.Encode(next, 512), arbiter.Encode(last, 512)); err != nil || !ok {
		t.Fatal(ok, err)
	}
	c.Session.(*volume.MemorySession).Fault = func(op volume.Op, _ uint64, _ int) volume.Fault {
		if op == volume.OpSync {
			return volume.LostRequest()
		}
		return volume.Fault{}
	}
	if done := c.Arbitrate(ctx, pair.Arbiter{Op: 2, Kind: pair.Read}); done.Answer != pair.Unknown || done.Err == nil {
		t.Errorf("a block that can't be synced is told: %+v", done)
	}
}

// TestBothWin has the target's fault let the other host win the same block a moment later: this one has lost it.
func TestBothWin(t *testing.T) {
	ctx := t.Context()
	_, c, _, b := join(t)
	ours, theirs := after(free, pair.Solo, hostA, 0), after(free, pair.Solo, hostB, 0)
	swap := pair.Arbiter{Op: 1, Kind: pair.Swap, Old: free, New: ours}
	c.Arbiter.Settle = func(context.Context) error { return b.Write(ctx, 0, arbiter.Encode(theirs, 512)) }
	if done := c.Arbitrate(ctx, swap); done != (pair.ArbiterDone{Op: 1, Answer: pair.Current, Block: theirs}) {
		t.Errorf("the other host wrote last: %+v", done)
	}
	away := errors.New("the volume is away")
	c.Arbiter.Settle = func(context.Context) error { return away }
	next := pair.Arbiter{Op: 2, Kind: pair.Swap, Old: theirs, New: after(theirs, pair.Solo, hostA, 0)}
	if done := c.Arbitrate(ctx, next); done != (pair.ArbiterDone{Op: 2, Err: away}) {
		t.Errorf("nobody knows who wrote last: %+v", done)
	}
	c.Arbiter.Settle = func(context.Context) error { return nil }
	if done := c.Arbitrate(ctx, next); done != (pair.ArbiterDone{Op: 2, Answer: pair.Swapped, Block: next.New}) {
		t.Errorf("asked again: %+v", done)
	}
}

// TestCopysOwnSettle has a program give Settle to the copy, and not to its arbiter.
func TestCopysOwnSettle(t *testing.T) {
	_, c, _, b := join(t)
	theirs := after(free, pair.Solo, hostB, 0)
	c.Settle = func(ctx context.Context) error { return b.Write(ctx, 0, arbiter.Encode(theirs, 512)) }
	swap := pair.Arbiter{Op: 1, Kind: pair.Swap, Old: free, New: after(free, pair.Solo, hostA, 0)}
	if done := c.Arbitrate(t.Context(), swap); done != (pair.ArbiterDone{Op: 1, Answer: pair.Current, Block: theirs}) {
		t.Errorf("the other host wrote last: %+v", done)
	}
}

// TestReadsUnsettled has a read find what one copy's swap has written, while the other copy's swap is under way, too. The second one counts.
func TestReadsUnsettled(t *testing.T) {
	ctx := t.Context()
	for _, of := range [][2]pair.HostID{{hostA, hostB}, {hostB, hostA}} {
		_, c, _, b := join(t)
		first, last := after(free, pair.Solo, of[0], 0), after(free, pair.Solo, of[1], 0)
		if ok, err := c.Arbiter.Blocks.CompareAndWrite(ctx, 0, arbiter.Encode(free, 512), arbiter.Encode(first, 512)); err != nil || !ok {
			t.Fatal(ok, err)
		}
		late := true
		c.Arbiter.Settle = func(context.Context) error {
			if !late {
				return nil
			}
			late = false
			return b.Write(ctx, 0, arbiter.Encode(last, 512))
		}
		if done := c.Arbitrate(ctx, pair.Arbiter{Op: 1, Kind: pair.Read}); done != (pair.ArbiterDone{Op: 1, Answer: pair.Current, Block: last}) {
			t.Errorf("host %v wrote last: %+v", of[1], done)
		}
	}
}

// TestFencedReads has a copy that was fenced learn why: it may not sync.
func TestFencedReads(t *testing.T) {
	ctx := t.Context()
	for _, wrote := range []bool{true, false} {
		_, c, state, b := join(t)
		state.Wrote = wrote
		next := after(free, pair.Solo, hostB, 0)
		ok, err := b.CompareAndWrite(ctx, 0, arbiter.Encode(free, 512), arbiter.Encode(next, 512))
		if err := errors.Join(err, b.Sync(ctx), b.Fence(ctx, c.Session.Port())); err != nil || !ok {
			t.Fatal(ok, err)
		}
		if done := c.Arbitrate(ctx, pair.Arbiter{Kind: pair.Read}); done.Answer != pair.Current || done.Block != next {
			t.Errorf("wrote %v: %+v", wrote, done)
		}
		if in, err := c.Session.Registered(ctx); err != nil || in == wrote {
			t.Errorf("wrote %v: registered %v, %v", wrote, in, err)
		}
	}
}

// TestRejoin lets a copy in again whose target has forgotten it, if the block says that the VM is its host's.
func TestRejoin(t *testing.T) {
	ctx := t.Context()
	ours, theirs, taken := after(free, pair.Solo, hostA, 0), after(free, pair.Solo, hostB, 0), after(free, pair.Pair, hostB, hostA)
	given, stopped := taken, after(free, pair.Free, 0, 0)
	given.Nonce.Incarnation, stopped.Nonce.Incarnation = 1, 1
	for _, c := range []struct {
		name  string
		block pair.Block
		state State
		was   bool // registered, when it lost the connection again
		in    bool
	}{
		{"never wrote", theirs, State{}, false, true},
		{"ours", ours, State{Wrote: true}, false, true},
		{"ours, and joined before", ours, State{Wrote: true}, true, true},
		{"the other host's", theirs, State{Wrote: true}, false, false},
		{"the other host's, and joined before", theirs, State{Wrote: true}, true, false},
		{"given away by this copy", given, State{Wrote: true}, false, true},
		{"stopped by this copy", stopped, State{Wrote: true}, true, true},
		{"taken, and seeded from there", taken, State{Wrote: true}, false, false},
	} {
		m, self, state, b := join(t)
		*state = c.state
		var lost pair.Block
		self.Lost = func(b pair.Block) { lost = b }
		m.Crash(nil)
		if err := errors.Join(b.Join(ctx), b.Write(ctx, 0, arbiter.Encode(c.block, 512))); err != nil {
			t.Fatal(err)
		}
		if c.was {
			if err := self.Session.Join(ctx); err != nil {
				t.Fatal(err)
			}
		}
		err := self.Rejoin(ctx)
		in, _ := self.Session.Registered(ctx)
		if in != c.in || errors.Is(err, iscsi.ErrFenced) == c.in || (lost == c.block) == c.in {
			t.Errorf("%s: registered %v, lost to %v, %v", c.name, in, lost, err)
		}
	}
}

// TestRejoinDeleted has a VM be deleted while one of its copies has lost the volume, with writes under way: they must not be issued again
// where another VM's disks are by now.
func TestRejoinDeleted(t *testing.T) {
	ctx := t.Context()
	_, self, state, b := join(t)
	state.Wrote = true
	var lost pair.Block
	self.Lost = func(b pair.Block) { lost = b }
	other := after(free, pair.Free, 0, 0)
	other.VM = pair.UUID{2}
	if err := b.Write(ctx, 0, arbiter.Encode(other, 512)); err != nil {
		t.Fatal(err)
	}
	if err := self.Rejoin(ctx); !errors.Is(err, iscsi.ErrFenced) || lost.Epoch <= state.Block.Epoch {
		t.Errorf("%v, lost to %v", err, lost)
	}
	if in, err := self.Session.Registered(ctx); in || err != nil {
		t.Errorf("registered %v, %v", in, err)
	}
}

// TestOust shuts out a copy that has its host's initiator name: by the end of its session, and by its registration where the target lets nobody in by
// that name. As long as the target has trouble itself, the copy isn't taken for shut out.
func TestOust(t *testing.T) {
	ctx := t.Context()
	for _, c := range []struct {
		answer error
		in     bool // still registered
		done   bool
	}{
		{nil, true, true},
		{&iscsi.LoginError{Class: 2, Detail: 2}, false, true},
		{&iscsi.LoginError{Class: 3, Detail: 1}, true, false},
	} {
		m, self, _, _ := join(t)
		port := iscsi.Port{Initiator: nexus.Initiator("b"), ISID: nexus.ISID(0)}
		other := m.SessionOf(port)
		if err := other.Join(ctx); err != nil {
			t.Fatal(err)
		}
		var ousted []iscsi.Port
		self.Oust = func(_ context.Context, p iscsi.Port) error {
			ousted = append(ousted, p)
			return c.answer
		}
		err := self.Fence(ctx, nexus.Initiator("b"))
		in, _ := other.Registered(ctx)
		if (err == nil) != c.done || in != c.in || !slices.Equal(ousted, []iscsi.Port{port}) {
			t.Errorf("login answered by %v: %v, registered %v, ousted %v", c.answer, err, in, ousted)
		}
	}
}

// TestSucceed has a VM's process take the place of one that had the other name, since the target's list of initiators has changed: that one's writes end,
// and neither the host's other VMs nor the other host are shut out.
func TestSucceed(t *testing.T) {
	ctx := t.Context()
	named, shared := nexus.Victim("a", 3), iscsi.Port{Initiator: nexus.Initiator("a"), ISID: nexus.ISID(3)}
	for _, c := range []struct{ before, now iscsi.Port }{{named, shared}, {shared, named}, {named, named}, {shared, shared}} {
		m := volume.NewMemory(8, 512)
		var ended []iscsi.Port
		self := &Copy{Session: m.SessionOf(c.now), Complain: func(error) {}, Oust: func(_ context.Context, p iscsi.Port) error {
			ended = append(ended, p)
			return nil
		}}
		before, others := m.SessionOf(c.before), []*volume.MemorySession{m.SessionOf(nexus.Victim("a", 4)), m.SessionOf(nexus.Victim("b", 3))}
		err := errors.Join(before.Join(ctx), others[0].Join(ctx), others[1].Join(ctx), self.Session.Join(ctx), self.Succeed(ctx))
		if err != nil {
			t.Fatal(err)
		}
		if in, _ := before.Registered(ctx); !in {
			ended = append(ended, c.before)
		}
		if over := slices.Equal(ended, []iscsi.Port{c.before}); over != (c.before != c.now) || len(ended) > 1 {
			t.Errorf("%s after %s: ended %+v", c.now.Initiator, c.before.Initiator, ended)
		}
		for _, o := range others {
			if in, err := o.Registered(ctx); !in || err != nil {
				t.Errorf("%s was shut out, too: %v", o.Port().Initiator, err)
			}
		}
	}
}

// TestWinnerLooksBeforeItJoins has a copy win the block and lose the volume before its guest has written. Its heir takes the VM, on a target that has
// forgotten the copy. Back again, the copy must not register: its guest may begin to write at any moment.
func TestWinnerLooksBeforeItJoins(t *testing.T) {
	ctx := t.Context()
	_, c, state, b := join(t)
	state.Block = pair.Block{VM: vm, Kind: pair.Solo, Epoch: 2, Owner: hostA, Nonce: pair.Nonce{Incarnation: c.Incarnation, N: 1}}
	theirs := after(state.Block, pair.Solo, hostB, 0)
	if err := errors.Join(c.Session.Leave(ctx), b.Write(ctx, 0, arbiter.Encode(theirs, 512))); err != nil {
		t.Fatal(err)
	}
	var lost pair.Block
	c.Lost = func(b pair.Block) { lost = b }
	err := c.Rejoin(ctx)
	if in, _ := c.Session.Registered(ctx); in || !errors.Is(err, iscsi.ErrFenced) || lost != theirs {
		t.Errorf("registered: %v; %v; lost to %v", in, err, lost)
	}
}
