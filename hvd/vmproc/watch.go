package vmproc

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/guestagent"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

const (
	// agentLimit bounds a question to the guest's agent, and portLimit a try of its port.
	agentLimit = 10 * time.Second
	portLimit  = 3 * time.Second
	// refreshLimit bounds a question for its addresses, which may have to wait for a freeze.
	refreshLimit = 2 * time.Minute
	// leavingFor is for how long after a press of its power button a guest that hangs isn't restarted: a user wants it off.
	leavingFor = time.Hour
)

// watcher looks at a guest while it runs on this host.
type watcher struct {
	p      *Process
	agents *guestagent.Agents
	// see says what the guest does, by its count of signs at the last look. restart has it started anew, and says whether that is under way.
	see     func(signs uint64) upkeep.Sight
	restart func(context.Context) bool
	end     func(api.Reason) upkeep.End // see guest.end

	upkeep.Watch
	signs       uint64
	panicked    bool // the guest's panic is in the record
	agent, port question
	addresses   question
}

// question is asked of a guest beside the looks, one at a time.
type question struct {
	under            sync.Mutex
	answered, silent atomic.Bool // since the last look
}

// ask begins a question unless one is under way. One that didn't go out has no outcome.
func (q *question) ask(ctx context.Context, limit time.Duration, ask func(context.Context) error) {
	if !q.under.TryLock() {
		return
	}
	go func() {
		defer q.under.Unlock()
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		switch err := ask(ctx); {
		case err == nil:
			q.answered.Store(true)
		case !errors.Is(err, vmsock.ErrDown):
			q.silent.Store(true)
		}
	}()
}

// watch looks at the guest until it is halted or stop is called, which waits for the last look.
func (g *guest) watch() (stop func()) {
	ctx, cancel := context.WithCancel(g.ctx)
	w := &watcher{p: g.p, agents: g.rim.agents, see: g.see, restart: g.restart, end: g.end}
	var running sync.WaitGroup
	running.Go(func() {
		defer w.publish(nil)
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if w.look(ctx, time.Since(g.p.begun)) {
				return
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// steady says that a live copy in this role lets its guest run, and can be told that it has ended.
func steady(role pair.Role) bool {
	return role == pair.Alone || role == pair.Seeding || role == pair.Gating || role == pair.Primary
}

// signs counts the guest's signs of life. After a panic it counts only those of a crash dump. A
// crash kernel may send that anywhere, and ticks while it waits. Without one, as in Windows, the dump
// goes to a disk, and a dead kernel may still take interrupts and answer pings.
func (g *guest) signs() uint64 {
	if report := g.rim.panic.Load(); report != nil {
		if crashKernel, _ := report.Panic(); !crashKernel {
			return g.Stats.DiskRead.Load() + g.Stats.DiskWritten.Load()
		}
	}
	return g.Stats.Ticks.Load() + g.rim.deeds.Load()
}

// see reads the guest's counters. Whether it is held up is asked only if it has shown no sign since before: to ask its disks has them write at once
// what they would still gather.
func (g *guest) see(before uint64) upkeep.Sight {
	s := upkeep.Sight{Clock: time.Duration(g.Stats.Clock.Load()), Panicked: g.rim.panic.Load() != nil, Signs: g.signs()}
	s.Excused = s.Signs == before && (!steady(g.p.copy.Get().Role) || g.p.volumeLost.Load() || g.HoldsBack() || !g.rim.disks.Idle())
	return s
}

// restart has the protocol end a guest that hangs or has panicked, as if that had reset itself, or
// had switched itself off if it is to stay off.
func (g *guest) restart(ctx context.Context) bool {
	done := make(chan bool, 1)
	end := func(d *driver.Driver) {
		if ctx.Err() != nil || !steady(d.Role()) {
			done <- false
			return
		}
		fault := pair.Reset
		if g.p.ended(g.end(api.ReasonGuestHung)) {
			fault = pair.Shutdown
		}
		d.Step(pair.Faulted{Fault: fault})
		done <- true
	}
	select {
	case g.p.calls <- end:
	case <-ctx.Done():
	}
	select {
	case begun := <-done:
		return begun
	case <-ctx.Done():
		return false
	}
}

// look looks once, and does what follows. It says that the guest is being restarted.
func (w *watcher) look(ctx context.Context, now time.Duration) (over bool) {
	p, c, s := w.p, &w.p.care, w.see(w.signs)
	if s.Panicked && !w.panicked {
		p.panicked(w.end(api.ReasonGuestPanic))
	}
	w.signs, w.panicked, s.Leaving = s.Signs, s.Panicked, c.leaving()
	s.AgentAnswered, s.AgentSilent, s.PortAnswered = w.agent.answered.Swap(false), w.agent.silent.Swap(false), w.port.answered.Swap(false)
	c.mu.Lock()
	rules, before, after := c.rules, c.record, c.record
	o := w.Look(now, rules, s, &after)
	if after != before {
		p.revise(after)
	}
	c.mu.Unlock()
	var hang *api.Hang
	if hung, silent, restartIn := w.Hung(rules, s); hung {
		hang = &api.Hang{Since: time.Now().Add(-silent).UTC(), RestartSeconds: restartIn}
	}
	w.publish(hang)
	if before.UpAtNS == 0 && after.UpAtNS != 0 {
		p.tell(api.ReasonGuestUp, "", "time", s.Clock.Round(time.Second))
	}
	if o.Hangs {
		p.tell(api.ReasonGuestHung, "")
	}
	if o.GoesOn {
		p.tell(api.ReasonGuestGoesOn, "")
	}
	if o.AskAgent {
		w.agent.ask(ctx, agentLimit, w.agents.Ping)
	}
	if o.AskAddresses {
		w.addresses.ask(ctx, refreshLimit, func(ctx context.Context) error { w.agents.Refresh(ctx); return nil })
	}
	// Whoever answers at the address of a disconnected VM is another machine, such as its original.
	if address, known := p.portAddress(rules); o.TryPort && known && !p.offline() {
		w.port.ask(ctx, portLimit, func(ctx context.Context) error { return p.warden.Knock(ctx, address) })
	}
	return o.Restart && w.restart(ctx)
}

// publish tells whoever asks that the guest hangs; nil: it doesn't. The time since which it does stays as it was told first.
func (w *watcher) publish(h *api.Hang) {
	c := &w.p.care
	c.mu.Lock()
	defer c.mu.Unlock()
	if h != nil && c.hung != nil {
		h.Since = c.hung.Since
	}
	c.hung = h
}

// portAddress is where the guest's port is tried, if that is known.
func (p *Process) portAddress(r upkeep.Rules) (_ netip.AddrPort, known bool) {
	a := r.Address
	if told := p.address.Load(); !a.IsValid() && told != nil {
		a = *told
	}
	return netip.AddrPortFrom(a, uint16(r.Port)), a.IsValid()
}

// leaving reports whether a user has pressed the power button lately.
func (c *care) leaving() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.pressed) < leavingFor
}

// press notes that a user has pressed the power button.
func (c *care) press() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pressed = time.Now()
}
