package driver

import (
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// Loop runs functions with a driver, one after the other, in the order in which they are handed in. Any goroutine may hand one
// in: that is how others reach a driver, which belongs to the loop.
type Loop func(func(*Driver))

// tell gives the protocol an input.
func (l Loop) tell(in pair.Input) { l(func(d *Driver) { d.Step(in) }) }

// Driver carries out what the protocol of one copy decides. Only functions that its loop runs are given one.
type Driver struct {
	cfg    Config
	heir   interface{ OwnerLives() bool } // the machine, if it tells that
	inputs []pair.Input                   // that the protocol is to be given
	busy   bool                           // the outputs of one are being carried out
	now    time.Duration

	guest   guest
	attempt uint64        // counts boots
	cancel  func()        // gives the present boot up
	toSeed  *pair.Seed    // of a seeding that waits for the guest to boot
	shut    bool          // nothing of the guest's may leave
	mode    pair.GateMode // that the protocol has asked for last
	gates   uint64        // counts changes of what effects wait for
	wrote   bool          // see Status
	over    bool          // see Over

	channel *channel // of the stream that the protocol knows, or nil
	carrier *channel // of the present seeding, and of the log behind it
	reports *reports

	laggard   lockstep.Laggard
	progress  progress
	decisions []decision    // commands whose end isn't decided yet
	stood     time.Duration // since when the peer's guest stands still for a switchover, as far as this copy knows; 0: it doesn't
}

// Status is what a copy is, for other goroutines.
type Status struct {
	Role       pair.Role
	Block      pair.Block // the newest that the protocol knows
	Protected  bool
	Wrote      bool // the guest's writes may be under way, or wait to be issued again
	Over       bool // see Driver.Over
	OwnerLives bool // see pair.Machine.OwnerLives
	Pending    bool // see pair.Machine.Pending
	Orphaned   bool // see pair.Machine.Orphaned
	// Durable and Seed are pair.Machine's DurableEpoch and CurrentSeed.
	Durable uint64
	Seed    pair.Seed
	Guest   any // as Host made it: a Live or a Replica, whose methods are the loop's; nil: there is none
}

// Published is the newest status.
type Published struct {
	atomic.Pointer[Status]
	lease atomic.Int64 // see Leased; 0: for ever
}

// Get returns it.
func (p *Published) Get() Status {
	if s := p.Load(); s != nil {
		return *s
	}
	return Status{Role: pair.Standby}
}

// New returns a driver. Nothing happens before the first Tick.
func New(cfg Config) *Driver {
	d := &Driver{cfg: cfg}
	d.heir, _ = cfg.Machine.(interface{ OwnerLives() bool })
	d.laggard.Limit = cfg.MaxStall
	d.reports = &reports{loop: cfg.Loop}
	d.publish()
	return d
}

// wholeMachine has the methods of a pair.Machine that came after Machine was released.
type wholeMachine interface {
	Pending() bool
	Orphaned() bool
	DurableEpoch() uint64
}

// publish tells the other goroutines what this copy is.
func (d *Driver) publish() {
	m, was := d.cfg.Machine, d.cfg.Status.Load()
	var guest any
	switch g := &d.guest; {
	case g.live != nil:
		guest = g.live
	case g.replica != nil:
		guest = g.replica
	}
	now := Status{Role: m.Role(), Block: m.Block(), Protected: m.Protected(), Wrote: d.wrote, Over: d.over, Guest: guest}
	if d.heir != nil {
		now.OwnerLives = d.heir.OwnerLives()
	}
	if whole, ok := m.(wholeMachine); ok {
		now.Pending, now.Orphaned = whole.Pending(), whole.Orphaned()
		now.Durable, now.Seed = whole.DurableEpoch(), m.CurrentSeed()
	}
	if was == nil || *was != now {
		d.cfg.Status.Store(new(now))
	}
}

// Over says that this copy's life has come to its end: its process has to end, and its session with the volume. The next
// process starts from nothing.
func (d *Driver) Over() bool { return d.over }

// End ends this copy's life; see Over.
func (d *Driver) End() {
	d.over = true
	d.publish()
}

// Role is the copy's.
func (d *Driver) Role() pair.Role { return d.cfg.Machine.Role() }

// Unprotected reports whether a user wants the VM to run without a secondary.
func (d *Driver) Unprotected() bool {
	m, ok := d.cfg.Machine.(interface{ Unprotected() bool }) // Machine is released, and can't grow
	return ok && m.Unprotected()
}

// Need says whether the VM runs alone and is to get a secondary, and whether only pair.Admit is
// missing for that.
func (d *Driver) Need() (wantsSecondary, awaitsTurn bool) {
	m, ok := d.cfg.Machine.(interface {
		WantsSecondary() bool
		AwaitsTurn() bool
	})
	return ok && m.WantsSecondary(), ok && m.AwaitsTurn()
}

// Tick has the protocol look at the clock. It comes at least twice a heartbeat.
func (d *Driver) Tick() {
	d.now = d.cfg.Now()
	d.Step(pair.Tick{Now: d.now})
	d.watch()
	if p, ok := d.reports.take(); ok {
		d.Step(p)
	}
}

// Step gives the protocol an input, and carries out what it asks for. An input that comes meanwhile is taken after that.
func (d *Driver) Step(in pair.Input) {
	if d.busy {
		d.inputs = append(d.inputs, in)
		return
	}
	if d.over {
		return
	}
	d.busy = true
	d.step(in)
	for n := 0; n < len(d.inputs) && !d.over; n++ {
		d.step(d.inputs[n])
	}
	clear(d.inputs)
	d.inputs, d.busy = d.inputs[:0], false
}

func (d *Driver) step(in pair.Input) {
	before := d.cfg.Machine.Role()
	out := d.cfg.Machine.Step(in)
	after := d.cfg.Machine.Role()
	if _, heard := in.(pair.Received); !heard || len(out) > 0 { // of those there are most; a tick comes soon
		d.publish()
	}
	if r := d.guest.replica; r != nil && before == pair.Consuming && after == pair.Secondary {
		r.GoOn() // this change of role ends what pair.Consume began
	}
	for _, o := range out {
		d.carryOut(o)
	}
	if len(d.decisions) > 0 {
		d.settle(transition{before, in, out})
	}
}

// carryOut does what the protocol asks for. It only starts what may take long: the answer comes by the loop.
func (d *Driver) carryOut(o pair.Output) {
	loop := d.cfg.Loop
	switch o := o.(type) {
	case pair.Send:
		if o.Path == pair.Direct { // the protocol asks for both paths, and a message goes out on both at once
			// A process that ends gives up its session. Saying so keeps the peer from beginning a
			// state transfer to it, whose failure would postpone the one to the next process.
			o.Msg.VolumeLost = o.Msg.VolumeLost || d.over
			d.cfg.Network.Beat(o.Msg)
		}
	case pair.Arbiter:
		d.cfg.Volume.Arbitrate(o, func(in pair.ArbiterDone) { loop.answered(in, in.Err) })
	case pair.Fence:
		d.fence()
	case pair.Renew:
		d.cfg.Counter.Renew(o, func(in pair.Renewed) { loop.answered(in, in.Err) })
	case pair.ReadCounter:
		d.cfg.Counter.ReadCounter(o, func(in pair.Counted) { loop.tell(in) })
	case pair.Lease:
		d.lease(o.Until)
	case pair.Register:
		d.cfg.Volume.Register(func(err error) { loop.tell(pair.Registered{Op: o.Op, Err: err}) })
	case pair.StartSeed:
		d.startSeed(o.Seed)
	case pair.EndSeed:
		d.endSeed()
	case pair.Gate:
		d.gate(o.Mode)
	case pair.Consume:
		if r := d.guest.replica; r != nil {
			r.Consumed(func(lsn uint64) { loop.tell(pair.Consumed{LSN: lsn}) })
		}
	case pair.Seal:
		d.seal()
	case pair.Pause:
		d.pause(o.Op)
	case pair.Resume:
		d.resume()
	case pair.Yield:
		d.yield(o.Seed)
	case pair.TakeOver:
		d.takeOver(o.Seed)
	case pair.Reissue:
		d.reissue()
	case pair.GoLive:
		d.goLive()
	case pair.Boot:
		d.boot(o.Epoch)
	case pair.Announce:
		d.announce()
	case pair.Halt:
		d.halt()
	case pair.Event:
		d.cfg.Event(o)
	}
}

// answered gives the protocol the answer to a command that ended with err. If the volume has refused it, this copy was shut out, and Regain finds out
// why. The guest's writes don't always show that: they may be held until this very command succeeds.
func (l Loop) answered(in pair.Input, err error) {
	l(func(d *Driver) {
		if refused(err) && d.wrote {
			d.cfg.Volume.Regain()
		}
		d.Step(in)
	})
}
