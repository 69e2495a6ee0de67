package vmproc

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/nexus"
	"github.com/duet-ft/duet/hvd/registrant"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// writer is this copy as one that may write to the volume; driver.Volume.
type writer struct{ p *Process }

var (
	_ driver.Volume  = writer{}
	_ driver.Counter = writer{}
)

// aside runs f beside the loop. It has no time limit but the session's: a flush may take minutes,
// and a retry would only start it over. Its commands go before the guest's.
func (w writer) aside(f func(context.Context, *registrant.Copy)) {
	go func() { f(iscsi.Urgent(w.p.life), w.p.registrant(w.p.session)) }()
}

// Arbitrate implements driver.Volume.
func (w writer) Arbitrate(o pair.Arbiter, done func(pair.ArbiterDone)) {
	w.aside(func(ctx context.Context, c *registrant.Copy) {
		if o.Kind == pair.Swap && o.Old.Kind == pair.Pair && o.New.Kind == pair.Solo {
			w.p.giveWay(ctx, o.New.Epoch)
		}
		done(c.Arbitrate(ctx, o))
	})
}

// giveWay lets a better host win the race for a block. A retry doesn't wait again.
func (p *Process) giveWay(ctx context.Context, epoch uint64) {
	if p.raced.Swap(epoch) == epoch {
		return
	}
	for begun := time.Now(); ctx.Err() == nil && time.Since(begun) < p.handicap(); {
		time.Sleep(driver.Heartbeat)
	}
}

func (p *Process) handicap() time.Duration {
	rank := upkeep.Rank(p.rank.Load())
	switch {
	case p.signs.unanswered.Load(), p.cutOff != nil && p.cutOff():
		// A dead card starts the race before the daemon has noticed it.
		rank = upkeep.CutOff
	case rank == upkeep.Ailing && p.peerSilence() < 2*driver.Heartbeat:
		return 0 // hosts that hear each other hand the VM over afterwards
	}
	return rank.Handicap()
}

// Fence implements driver.Volume.
func (w writer) Fence(done func(error)) {
	w.aside(func(ctx context.Context, c *registrant.Copy) { done(c.Fence(ctx, c.Peer)) })
}

// Register implements driver.Volume. This copy has nothing under way there: it has never been live, or its guest stood still when it left.
func (w writer) Register(done func(error)) {
	w.aside(func(ctx context.Context, c *registrant.Copy) { done(c.Session.Join(ctx)) })
}

// Renew implements driver.Counter.
func (w writer) Renew(o pair.Renew, done func(pair.Renewed)) {
	go func() { done(w.p.counter.Renew(iscsi.Urgent(w.p.life), o)) }()
}

// ReadCounter implements driver.Counter.
func (w writer) ReadCounter(o pair.ReadCounter, done func(pair.Counted)) {
	w.aside(func(ctx context.Context, _ *registrant.Copy) { done(w.p.counter.Read(ctx, o)) })
}

// Regain implements driver.Volume.
func (w writer) Regain() { go w.p.regain(w.p.life) }

// registrant is this copy, by its session with the volume.
func (p *Process) registrant(s *iscsi.Session) *registrant.Copy {
	other := ""
	if link := p.peer.Load(); link != nil && link.cfg != nil {
		other = nexus.Initiator(link.cfg.Name)
	}
	c := &registrant.Copy{
		Peer: other, Atomic: !p.splitsSwaps,
		Session: s, Arbiter: p.arbiter, Self: p.self(), Incarnation: p.incarnation,
		State: func() registrant.State {
			s := p.copy.Get()
			return registrant.State{Block: s.Block, Wrote: s.Wrote}
		},
		Lost: func(b pair.Block) {
			go p.call(func(d *driver.Driver) { d.Lost(b) }) // the loop may wait for the volume
		},
		Forgotten: func() {
			p.emit(api.Event{Kind: api.EventVolume, Reason: api.ReasonStorageRestarted})
		},
		Complain: p.complain,
		Oust:     s.Oust,
	}
	if g := p.guard.Load(); g != nil {
		c.Guard = g
	}
	return c
}

// rejoin lets this copy write again after a new login, if it still may; iscsi.Config.OnReconnect.
func (p *Process) rejoin(ctx context.Context, s *iscsi.Session) error {
	return p.registrant(s).Rejoin(ctx)
}

var errUnregistered = errors.New("the target has this session's registration no more")

// regain has rejoin decide about a live copy whose write was refused. The block may say that the VM is this host's: an
// administrator has cleared the reservations, or a preemption came late.
func (p *Process) regain(ctx context.Context) {
	p.regaining.Lock() // a second caller waits for the first one's login, and finds the session registered
	defer p.regaining.Unlock()
	if in, err := p.session.Registered(iscsi.Urgent(ctx)); err == nil && !in {
		p.session.Relogin(errUnregistered)
	}
}

// logins is vdisk.Server.Logins: it counts the session's logins and failed flushes.
func (p *Process) logins() uint64 {
	if p.session == nil {
		return 0
	}
	return p.session.Losses()
}

// refused tells the protocol that the volume has refused a write, and has this copy write again if it still may.
func (p *Process) refused(ctx context.Context) {
	select {
	case p.calls <- func(d *driver.Driver) { d.Step(pair.Faulted{Fault: pair.Refused}) }:
	default: // it is said again, and the loop may be waiting for this request's end
	}
	p.regain(ctx)
}
