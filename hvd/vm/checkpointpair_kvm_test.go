package vm

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm/kvmtest"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/vdisk"
)

// smpPair is a guest that takes checkpoints, with both copies in this process. Each has a write
// cache of its own in front of the one disk.
type smpPair struct {
	t          testing.TB
	host       smp.KVM
	made       machine.Config
	processors smp.Processors
	cfg        Config
	world      *testRim

	primary   atomic.Pointer[smpCopy]
	secondary *smpCopy
	spare     *mem.Memory
	compared  uint64 // checkpoints that former secondaries have applied
}

// smpCopy is one of them, and its rim.
type smpCopy struct {
	*vdisk.Server
	m     *smp.Machine
	e     *Engine
	world *testRim
	live  atomic.Bool
	ctx   context.Context
	stop  context.CancelFunc
	ended chan error // of its loop
}

// newSMPPair starts a guest alone. load fills its memory.
func newSMPPair(t testing.TB, made machine.Config, cpus int, compare bool, load func(*smp.Machine) error) *smpPair {
	t.Helper()
	p := &smpPair{t: t, host: smp.KVM{System: kvmtest.OpenStock(t)}, made: made, world: newTestRim(t), cfg: Config{CompareMemory: compare}}
	host, err := p.host.SupportedCPUID()
	p.check(err)
	if vcpu.Emulated() && !*counted {
		p.cfg.Emulated()
	}
	p.made.Board.CPUs, p.processors = cpus, smp.Processors{Count: cpus, Leaves: smp.Leaves(made.Processor, host)}
	m := p.newMachine()
	p.processors = m.Processors
	p.check(load(m))
	first := p.newCopy(m)
	p.world.arrive = func(in event.Entry) { p.primary.Load().e.Input(in) }
	p.goLive(first, true)
	t.Cleanup(func() {
		if p.secondary != nil {
			p.secondary.halt()
			p.secondary.m.Close()
		}
		p.primary.Load().halt()
		p.primary.Load().m.Close()
		if p.spare != nil {
			p.spare.Close()
		}
	})
	return p
}

func (p *smpPair) check(errs ...error) {
	p.t.Helper()
	err := errors.Join(errs...)
	if errors.Is(err, ErrEnded) {
		err = errors.Join(err, <-p.primary.Load().ended)
	}
	if err != nil {
		p.t.Fatalf("%v\nconsole:\n%s", err, p.world.tail())
	}
}

func (p *smpPair) newMachine() *smp.Machine {
	made := p.made
	made.Memory, p.spare = p.spare, nil
	m, err := smp.New(p.host, made, p.processors)
	p.check(err)
	return m
}

func (p *smpPair) newCopy(m *smp.Machine) *smpCopy {
	c := &smpCopy{m: m, world: p.world}
	like := p.world.Server
	c.Server = &vdisk.Server{
		Disks: like.Disks, Names: like.Names, Online: like.Online, Refused: like.Refused, Tell: like.Tell, Note: like.Note, Logins: like.Logins,
		Look: func() { c.e.LookAtDisks() },
	}
	c.e = NewCheckpointing(m, c, p.cfg)
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

func (c *smpCopy) Effect(x board.Effect) {
	switch {
	case !c.live.Load():
	case x.Kind != board.DiskRequest:
		c.Say(func() {
			if c.live.Load() {
				c.world.say(x)
			}
		})
	case x.Request.Told:
		c.Left()
	default:
		c.Begin(c.ctx, x, func(done event.Entry) { c.e.Input(done) })
	}
}

// Pages implements Sink.
func (c *smpCopy) Pages(pages []int, page func(int) []byte) error {
	for _, p := range pages {
		copy(c.m.Memory.Page(p), page(p))
		c.m.Hashes().Note(p, c.m.Memory.Page(p))
	}
	return nil
}

// Snapshot implements Sink.
func (c *smpCopy) Snapshot(s *machine.Snapshot, _ event.Base) error { return c.m.Restore(s) }

func (c *smpCopy) feed(lsn uint64, batch []byte) { _ = c.e.Feed(lsn, batch) }

// halt ends a copy at once, and what it has asked the disk for.
func (c *smpCopy) halt() {
	c.live.Store(false)
	c.stop()
	if c.ended != nil {
		for range c.ended {
		}
	}
	c.Wait()
}

func (c *smpCopy) run(loop func() error) {
	ended := make(chan error, 1)
	c.ended = ended
	go func() {
		ended <- loop()
		close(ended)
	}()
}

func (p *smpPair) goLive(c *smpCopy, settled bool) {
	c.live.Store(true)
	c.Live(c.ctx, settled)
	c.e.Reissue()
	p.primary.Store(c)
	c.run(func() error { return c.e.Live(c.ctx) })
}

func (p *smpPair) follow(c *smpCopy, primary *Engine) {
	p.secondary = c
	c.run(func() error {
		return c.e.Replay(c.ctx, event.Base{}, func(received, verified uint64) { _ = primary.Ack(received, verified) })
	})
}

// until waits for a condition, and fails if either copy ends.
func (p *smpPair) until(what string, cond func() bool) {
	p.t.Helper()
	var follower chan error
	if p.secondary != nil {
		follower = p.secondary.ended
	}
	look, late := time.NewTicker(10*lookEvery), time.After(awaitLimit)
	defer look.Stop()
	for !cond() {
		select {
		case err := <-p.primary.Load().ended:
			p.check(errors.New("the primary has ended before "+what), err)
		case err := <-follower:
			p.check(errors.New("the secondary has ended before "+what), err)
		case <-late:
			p.check(errors.New("waited in vain for " + what))
		case <-look.C:
		}
	}
}

// protect gives the guest a secondary, as hvd/driver does.
func (p *smpPair) protect() {
	p.t.Helper()
	primary, known := p.primary.Load(), p.spare != nil
	c := p.newCopy(p.newMachine())
	_, err := primary.e.Seed(primary.ctx, c, func(page int, content []byte) bool {
		return known && [mem.PageSize]byte(c.m.Memory.Page(page)) == [mem.PageSize]byte(content)
	}, c.feed)
	p.check(err)
	p.follow(c, primary.e)
	var lsn uint64
	p.check(primary.e.Inside(primary.ctx, func() (err error) {
		lsn, err = primary.e.Gate(lockstep.Acked)
		return err
	}))
	var saved atomic.Bool
	primary.Saved(func() { saved.Store(true) })
	p.until("protection", func() bool { return saved.Load() && primary.e.Stats.Verified.Load() >= lsn })
}

// finish has the secondary apply the rest of its log, and returns it.
func (p *smpPair) finish() *smpCopy {
	p.t.Helper()
	c := p.secondary
	c.e.Consume()
	p.check(<-c.ended)
	p.secondary, p.compared = nil, p.compared+c.e.Stats.Checkpoints.Count.Load()
	return c
}

// failOver ends the primary wherever it is. The guest is unprotected afterwards.
func (p *smpPair) failOver() {
	p.t.Helper()
	dead := p.primary.Load()
	p.secondary.e.Consume() // the primary runs on for a moment, and is forgotten
	dead.halt()
	var err error
	p.spare, err = dead.m.CloseButMemory()
	p.check(err)
	p.goLive(p.finish(), false)
}

// switchOver exchanges the roles.
func (p *smpPair) switchOver() {
	p.t.Helper()
	old := p.primary.Load()
	var end atomic.Uint64
	p.check(old.e.Inside(old.ctx, func() error { return old.e.Pause(old.Idle, end.Store) }))
	p.until("the end of the log", func() bool { return end.Load() != 0 && old.e.Stats.Verified.Load() == end.Load() })
	next := p.finish()
	old.halt()
	follower := p.newCopy(old.m)
	p.check(next.e.Lead(follower.feed, false))
	p.follow(follower, next.e)
	p.goLive(next, true)
}

// checkpoints waits for so many more of them.
func (p *smpPair) checkpoints(n uint64) {
	p.t.Helper()
	count := &p.secondary.e.Stats.Checkpoints.Count
	want := count.Load() + n
	p.until("checkpoints", func() bool { return count.Load() >= want })
}
