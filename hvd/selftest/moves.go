package selftest

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/vm"
)

// smpCopy is a copy of an smpGuest; vm.Sink.
type smpCopy struct {
	loop
	m *smp.Machine
}

func (g *smpGuest) newCopy(m *smp.Machine) *smpCopy {
	var c vm.Config
	if vcpu.Emulated() {
		c.Emulated()
	}
	return &smpCopy{loop{e: vm.NewCheckpointing(m, &g.console, c)}, m}
}

// Pages implements vm.Sink.
func (c *smpCopy) Pages(pages []int, page func(int) []byte) error {
	for _, p := range pages {
		copy(c.m.Memory.Page(p), page(p))
		c.m.Hashes().Note(p, c.m.Memory.Page(p))
	}
	return nil
}

// Snapshot implements vm.Sink.
func (c *smpCopy) Snapshot(s *machine.Snapshot, _ event.Base) error { return c.m.Restore(s) }

// feed fails only once a failover has ended the log.
func (c *smpCopy) feed(lsn uint64, batch []byte) { _ = c.e.Feed(lsn, batch) }

func (c *smpCopy) follow(primary *vm.Engine) {
	ack := func(received, verified uint64) { _ = primary.Ack(received, verified) } // a console takes all
	c.run(func(ctx context.Context) error { return c.e.Replay(ctx, event.Base{}, ack) })
}

func (c *smpCopy) close() {
	if c != nil {
		c.halt()
		c.m.Close()
	}
}

// protect gives the guest a secondary.
func (g *smpGuest) protect(ctx context.Context) error {
	m, err := smp.New(g.host, g.made, g.processors)
	if err != nil {
		return err
	}
	if g.secondary = g.newCopy(m); g.populate {
		if err := m.Track(); err != nil {
			return err
		}
	}
	e := g.primary.e
	zero := func(page int, _ []byte) bool { return g.primary.m.Memory.IsZero(page) }
	stats, err := e.Seed(ctx, g.secondary, zero, g.secondary.feed)
	if err != nil {
		return fmt.Errorf("state transfer: %w\nthe guest's console:\n%s", err, g.console.tail())
	}
	g.used = stats.Used
	g.secondary.follow(e)
	return e.Inside(ctx, func() error {
		_, err := e.Gate(lockstep.Acked)
		return err
	})
}

// endLog stops both copies, the secondary behind the last checkpoint that it has got.
func (g *smpGuest) endLog() error {
	g.secondary.e.Consume()
	<-g.secondary.ended
	g.primary.halt()
	stats := &g.primary.e.Stats.Checkpoints
	median, p99 := stats.Pauses.Quantiles()
	g.medians.Note(median)
	g.p99s.Note(p99)
	g.moves, g.checkpoints = g.moves+1, g.checkpoints+stats.Count.Load()
	return g.secondary.err
}

// switchOver compares all memory of the copies, and exchanges their roles.
func (g *smpGuest) switchOver(ctx context.Context) error {
	var end atomic.Uint64
	e := g.primary.e
	err := e.Inside(ctx, func() error { return e.Pause(func() bool { return true }, end.Store) })
	if err == nil {
		err = g.await(ctx, func() bool { return end.Load() != 0 && e.Stats.Verified.Load() == end.Load() })
	}
	if err == nil {
		err = g.endLog()
	}
	if err == nil {
		g.high, err = identical(g.primary.m.Memory, g.secondary.m.Memory)
	}
	if err != nil {
		return err
	}
	g.primary, g.secondary = g.secondary, g.newCopy(g.primary.m)
	if err := g.primary.e.Lead(g.secondary.feed, false); err != nil {
		return err
	}
	g.secondary.follow(g.primary.e)
	g.primary.run(g.primary.e.Live)
	return nil
}

// failOver ends the primary wherever it is.
func (g *smpGuest) failOver(context.Context) error {
	if err := g.endLog(); err != nil {
		return err
	}
	defer g.primary.close()
	g.primary, g.secondary = g.secondary, nil
	g.primary.run(g.primary.e.Live)
	return nil
}

// identical compares every bit, and counts the pages above 4 GiB that are in use.
func identical(a, b *mem.Memory) (high int, _ error) {
	for p := range a.Pages() {
		if !bytes.Equal(a.Page(p), b.Page(p)) {
			return 0, difference(a, b, p)
		}
		if p >= mem.LowMax/mem.PageSize && !a.IsZero(p) {
			high++
		}
	}
	return high, nil
}
