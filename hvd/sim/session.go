package sim

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/registrant"
)

// ctx never ends: each command of a simulated volume is answered in bounded time.
var ctx = context.Background()

// session is a process' session with the volume, as far as the real code uses it.
type session struct {
	t      *thread
	daemon bool   // it is the host's own, and not the VM's
	login  uint64 // the only one to use; 0: the process' newest
	doubt  bool   // a COMPARE AND WRITE ended with an error
	fences bool   // it is about to shut the other host out
	free   uint64 // when the other host's copy was seen not to be registered
}

var (
	_ registrant.Session = (*session)(nil)
	_ iscsi.Reservations = (*session)(nil)
	_ arbiter.Blocks     = (*session)(nil)
)

// port is the session's in the volume's tables.
func (s *session) port() int {
	if s.daemon {
		return daemon + s.t.p.host
	}
	return s.t.p.host
}

// run has a command take effect.
func (s *session) run(k kind, do func() error) error {
	return s.runTask(k, func(*task) error { return do() })
}

func (s *session) runTask(k kind, do func(*task) error) error {
	p, login := s.t.p, s.login
	if login == 0 {
		login = p.online
	}
	c := command{p: p, port: s.port(), login: login, kind: k, most: soon}
	return s.t.await(func(done func(error)) { p.w.volume.take(c, do, done) })
}

// registrant is the real code that says whether a process may write.
func (p *process) registrant(s *session) *registrant.Copy {
	c := &registrant.Copy{
		Session: s, Arbiter: &arbiter.Executor{Blocks: s, Size: arbiter.MinSize, VM: vmID, Settle: s.Settle}, Self: hostID(p.host), Incarnation: p.incarnation,
		State: func() registrant.State {
			now := p.now.Get()
			return registrant.State{Block: now.Block, Wrote: now.Wrote}
		},
		Lost: func(b pair.Block) {
			login := p.login
			p.after(0, func() {
				if p.login == login {
					p.call(func(d *driver.Driver) { d.Lost(b) })
				}
			})
		},
		Complain: func(error) {}, Oust: s.Oust, Peer: p.w.ports[1-p.host].Initiator, Atomic: !p.w.volume.lio() || p.w.bugs.firstWins,
	}
	if p.w.bugs.oneName {
		c.Oust = nil
	}
	if !p.w.older[p.host] {
		c.Guard = p.guard(s)
	}
	return c
}

// Arbitrate implements driver.Volume.
func (p *process) Arbitrate(o pair.Arbiter, done func(pair.ArbiterDone)) {
	p.start(func(t *thread) {
		s := &session{t: t}
		self := p.registrant(s)
		arbitrate := self.Arbitrate
		if p.w.bugs.actsEarly && o.Kind == pair.Read {
			arbitrate = self.Arbiter.Do
		}
		o.Flush = o.Flush && !p.w.bugs.neverProbes
		begun := p.w.now
		answer := arbitrate(ctx, o)
		if p.w.bugs.swapTimesOut && p.w.now-begun > 5*time.Second {
			answer = pair.ArbiterDone{Op: o.Op, Err: context.DeadlineExceeded}
		}
		if p.w.bugs.noReadBack && s.doubt {
			answer = pair.ArbiterDone{Op: o.Op, Answer: pair.Swapped}
		}
		done(answer)
	})
}

// Fence implements driver.Volume.
func (p *process) Fence(done func(error)) {
	if p.w.bugs.fenceAfterLive {
		p.after(0, func() { done(nil) })
		p.after(300*time.Millisecond, func() { p.shutOut(func(error) {}) })
		return
	}
	if p.w.bugs.fenceAfterBoot && p.inherits {
		p.after(0, func() { done(nil) })
		p.after(2*time.Second, func() { p.shutOut(func(error) {}) })
		return
	}
	p.shutOut(done)
}

func (p *process) shutOut(done func(error)) {
	p.start(func(t *thread) { done(p.registrant(&session{t: t}).Fence(ctx, p.w.ports[1-p.host].Initiator)) })
}

// Register implements driver.Volume.
func (p *process) Register(done func(error)) {
	p.start(func(t *thread) { done((&session{t: t}).Join(ctx)) })
}

// Regain implements driver.Volume.
func (p *process) Regain() {
	if p.online == 0 || p.w.bugs.neverRegistered {
		return
	}
	login := p.login
	p.start(func(t *thread) {
		s := &session{t: t, login: login}
		if in, err := s.Registered(ctx); err == nil && !in && p.login == login {
			p.logIn()
		}
	})
}

// logIn begins a session, which ends the host's earlier one with all its commands (RFC
// 7143, 6.3.5, session reinstatement), and finds out whether this copy may write.
func (p *process) logIn() {
	p.w.order++
	login := p.w.order
	p.login, p.online = login, 0
	p.start(func(t *thread) {
		s := &session{t: t, login: login}
		for p.login == login {
			err := t.await(func(done func(error)) { p.w.volume.logIn(p, p.host, login, done) })
			switch {
			case err != nil, p.now.Get().Wrote && p.w.bugs.neverRejoins:
			case p.now.Get().Wrote && p.w.bugs.joinsBlindly:
				err = s.Join(ctx)
			default:
				err = p.registrant(s).Rejoin(ctx)
			}
			switch {
			case p.login != login || errors.Is(err, iscsi.ErrFenced):
				return // there is a newer one, or this copy ends
			case err == nil:
				p.online = login
				return
			}
			t.sleep(p.w.between(20*time.Millisecond, 200*time.Millisecond))
		}
	})
}

// Read reads the arbiter block.
func (s *session) Read(_ context.Context, _ uint64, p []byte) error {
	v := s.t.p.w.volume
	return s.run(reads, func() error {
		if s.doubt && v.w.chance(50) {
			return errUnreachable
		}
		copy(p, v.block)
		return nil
	})
}

// Sync has all that was written before survive a loss of the volume's power.
func (s *session) Sync(context.Context) error {
	v := s.t.p.w.volume
	return s.run(flushes, func() error { return v.sync(s.t.p, s.port()) })
}

// worthSwapping is what the real session finds out before a COMPARE AND WRITE.
func (s *session) worthSwapping(old []byte, read func([]byte) error) (bool, error) {
	return iscsi.Registrant{Reservations: s}.WorthSwapping(ctx, old, read, s.t.p.w.wall)
}

// CompareAndWrite may lose the reply, the command, or let the command take
// effect long after the initiator gave up.
func (s *session) CompareAndWrite(_ context.Context, _ uint64, old, new []byte) (swapped bool, err error) {
	v := s.t.p.w.volume
	w, p := v.w, s.t.p
	if w.bugs.trustsOwnBlock && bytes.Equal(old, new) {
		return true, nil
	}
	if worth, err := s.worthSwapping(old, func(now []byte) error { return s.Read(ctx, 0, now) }); !worth || err != nil {
		return false, err
	}
	err = s.runTask(swaps, func(t *task) error {
		if !v.loseReplies || w.chance(30) {
			if swapped = v.compareAndWrite(p, t.found, old, new); swapped && v.swapped != nil {
				v.swapped(s.t.p.host)
				v.swapped = nil
			}
			return nil
		}
		switch {
		case w.chance(40):
			v.compareAndWrite(p, t.found, old, new)
		case w.chance(50):
			w.count.LateSwaps++
			starts := v.starts
			w.after(w.between(time.Millisecond, 2*time.Second), func() {
				if v.starts == starts { // else it ended with its connection
					v.compareAndWrite(p, v.block, old, new)
				}
			})
		}
		w.count.LostReplies++
		return errReplyLost
	})
	s.doubt = s.doubt || err != nil
	return swapped, err
}
