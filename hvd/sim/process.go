package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/mem"
)

// process is what runs on a host for the VM: the driver that ships, and around it what is simulated.
type process struct {
	parked bool // its machine was told so
	guarding

	w             *World
	host          int
	incarnation   uint64
	login         uint64 // the newest session with the volume
	online        uint64 // the same, once it may be used; 0: not yet
	failedFlushes uint64
	machine       *pair.Machine
	link          *driver.Link
	now           driver.Published // what the copy is
	alive         bool
	ticks         func() // tick, clock, turn and time, made once
	clocks        func()
	turns         func()
	times         func() time.Duration
	begun         time.Duration
	paused        bool
	deferred      []func() // while paused

	driver  *driver.Driver
	pulse   driver.Pulse
	calls   []func(*driver.Driver) // that the loop has yet to run
	hangs   time.Duration          // the loop hangs until then
	silent  time.Duration          // from then on nobody vouches for it
	looping bool                   // it runs one of them

	engine   *engine       // the guest, or nil
	stream   *stream       // nil: none
	half     bool          // a state transfer is on its way here
	farthest pair.Progress // of all seedings, for a mistake
	epoch    uint64        // the newest that the machine knew
	load     load
	counted  pair.Counted // the last read of the counter, for a mistake
	stamp    uint64       // of its last heartbeat, for another one
	inherits bool         // it last asked for the block as the heir

	unwanted  bool // it knows that a user wants no secondary
	outrun    bool // it has given up a state transfer, and no user has asked for one since
	parts     int  // that its host's daemon has yet to import of a disk
	importing bool // it does so, or is about to leave
	updating  bool // it changes the volume's table now
	frees     bool // it was told to stop the VM, and has asked for the block that says so, which may be written late
}

const tickEvery = 25 * time.Millisecond

// String names the process in a trace: its host, incarnation and role.
func (p *process) String() string {
	return fmt.Sprintf("%c/%d (%v)", 'a'+p.host, p.incarnation, p.machine.Role())
}

// hostID is a host's number in the protocol.
func hostID(host int) pair.HostID { return pair.HostID(0xa1 + 0x10*host) }

// startProcess runs a new process on a host that has none.
func (w *World) startProcess(h int) {
	if w.rollback.reported {
		return
	}
	w.order++
	cfg := w.timing()
	cfg.Self, cfg.Peer, cfg.VM, cfg.Level, cfg.Counter = hostID(h), hostID(1-h), vmID, w.level, !w.older[h]
	if w.impatient || w.bugs.impatient {
		cfg.SuspectAfter = 3
	}
	m, err := pair.New(cfg, w.order)
	if err != nil {
		w.fail("%v", err)
		return
	}
	p := &process{w: w, host: h, incarnation: w.order, machine: m, alive: true, begun: w.now}
	p.ticks, p.clocks, p.turns, p.times = p.tick, p.clock, p.turn, p.time
	p.memory = stamp.NewMemory(w.rollback.remembered[h])
	if w.bugs.hostsForget {
		p.memory = stamp.NewMemory(stamp.Proof{})
	}
	w.idleSince = [2]time.Duration{w.now, w.now}
	var counts driver.Counter
	if cfg.Counter {
		counts = p
	}
	p.driver = driver.New(driver.Config{
		Machine: decider{m, p}, Level: w.level, MaxStall: maxStall, Loop: p.call, Status: &p.now, Now: p.times,
		Host: p, Volume: p, Counter: counts, Network: p, Event: p.note, Trouble: p.trouble, Say: func(string) {},
	})
	p.link = p.driver.NewLink()
	w.hosts[h] = p
	w.log("%v starts", p)
	p.logIn()
	p.tick()
	if !w.older[h] {
		p.watchVolume()
	}
	if w.drained[h] {
		p.command(pair.Drain)
	}
	if w.parked[h] {
		p.park(true)
	}
	if p.unwanted = w.told[h]; p.unwanted && !w.bugs.forgetsUser {
		p.learnUnprotected(true)
	}
	p.clock()
	if w.Speed > 0 {
		p.startLoad()
	}
	w.network.dial()
}

// decider is the protocol's machine, which is watched, and whose inputs and outputs a mistake may change.
type decider struct {
	*pair.Machine
	p *process
}

// Step implements driver.Machine.
func (d decider) Step(in pair.Input) []pair.Output {
	p, bugs := d.p, &d.p.w.bugs
	if now, ok := in.(pair.Progress); ok && bugs.progressOfBefore {
		p.farthest = pair.Progress{
			Seed: d.CurrentSeed(), Received: max(now.Received, p.farthest.Received), Verified: max(now.Verified, p.farthest.Verified),
		}
		in = p.farthest
	}
	if heard, ok := in.(pair.Received); ok && bugs.echoUnheard && heard.Msg.Role == pair.Standby {
		heard.Msg.Successor = p.stamp
		in = heard
	}
	if in == (pair.Faulted{Fault: pair.TooBusy}) && bugs.retriesOutrun {
		in = pair.Faulted{Fault: pair.SeedFailed}
	}
	out := d.Machine.Step(in)
	p.noteEpochs(in, out)
	if bugs.keepsLease && d.Block().Kind == pair.Solo {
		out = slices.DeleteFunc(out, func(o pair.Output) bool { return o == pair.Lease{Until: pair.Forever} })
	}
	for _, o := range out {
		switch o := o.(type) {
		case pair.Send:
			p.stamp = o.Msg.Successor
			continue
		case pair.Renew, pair.ReadCounter, pair.Lease:
			continue
		case pair.Arbiter:
			if o.Kind == pair.Read {
				continue
			}
			if bugs.gateBeforeSolo && o.Old.Kind == pair.Pair {
				p.openEarly()
			}
		}
		if p.w.Trace != nil { // else its arguments would be made for nothing
			p.w.log("%v %v", p, o)
		}
	}
	p.checkMachine()
	return out
}

// openEarly lets effects go that should wait. The check of two open gates shall not be what finds it.
func (p *process) openEarly() {
	if e := p.engine; e != nil && e.live != nil {
		mode := e.gate.Mode()
		e.gate.Set(lockstep.Open)
		e.release()
		e.gate.Set(mode)
	}
}

// call has the loop run a function; driver.Loop.
func (p *process) call(f func(*driver.Driver)) {
	p.calls = append(p.calls, f)
	if !p.looping {
		p.do(p.turns)
	}
}

// turn runs what the loop has to run. A copy whose life is over ends, and the host's daemon starts the next one.
func (p *process) turn() {
	if p.looping || p.hangs > p.w.now {
		return
	}
	p.pulse.Turn(p.w.now)
	p.looping = true
	for n := 0; n < len(p.calls) && p.alive && !p.driver.Over(); n++ {
		p.calls[n](p.driver)
	}
	clear(p.calls)
	p.calls, p.looping = p.calls[:0], false
	if p.alive && p.driver.Over() && !p.w.bugs.outlivesHalt {
		p.kill(false)
		p.w.after(p.w.between(0, 100*time.Millisecond), func() {
			if p.w.hosts[p.host] == nil {
				p.w.startProcess(p.host)
			}
		})
	}
}

// step gives the protocol an input.
func (p *process) step(in pair.Input) { p.call(func(d *driver.Driver) { d.Step(in) }) }

// command is a user's.
func (p *process) command(v pair.Verb) {
	p.call(func(d *driver.Driver) { d.Command(v, func(error) {}) })
}

// learnUnprotected tells the role machine whether a user wants no secondary.
func (p *process) learnUnprotected(on bool) {
	verb := pair.Protect
	if on {
		verb = pair.Unprotect
	}
	p.call(func(d *driver.Driver) {
		if on && p.w.bugs.openUnprotected {
			p.openEarly()
		}
		p.unwanted = on
		d.Command(verb, func(error) {})
	})
}

// do runs a step of the process: never when it is dead, later when it is
// paused.
func (p *process) do(f func()) {
	switch {
	case !p.alive || p.w.err != nil:
	case p.paused:
		p.deferred = append(p.deferred, f)
	default:
		f()
	}
}

// after is do, later.
func (p *process) after(d time.Duration, f func()) { p.w.atIn(p.w.now+d, p, f) }

// gone says that the other host takes this process for dead.
func (p *process) gone() bool { return p == nil || p.paused || p.hangs > p.w.now && p.w.now > p.silent }

// awake says that do would run something now.
func (p *process) awake() bool { return p.alive && !p.paused && p.w.err == nil }

func (p *process) tick() {
	p.call((*driver.Driver).Tick)
	p.after(tickEvery, p.ticks)
}

// kill ends the process. When its host lives on, the other end of its stream
// is told.
func (p *process) kill(hostToo bool) {
	p.w.log("%v ends", p)
	p.alive = false
	p.w.noteGone(p.engine)
	p.w.hosts[p.host] = nil
	if s := p.stream; s != nil && !hostToo {
		s.reset(p.host)
	}
	if o := p.w.hosts[1-p.host]; o != nil && hostToo && (p.w.Deaths || p.w.chance(50)) { // after a panic the carrier stays
		o.after(2*driver.Heartbeat, func() { o.step(pair.CarrierLost{}) })
	}
}

func (p *process) pause(d time.Duration) {
	p.w.aimRollback(d)
	p.paused = true
	p.w.after(d, p.thaw)
}

func (p *process) thaw() {
	if !p.paused {
		return
	}
	p.w.log("%v thaws", p)
	p.paused = false
	p.w.idleSince[1-p.host] = p.w.now // the other host may hear this one, even if it is gone again before watch looks
	deferred := p.deferred
	p.deferred = nil
	for _, f := range deferred {
		p.do(f)
	}
}

// note counts the changes of role that a history met.
func (p *process) note(e pair.Event) {
	if p.w.Tell != nil {
		p.w.Tell(p.host, e)
	}
	p.checkEvent(e)
	p.checkBackoff(e)
	if e.From == e.Role {
		return
	}
	if e.Role == pair.Standby && e.From == pair.Starting { // else the block may still be swapped late
		delete(p.w.stopped, p.incarnation)
	}
	if e.From == pair.Standby {
		p.inherits = e.CauseReason == pair.ReasonOwnerDead
	}
	p.frees = p.frees || e.Role == pair.Stopping
	if e.From == pair.Standby && e.Kind != pair.AboutCommand && !p.frees { // it was told to stop a VM that ran elsewhere, or was off
		delete(p.w.stopped, p.incarnation)
	}
	if e.From == pair.Consuming && e.Role == pair.Secondary { // the same, as it turns out
		delete(p.w.stopped, p.incarnation)
	}
	p.w.atTheWorstMoment(e.Role)
	switch e.Role {
	case pair.Primary:
		p.w.count.Pairings++
	case pair.Pairing:
		p.w.checkCaughtUp(p.w.hosts[1-p.host])
	case pair.Seeding:
		p.w.count.Seedings++
		if p.unwanted {
			p.w.fail("%v makes a secondary, and a user wants none", p)
		}
	}
}

// trouble takes what the driver finds wrong. Guests end only by the faults of this world.
func (p *process) trouble(err error) {
	if p.w.Shutdowns && errors.Is(err, lockstep.ErrPowerOff) || p.w.damaged && errors.Is(err, checkpoint.ErrCorrupt) {
		return
	}
	if err != nil && !errors.Is(err, errMemory) && !errors.Is(err, lockstep.ErrDiverged) && !errors.Is(err, lockstep.ErrReset) {
		p.w.fail("%v: %v", p, err)
	}
}

// leads is the engine of the live guest whose log this copy follows, or nil.
func (p *process) leads() *engine {
	o := p.w.hosts[1-p.host]
	if o == nil || o.engine == nil || o.engine.send == nil || o.machine.CurrentSeed() != p.machine.CurrentSeed() {
		return nil
	}
	return o.engine
}

// Boot implements driver.Host.
func (p *process) Boot(epoch uint64, ready func(driver.Live, error)) (cancel func()) {
	given := false
	p.after(p.w.between(0, 200*time.Millisecond), func() {
		sound := p.w.OneAtATime || p.w.Keep != nil && len(p.w.Keep) == 0 // in a world without steps nothing breaks
		if !sound && p.w.now < p.w.faultTime && p.w.chance(10) {
			ready(nil, errMemory)
			return
		}
		e := p.newEngine(newGuest(epoch)) // also if nobody wants it any more
		e.guest.journal = p.w.Journal
		if e.cp != nil {
			e.guest.ram = make([]byte, pageCount*mem.PageSize)
		}
		if !given {
			p.engine = e
		}
		ready(e, nil)
	})
	return func() { given = true }
}

// errMemory is why a guest can't be booted at this moment.
var errMemory = errors.New("the host is out of memory")

// Receive implements driver.Host.
func (p *process) Receive(_ wire.SeedBegin, from driver.Stream) (driver.Arrival, error) {
	points, answers := true, !p.w.volume.plain
	f, err := wire.Control{Points: &points, Answers: &answers}.Frame()
	if err != nil {
		return nil, err
	}
	_ = from.Send(f)
	_ = from.Send(wire.Frame{Type: wire.TypeHave})
	p.half = true
	return arriving{p}, nil
}

// Packet implements driver.Host: clients send again what is lost.
func (p *process) Packet([]byte) {}

// Diverged implements driver.Host.
func (p *process) Diverged(driver.Stream, wire.Divergence) {}

// arriving is a guest whose state arrives; driver.Arrival.
type arriving struct{ p *process }

// Page implements driver.Arrival.
func (a arriving) Page(int, []byte) error {
	if p := a.p; p.w.bugs.promoteHalf {
		seed := p.machine.CurrentSeed()
		p.step(pair.Seeded{Seed: seed})
		p.step(pair.Progress{Seed: seed, Received: 1 << 40, Verified: 1 << 40})
	}
	return nil
}

// Restore implements driver.Arrival. The state's bytes are the number of a guest that the world keeps.
func (a arriving) Restore(state []byte, f *driver.Follower) (driver.Replica, error) {
	a.p.half = false
	a.p.engine = a.p.newEngine(a.p.w.states[state[0]].clone())
	a.p.engine.follow(f)
	return a.p.engine, nil
}

// Drop implements driver.Arrival.
func (a arriving) Drop() { a.p.half = false }

// Beat implements driver.Network.
func (p *process) Beat(m pair.Message) {
	if p.w.bugs.hidesLoss && m.Role == pair.Yielding {
		m.VolumeLost = false
	}
	_ = p.pulse.Beat(m, p.w.now, p.transmit)
}

// transmit sends a heartbeat over both paths.
func (p *process) transmit(m pair.Message) error {
	for path := pair.Direct; path <= pair.Management; path++ {
		p.w.network.send(p, path, &m)
	}
	return nil
}

// hang has the loop wait for something, as for a guest that is destroyed: heartbeats, the log and acknowledgements go on.
func (p *process) hang(d time.Duration) {
	p.hangs, p.silent = p.w.now+d, p.w.now+driver.Vouch
	var repeat func()
	repeat = func() {
		if p.w.now >= p.hangs {
			p.turn()
			return
		}
		if p.w.bugs.vouchesOn {
			p.pulse.Turn(p.w.now)
		}
		_ = p.pulse.Repeat(p.w.now, p.transmit)
		p.after(driver.Heartbeat/4, repeat)
	}
	repeat()
}

// Announce implements driver.Network.
func (p *process) Announce() { p.w.network.claims = p.host }

var (
	_ driver.Host    = (*process)(nil)
	_ driver.Volume  = (*process)(nil)
	_ driver.Network = (*process)(nil)
)
