package selftest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vm"
)

// follow gives the guest a secondary for so long, compares the two whole, and makes the secondary the guest.
func (g *guest) follow(ctx context.Context, length time.Duration, points bool, t *tally) (err error) {
	m, err := machine.New(g.sys, g.made)
	if err != nil {
		return err
	}
	s := &secondary{execution: execution{m: m}}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	primary := g.live
	exits := primary.e.Stats.Exits.Load()
	if err := errors.Join(m.Track(), primary.e.Blind(ctx, !points)); err != nil {
		return err
	}
	if err := s.seed(ctx, primary.e, g.engine); err != nil {
		return err
	}
	if err := g.work(ctx, length, &s.loop); err != nil {
		return err
	}
	if err := g.pause(ctx, s); err != nil {
		return err
	}
	primary.halt()
	if err := sameMemory(primary.m.Memory, m.Memory, g.made.Processor.XSAVE()); err != nil {
		return err
	}
	if _, err := s.e.Gate(lockstep.Open); err != nil {
		return err
	}
	stats := &primary.e.Stats
	*t = tally{t.takeovers + 1, t.exits + stats.Exits.Load() - exits, t.points + stats.Points.Load(), t.resyncs + stats.Resyncs.Load()}
	primary.close()
	g.live = &s.execution
	g.live.run(s.e.Live)
	return nil
}

// pause stops the guest as a switchover does, and lets the secondary execute the rest of the log. That compares CPU and devices.
func (g *guest) pause(ctx context.Context, s *secondary) error {
	var cut atomic.Bool
	e := g.live.e
	err := e.Do(ctx, func(*machine.Machine) error {
		return e.Pause(func() bool { return true }, func(uint64) { cut.Store(true) })
	})
	if err == nil {
		err = g.console.await(ctx, &g.live.loop, &s.loop, cut.Load)
	}
	if err != nil {
		return err
	}
	s.e.Consume()
	err = g.console.await(ctx, &g.live.loop, nil, func() bool {
		select {
		case <-s.ended:
			return true
		default:
			return false
		}
	})
	if err != nil {
		return err
	}
	return s.err
}

// sameMemory compares each page as the window over memory does, which leaves out the bits that a processor sets as it likes.
func sameMemory(a, b *mem.Memory, xsave bool) error {
	hash := (*mem.Memory).HashPage
	if xsave {
		hash = (*mem.Memory).HashPageOfXSAVE
	}
	for p := range a.Pages() {
		if hash(a, p) != hash(b, p) {
			return difference(a, b, p)
		}
	}
	return nil
}

// difference says where a page differs.
func difference(a, b *mem.Memory, p int) error {
	x, y, at := a.Page(p), b.Page(p), 0
	for x[at] == y[at] {
		at++
	}
	at &^= 15
	return fmt.Errorf("the secondary's memory differs at %#x: % x instead of % x", p*mem.PageSize+at, y[at:at+16], x[at:at+16])
}

// secondary is a copy of the guest in this process; vm.Sink.
type secondary struct {
	execution
	state *machine.Snapshot
	base  event.Base

	mu    sync.Mutex
	early []lockstep.Piece // log that came before there was an engine
}

// Pages implements vm.Sink.
func (s *secondary) Pages(pages []int, page func(int) []byte) error {
	for _, p := range pages {
		copy(s.m.Memory.Page(p), page(p))
	}
	return nil
}

// Snapshot implements vm.Sink.
func (s *secondary) Snapshot(state *machine.Snapshot, base event.Base) error {
	s.state, s.base = state, base
	return nil
}

// log takes a batch of the log.
func (s *secondary) log(lsn uint64, batch []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.e == nil {
		s.early = append(s.early, lockstep.Piece{LSN: lsn, Bytes: batch})
	} else if err := s.e.Feed(lsn, batch); err != nil {
		s.e.GiveUp()
	}
}

// seed copies a primary's state, and begins to follow its log. From then on, the primary's effects wait for this copy.
func (s *secondary) seed(ctx context.Context, primary *vm.Engine, engine func(*machine.Machine) *vm.Engine) error {
	if _, err := primary.Seed(ctx, s, nil, s.log); err != nil {
		return err
	}
	if err := s.m.Restore(s.state); err != nil {
		return err
	}
	var err error
	s.mu.Lock()
	s.e = engine(s.m)
	for _, p := range s.early {
		err = errors.Join(err, s.e.Feed(p.LSN, p.Bytes))
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	s.run(func(ctx context.Context) error {
		return s.e.Replay(ctx, s.base, func(received, verified uint64) { _ = primary.Ack(received, verified) }) // a console takes all
	})
	return primary.Do(ctx, func(*machine.Machine) error {
		_, err := primary.Gate(lockstep.Acked)
		return err
	})
}
