// Package registrant keeps a copy of a VM among those that may write to the volume, and other copies out.
//
// # Place
//
// A VM's process (hvd/vmproc) has its session with the volume do what is here: when it logs in again, for each operation on
// the arbiter block, and to fence. hvd/sim does the same with a simulated volume. It imports ftlink/{arbiter,pair}, hvd/iscsi and hvd/nexus.
//
// # What a target forgets
//
// The volume has a reservation "write exclusive, registrants only". Many targets forget registrations and reservation when they
// restart, and with them who was fenced. The first that joins again shuts out all others. So each session joins again by itself
// when it is back, before any command is issued anew: what it had under way before has ended with its old connection.
package registrant

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
)

// Session is what an iscsi.Session offers for reservations.
type Session interface {
	Port() iscsi.Port
	Registered(context.Context) (bool, error)
	Registrations(context.Context) ([]iscsi.Registration, uint32, error)
	Join(context.Context) error
	Leave(context.Context) error
	Fence(context.Context, iscsi.Port) error
}

// State is what a copy is at a moment.
type State struct {
	Block pair.Block // the newest that the protocol knows
	Wrote bool       // the guest's writes may be under way, or wait to be issued again
}

// Copy is one copy of a VM. Its methods may be called concurrently; they wait for the volume.
type Copy struct {
	Session     Session
	Arbiter     *arbiter.Executor // by the same session
	Self        pair.HostID
	Incarnation uint64
	State       func() State
	Lost        func(pair.Block) // the VM is another host's by this block: the copy has to end, and its session does
	Complain    func(error)      // nil does nothing
	// Forgotten is told when the target had forgotten this copy, which may write again now; nil does nothing.
	Forgotten func()
	// Oust ends the session of another copy: iscsi.Oust. If it is nil, copies that share their
	// host's initiator name are preempted instead, and swaps rely on Settle alone.
	Oust func(context.Context, iscsi.Port) error
	// Settle is Arbiter.Settle where that is nil.
	Settle func(context.Context) error
	// Peer is the other host's initiator name; empty if there is none.
	Peer string
	// Atomic says that swaps need no Oust on this target; see iscsi.Session.SplitsSwaps.
	Atomic bool
	// Guard keeps the copy off a volume that has gone back in time; nil: nothing does.
	Guard Guard
}

// Guard is hvd/internal/stamp's.
type Guard interface {
	// Verify fails unless the volume has all that it has acknowledged to this copy.
	Verify(context.Context) error
	// Arbitrate runs do, which carries out the operation.
	Arbitrate(_ context.Context, _ pair.Arbiter, do func() pair.ArbiterDone) pair.ArbiterDone
}

func (c *Copy) verify(ctx context.Context) error {
	if c.Guard == nil {
		return nil
	}
	return c.Guard.Verify(ctx)
}

// bound says that this copy may not register without a look at the block: its guest's writes may be under way, or it has won the block and may begin
// to write at any moment. The other host may have taken the VM since, and its fence finds nobody on a target that has forgotten this copy.
func (c *Copy) bound() bool {
	s := c.State()
	return s.Wrote || s.Block.Kind == pair.Solo && s.Block.Nonce.Incarnation == c.Incarnation
}

// executor is the Arbiter with its Settle and Drain.
func (c *Copy) executor() *arbiter.Executor {
	x := *c.Arbiter
	if x.Settle == nil {
		x.Settle = c.Settle
	}
	if c.Oust != nil && !c.Atomic {
		x.Drain = c.drain
	}
	return &x
}

// drain ends the sessions of the VM's other copies, which waits for their swaps. They log in again.
func (c *Copy) drain(ctx context.Context) error {
	rivals, _, err := c.rivals(ctx, c.Peer)
	if err != nil {
		return err
	}
	return iscsi.OustAll(ctx, rivals, c.Oust)
}

// Rejoin lets the copy write again after a new login, if it still may: iscsi.Config.OnReconnect. With ErrFenced, it may not.
func (c *Copy) Rejoin(ctx context.Context) error {
	if err := c.verify(ctx); err != nil {
		return err
	}
	if !c.bound() {
		return retried(c.Session.Join(ctx)) // nothing of it waits to be written
	}
	in, err := c.Session.Registered(ctx)
	if err != nil {
		return retried(err)
	}
	if !in { // either the target has forgotten, or this host was fenced
		if err := c.stillOurs(ctx); err != nil {
			return err
		}
		if err := c.Session.Join(ctx); err != nil {
			return retried(err)
		}
	}
	// A host that takes the VM over changes the block first and fences then. So if the block is this host's while it is registered, a
	// fence is yet to come, and will hit. A copy that joined before, and lost its connection then, has to look at the block, too.
	err = c.stillOurs(ctx)
	switch {
	case errors.Is(err, iscsi.ErrFenced) && !nexus.Shares(c.Session.Port()): // else the target may take it for the host's leaving
		c.Complain(c.Session.Leave(ctx))
	case in && (errors.Is(err, arbiter.ErrCorrupt) || errors.Is(err, arbiter.ErrBlank)):
		return nil // a damaged block tells nothing, and a fence would have ended the registration
	case err == nil && !in && c.Forgotten != nil:
		c.Forgotten()
	}
	return err
}

// stillOurs reads the arbiter block. If the VM isn't this host's any more, the copy ends, and with ErrFenced the session,
// so that nothing which the guest has asked for is written late.
func (c *Copy) stillOurs(ctx context.Context) error {
	b, err := c.Arbiter.Read(ctx)
	if errors.Is(err, arbiter.ErrOther) { // the VM was deleted, and where its disks were are another one's
		c.Lost(pair.Block{VM: c.Arbiter.VM, Kind: pair.Free, Epoch: c.State().Block.Epoch + 1})
		return iscsi.ErrFenced
	}
	if err != nil {
		return retried(err)
	}
	if b.Owner == c.Self || b.Nonce.Incarnation == c.Incarnation { // this copy wrote the block, by a switchover or to stop the VM: nothing waits
		return nil
	}
	c.Lost(b)
	return iscsi.ErrFenced
}

// retried has a session try again after an error that would end it for good.
func retried(err error) error {
	if errors.Is(err, iscsi.ErrFenced) || errors.Is(err, iscsi.ErrReservationConflict) {
		return errors.New(err.Error())
	}
	return err
}

// Arbitrate carries out an operation on the arbiter block. A copy that was never live has sent no write that could still
// land, so it may register anew, should a fence have taken its key; a live one may not.
func (c *Copy) Arbitrate(ctx context.Context, op pair.Arbiter) pair.ArbiterDone {
	if c.Guard == nil {
		return c.arbitrate(ctx, op)
	}
	return c.Guard.Arbitrate(ctx, op, func() pair.ArbiterDone { return c.arbitrate(ctx, op) })
}

func (c *Copy) arbitrate(ctx context.Context, op pair.Arbiter) pair.ArbiterDone {
	if op.Kind == pair.Swap && !c.State().Wrote {
		c.Complain(c.Session.Join(ctx))
	}
	done := c.executor().Do(ctx, op)
	if done.Answer != pair.Current || done.Block == c.State().Block && !op.Flush {
		return done
	}
	b, err := c.lasting(ctx, done.Block)
	if err != nil {
		return pair.ArbiterDone{Op: op.Op, Err: err}
	}
	done.Block = b
	return done
}

// lasting has a block that the protocol doesn't know yet survive a loss of the volume's power, before anybody acts on it:
// the host that wrote it may have died before that. It returns what is there then. A read may find what a swap, still under way, has written; it
// counts only behind a Settle, as in arbiter.Executor.
func (c *Copy) lasting(ctx context.Context, b pair.Block) (pair.Block, error) {
	for {
		err := c.Arbiter.Blocks.Sync(ctx)
		switch {
		case !errors.Is(err, iscsi.ErrReservationConflict):
		case !c.bound():
			err = errors.Join(c.Session.Join(ctx), c.Arbiter.Blocks.Sync(ctx))
		case b.Nonce.Incarnation != c.Incarnation:
			return b, nil // it was fenced, which comes behind the sync of the block that says why
		}
		if err != nil {
			return b, err
		}
		if settle := c.executor().Settle; settle != nil {
			if err := settle(ctx); err != nil {
				return b, err
			}
		}
		now, err := c.Arbiter.Read(ctx)
		if err != nil || now == b {
			return now, err
		}
		b = now
	}
}

// Fence shuts every other copy of this VM out of the volume: that of the peer, an initiator's name ("": there is none), and
// those of hosts that aren't the peer any more. Of these, one may be live that a user takes for dead.
// Each boot and takeover passes here before its first write, so this also verifies the volume.
func (c *Copy) Fence(ctx context.Context, peer string) error {
	err := c.shutOut(ctx, peer)
	if errors.Is(err, iscsi.ErrFenced) { // a preemption that came late; nothing of this copy waits to be written
		if err = c.stillOurs(ctx); err == nil {
			err = errors.Join(c.Session.Join(ctx), c.shutOut(ctx, peer))
		}
	}
	if err != nil {
		return err
	}
	return c.verify(ctx)
}

func (c *Copy) shutOut(ctx context.Context, peer string) error {
	rivals, list, err := c.rivals(ctx, peer)
	if err != nil {
		return err
	}
	for _, p := range rivals {
		if err := c.exclude(ctx, p, list); err != nil {
			return err
		}
		list = nil // that fence has changed it
	}
	return nil
}

// rivals returns the ports of the VM's copies on other hosts, and the list that has them.
func (c *Copy) rivals(ctx context.Context, peer string) ([]iscsi.Port, []iscsi.Registration, error) {
	list, _, err := c.Session.Registrations(ctx)
	if err != nil {
		return nil, nil, err
	}
	port := c.Session.Port()
	slot, ok := nexus.Slot(port.ISID)
	if !ok {
		return nil, nil, fmt.Errorf("the session of %s isn't a VM's", port.Initiator)
	}
	own, _, _ := nexus.Holder(port.Initiator)
	other, _, _ := nexus.Holder(peer)
	return nexus.Copies(list, own, other, slot), list, nil
}

// Succeed makes an end to what an earlier process of this host may have under way for the VM, if it had the other one of the two names by which a host
// logs in for a VM. With the same name, the login has done that.
func (c *Copy) Succeed(ctx context.Context) error {
	list, _, err := c.Session.Registrations(ctx)
	if err != nil {
		return err
	}
	port := c.Session.Port()
	slot, _ := nexus.Slot(port.ISID)
	own, _, _ := nexus.Holder(port.Initiator)
	for _, p := range nexus.Copies(list, "", "", slot) {
		if host, _, _ := nexus.Holder(p.Initiator); host != own || strings.EqualFold(p.Initiator, port.Initiator) {
			continue
		}
		if err := c.exclude(ctx, p, nil); err != nil {
			return err
		}
	}
	return nil
}

// exclude shuts one other copy out. One that shares its host's name logs in again when its session was ended, and finds out by the
// block that it may not write any more; where nobody gets in by its name, it has to be preempted with all that the host has.
// list is nil, or the registrations as they were just read.
func (c *Copy) exclude(ctx context.Context, p iscsi.Port, list []iscsi.Registration) error {
	if nexus.Shares(p) && c.Oust != nil {
		err := c.Oust(ctx, p)
		if !iscsi.Barred(err) {
			return err
		}
		c.Complain(fmt.Errorf("as %s: %w", p.Initiator, err))
	} else if s, ok := c.Session.(listFencer); ok {
		return s.FenceListed(ctx, p, list)
	}
	return c.Session.Fence(ctx, p)
}

// listFencer is a Session that can spare a takeover one command.
type listFencer interface {
	FenceListed(context.Context, iscsi.Port, []iscsi.Registration) error
}
