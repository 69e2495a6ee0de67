package vmproc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/internal/textmode"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/usage"
	"github.com/duet-ft/duet/hvd/vcpu"
	"github.com/duet-ft/duet/hvd/vdisk"
	"github.com/duet-ft/duet/hvd/vm"
)

// guest is this host's execution of the VM: the machine, the engine that runs it, and the
// other ends of its devices. For the driver it is a driver.Replica, then a driver.Live.
type guest struct {
	painter textmode.Painter // of the goroutine that paints for its viewers

	*vm.Engine // once the machine is booted or restored
	p          *Process
	m          *machine.Machine // in lockstep, else nil
	smp        *smp.Machine     // in the other case
	made       machine.Config
	rim        *rim
	// accessed is what was done about accessed bits when the guest booted, here
	// or on the host that it came from.
	accessed  boot.Accessed
	booted    string // which kernel that was, and where its arguments come from
	ctx       context.Context
	cancel    context.CancelFunc
	base      event.Base                            // of the log that it follows
	follower  *driver.Follower                      // acknowledges that log; nil: the guest was booted here
	blind     atomic.Bool                           // the other host finds no points
	missed    atomic.Bool                           // it has missed one
	ended     chan struct{}                         // closed when the engine's present loop has returned; nil: none was started
	running   bool                                  // that loop is Live
	led       bool                                  // a switchover made this copy live
	peerReads atomic.Pointer[wire.CheckpointReader] // since a state transfer, either way
	replayed  error                                 // why Replay ended; once ended is closed
	seeding   context.CancelFunc
	sent      transferred   // of the state transfer under way
	given     atomic.Uint64 // reads whose data a secondary asked for
	inserting sync.Mutex    // see updateCD
}

var (
	_ driver.Replica = (*guest)(nil)
	_ driver.Live    = (*guest)(nil)
	_ driver.Saver   = (*guest)(nil)
)

// surround gives a guest its rim. It lives until it is stopped, also when the process is told to end.
func (p *Process) surround(g *guest) *guest {
	g.p = p
	g.peerReads.Store(new(wire.CheckpointReader))
	g.ctx, g.cancel = context.WithCancel(context.WithoutCancel(p.life))
	g.rim = newRim(p, g)
	g.serveDrive()
	g.rim.agents = g.newAgents()
	g.rim.disks.LongEpochs = g.made.Version() >= machine.WireSpeed && len(g.made.Board.Disks) <= vdisk.LongEpochDisks
	return g
}

// join gives it an engine, once its machine stands where it is to go on.
func (g *guest) join() {
	cfg := g.p.engineConfig()
	if g.smp != nil {
		g.Engine = vm.NewCheckpointing(g.smp, g.rim, cfg)
		return
	}
	cfg.Promises = cfg.Level == pair.LevelVerified && g.made.Version() >= machine.WireSpeed
	g.Engine = vm.New(g.m, g.rim, cfg)
}

// room says whether the host has room for a VM; see usage.Room.
func room(memory, free uint64) error {
	if err := usage.Room(memory, free); err != nil {
		return fmt.Errorf("the VM %w; give it less, or stop another one", err)
	}
	return nil
}

// engineConfig are the settings of a guest's engine on this host.
func (p *Process) engineConfig() vm.Config {
	c := vm.Config{Level: p.level(), SharedDisks: true, Leased: p.leased, Locator: p.by, CompareMemory: p.compare}
	if vcpu.Emulated() {
		c.Emulated()
	}
	return c
}

// inside runs f where the engine's loop stands still, or has ended.
func (g *guest) inside(f func() error) error {
	if g.running {
		err := g.Inside(g.p.life, f)
		if !errors.Is(err, vm.ErrEnded) {
			return err
		}
		g.running = false
	}
	return f()
}

// Replay implements driver.Replica.
func (g *guest) Replay(ended func(error)) {
	t := g.rim.ownPort()
	g.p.router.follow(t)
	go t.standBy()
	over := make(chan struct{})
	g.ended = over
	go func() {
		err := g.Engine.Replay(g.ctx, g.base, g.follower.Executed)
		g.replayed = err
		close(over)
		if err != nil && g.ctx.Err() == nil {
			g.tellDiverged(err)
			ended(err)
		}
	}()
}

// Consumed implements driver.Replica.
func (g *guest) Consumed(f func(lsn uint64)) { g.AskConsumed(f) }

// Steps implements driver.Replica.
func (g *guest) Steps() uint64 { return g.Stats.Position.Load() + g.Stats.Inputs.Load() }

// Close implements driver.Replica.
func (g *guest) Close() { g.Consume() }

// Finish implements driver.Replica.
func (g *guest) Finish() (driver.Live, error) {
	<-g.ended
	return g, g.replayed
}

// Reissue implements driver.Live.
func (g *guest) Reissue() {
	g.rim.goLive(g.led)
	g.p.news.reissued(g.Engine.Reissue())
}

// Lead implements driver.Live.
func (g *guest) Lead(log func(lsn uint64, batch []byte)) error {
	g.led = true
	g.SecondaryReads(smp.Reader(*g.peerReads.Load()))
	return g.Engine.Lead(log, g.blind.Load())
}

// Run implements driver.Live.
func (g *guest) Run(ended func(error)) {
	g.rim.goLive(g.led)
	releaseLinks := g.leadLinks()
	g.p.openNetwork(g)
	if g.ended != nil { // a former replica: the host's end of its streams is new
		g.Input(event.Entry{Kind: event.VsockReset})
	}
	g.rim.agents.Start(g.board().AgentPort())
	if variables := g.board().Variables(); variables != nil {
		g.rim.variables.begin(g.ctx, variables, g.p.extras.SaveVariables, func(err error) {
			g.p.note("", "the firmware's variables aren't saved yet: "+err.Error())
		})
	}
	if report, panicked := g.board().PanicReport(); panicked {
		g.rim.say(report)
	}
	if g.board().HasScreen() {
		g.Input(event.KeyOf(0, false)) // a key that was down on the other host would repeat for ever
	}
	over := make(chan struct{})
	g.ended, g.running = over, true
	unwatch := g.watch()
	go g.keepSizes(over)
	if m, _ := g.board().CD(g.drive()); m.Changes > 0 {
		go g.keepCD(m.Disc, over)
	}
	go func() {
		err := g.Live(g.ctx)
		releaseLinks()
		close(over)
		unwatch()
		g.rim.disks.Drain(g.ctx) // a guest that switches itself off has flushed, and was told that this is done
		g.rim.variables.drain(g.ctx)
		if g.ctx.Err() == nil {
			ended(g.judgeEnd(err))
		}
	}()
}

// Gate implements driver.Live.
func (g *guest) Gate(mode pair.GateMode) (lsn uint64, err error) {
	err = g.inside(func() (err error) {
		lsn, err = g.Engine.Gate(mode)
		return err
	})
	return lsn, err
}

// Saved implements driver.Saver. The disks call back with their lock held, maybe from the loop itself, whose queue may be full.
func (g *guest) Saved(f func()) { g.rim.disks.Saved(func() { go f() }) }

// EndLog implements driver.Live.
func (g *guest) EndLog() error {
	g.stopSeed()
	return g.inside(g.Engine.EndLog)
}

// Pause implements driver.Live.
func (g *guest) Pause(still func(lsn uint64)) error {
	idle := func() bool { return g.rim.disks.Idle() && g.rim.variables.idle() }
	return g.inside(func() error { return g.Engine.Pause(idle, still) })
}

// Resume implements driver.Live.
func (g *guest) Resume() error {
	return g.inside(func() error {
		g.Engine.Resume()
		return nil
	})
}

// Yield implements driver.Live. Packets that come in for the VM go to its new host, until the network has learnt where the VM is.
func (g *guest) Yield(f *driver.Follower) driver.Replica {
	p := g.p
	t := g.rim.port.Swap(nil) // it stays open for the replica
	p.router.follow(t)
	g.stop()
	p.router.relayLeft(g.Left())
	next := p.surround(&guest{m: g.m, smp: g.smp, made: g.made, accessed: g.accessed, booted: g.booted})
	next.rim.port.Store(t)
	next.blind.Store(g.blind.Load())
	next.peerReads.Store(g.peerReads.Load())
	next.rim.console.Continue(g.rim.console.History(nil)) // nothing waits: the guest stood still until all had left
	next.rim.disks.Changes = g.rim.disks.Changes
	next.join()
	next.follow(g.machine().Base(), f)
	return next
}

// follow has the guest follow the log that begins where it stands.
func (g *guest) follow(base event.Base, f *driver.Follower) {
	g.base, g.follower = base, f
	g.Follow(g.ctx, base, source{g, f})
}

// Halt implements driver.Replica and driver.Live. A guest that did something to the world leaves its memory to the process, which
// ends: a state transfer or a recording may still read it. That of a replica is kept for the next state transfer.
func (g *guest) Halt() {
	switch {
	case g.rim.live.Load():
		g.stop()
	case g.follower != nil:
		g.keep()
	default:
		g.stop()
		g.machine().Close()
	}
}

// keep destroys all but the memory. KVM frees a large guest's page tables for seconds, which the
// driver's loop doesn't wait for.
func (g *guest) keep() {
	g.stop()
	s := &g.p.spare
	s.closing.Lock()
	go func() {
		defer s.closing.Unlock()
		memory, err := g.machine().CloseButMemory()
		g.p.complain(errors.Join(err, s.put(memory, time.Now())))
	}()
}

func (g *guest) stopSeed() {
	if g.seeding != nil {
		g.seeding()
		g.seeding = nil
	}
}

func (g *guest) stop() {
	g.stopSeed()
	g.cancel()
	if g.ended != nil {
		<-g.ended
	}
	g.rim.close()
}

// guest is the VM's guest on this host, nil without one.
func (p *Process) guest() *guest {
	g, _ := p.copy.Get().Guest.(*guest)
	return g
}

// accessedNow is what was done about accessed bits in the kernel that runs now.
func (g *guest) accessedNow() boot.Accessed {
	if k, own := g.Kernel(); own {
		return boot.AccessedOf(k)
	}
	return g.accessed
}
