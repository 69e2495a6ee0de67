package sim

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/diskref"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/writecache"
)

const clockEvery = 80 * time.Millisecond

// engine runs a simulated guest as hvd/vm runs a real one, and is the other end of its disk and its network.
type engine struct {
	p     *process
	guest *guest
	over  bool // it was halted, or another engine has the guest
	ended func(error)
	cp    *checkpoints // nil: the guest runs in lockstep

	follower *driver.Follower
	replay   replay // of a replica

	live     *lockstep.Primary[effect] // nil: a replica
	runs     bool                      // or stands still for a switchover
	gate     lockstep.Gate[effect]
	send     func(lsn uint64, batch []byte) // nil: nobody follows
	transfer *driver.Transfer               // under way, or nil
	tracker  diskref.Tracker
	keeper   diskref.Keeper
	still    still
	outlet   writecache.Outlet
	wrote    [keyCount]record                     // that the guest was told is written
	began    [keyCount][clientCount]time.Duration // when the guest began to write a key's record for a client
	writes   bool                                 // what is there may go to the volume
	led      bool                                 // a switchover made this copy live
	told     uint64                               // changes of which the secondary heard that the volume has them
	inflight int                                  // disk requests that the guest waits for
	freezes  time.Duration                        // its process freezes for so long once it has sent the next log that an effect waits for
}

var (
	_ driver.Replica = (*engine)(nil)
	_ driver.Live    = (*engine)(nil)
	_ driver.Saver   = (*engine)(nil)
)

// still is a guest that stands still for a switchover.
type still struct {
	done func(lsn uint64) // nil: the guest runs
	cut  bool             // the log has ended
}

// newEngine makes an engine for a guest, which stands still.
func (p *process) newEngine(g *guest) *engine {
	e := &engine{p: p, guest: g}
	e.outlet.Limits = p.w.volume.limits
	e.outlet.Limits.FUA = p.w.Mirror
	e.gate.Level, e.gate.Leased = p.w.level, p.leased
	if p.w.Kind == Checkpoints {
		e.cp = &checkpoints{turns: e.turn}
		e.keepTime()
	}
	return e
}

// Finish implements driver.Replica.
func (e *engine) Finish() (driver.Live, error) {
	e.execute()
	if e.replay.failed == nil && !e.replay.over {
		e.p.w.fail("%v goes live and hasn't executed all of its log", e.p)
	}
	return e, e.replay.failed
}

// beLive has the guest execute by itself from here on, and not by a log.
func (e *engine) beLive() {
	e.live = &lockstep.Primary[effect]{Machine: e.guest, Log: lockstep.NewRecorder(e.guest.base())}
	e.tracker.Reset()
	e.keeper.Reset()
	for _, r := range e.guest.pending {
		read := r.tracked()
		read.Unwritten = true // a copy that goes live doesn't know yet what the volume has
		e.tracker.Issued(read)
	}
}

// Reissue implements driver.Live. An order of its own is fine: a guest that cares waits for one request before it issues the next.
func (e *engine) Reissue() {
	if e.live == nil {
		e.beLive()
	}
	e.write()
	if e.p.w.bugs.forgetPending {
		return
	}
	for _, r := range e.guest.pending {
		e.submit(r)
	}
}

// Lead implements driver.Live.
func (e *engine) Lead(log func(lsn uint64, batch []byte)) error {
	w := e.p.w
	w.count.TakeOvers++
	if w.bugs.neverRegistered {
		w.volume.remove(e.p.host)
	}
	e.beLive()
	e.p.load.pace.Reset()
	e.send, e.led = log, true
	e.outlet.Plain(w.volume.plain)
	e.gate.Set(lockstep.Acked)
	if e.cp != nil {
		e.beginCheckpoints()
		e.cp.log.Want()
	}
	return nil
}

// Run implements driver.Live.
func (e *engine) Run(ended func(error)) {
	w := e.p.w
	e.ended = ended
	switch {
	case e.follower == nil: // it was booted
		e.beLive()
		w.checkBoot(e)
	case e.send == nil || w.givenTo(e):
		// One that froze may take over by a block that has been replaced since. That
		// makes it a primary like one that slept: nobody acknowledges what it does.
		if e.led && e.cp != nil {
			w.checkHandedOver(e)
		}
		w.checkGoLive(e)
	}
	if w.err != nil {
		return
	}
	if e.replay.failed != nil {
		w.count.DivergedLive++
	}
	e.runs = true
	e.write()
	e.answer()
	e.run()
}

// Gate implements driver.Live.
func (e *engine) Gate(mode pair.GateMode) (lsn uint64, err error) {
	if e.live == nil {
		e.beLive()
	}
	if e.cp == nil {
		lsn = e.live.Mark()
		e.sendLog()
	} else if l := e.cp.log; l != nil {
		if lsn = l.lsn; !e.p.w.bugs.gatedAtLast {
			lsn++ // which only the next checkpoint reaches
		}
		l.Want()
		e.wake(0)
	}
	e.gate.Set(mode)
	if mode == lockstep.Open {
		e.p.w.checkGates()
	}
	e.release()
	if e.p.w.bugs.noBarrier {
		lsn = 0
	}
	return lsn, nil
}

// Begin implements driver.Live.
func (e *engine) Begin() wire.SeedBegin { return wire.SeedBegin{} }

// Seed implements driver.Live. The state goes in pieces, and the log begins while the last one is on its way.
func (e *engine) Seed(t *driver.Transfer, done func(error)) {
	p := e.p
	e.transfer = t
	pieces := 1 + p.w.rng.IntN(4)
	var next func()
	next = func() {
		if e.over || e.transfer != t {
			return // it was given up
		}
		if !e.settle(!t.Answers()) {
			p.after(10*time.Millisecond, next)
			return
		}
		if p.w.now < p.w.busyUntil {
			p.w.count.Outrun++
			p.outrun = true
			done(driver.ErrTooBusy)
			return
		}
		if pieces--; pieces > 0 {
			payload, err := wire.AppendPages(nil, []int{0}, func(int) []byte { return zeroPage })
			if err == nil {
				err = t.Stream().Send(wire.Frame{Type: wire.TypePages, Payload: payload})
			}
			if err != nil {
				done(err)
				return
			}
			p.after(p.w.between(5*time.Millisecond, 80*time.Millisecond), next)
			return
		}
		p.w.states = append(p.w.states, e.guest.clone())
		state := []byte{byte(len(p.w.states) - 1)}
		e.live.Log = lockstep.NewRecorder(e.guest.base())
		e.keeper.Reset()
		e.outlet.Began()
		e.told = 0
		e.gate.Rebase()
		if e.send = t.Log; p.w.bugs.logFirst {
			e.send = func(lsn uint64, batch []byte) { _ = t.Stream().SendLog(lsn, batch) }
		}
		p.load.pace.Reset()
		if e.cp != nil {
			e.beginCheckpoints()
		}
		most := 10 * time.Millisecond
		if p.w.bugs.logFirst { // the longer it takes, the sooner that is found
			most = 500 * time.Millisecond
		}
		p.after(p.w.between(0, most), func() {
			if err := t.State(state); err != nil {
				done(err)
			}
		})
	}
	p.after(p.w.between(5*time.Millisecond, 80*time.Millisecond), next)
}

var zeroPage = make([]byte, 4096)

// EndLog implements driver.Live.
func (e *engine) EndLog() error {
	e.send, e.transfer = nil, nil
	if e.cp != nil {
		e.cp.log = nil
		e.wake(0) // the guest may have stalled
	}
	e.outlet.Plain(false)
	e.p.load.pace.Reset()
	return nil
}

// Ack implements driver.Live.
func (e *engine) Ack(received, verified uint64) error {
	if e.over || e.live == nil {
		return nil
	}
	e.keeper.Acked(received)
	e.p.load.executed(e.p, verified)
	if e.cp != nil && e.cp.log != nil { // the gate counts in checkpoints
		verified = e.cp.log.Acked(e.p.w.wall(), verified)
		received = verified
		e.wake(0)
	}
	e.gate.Ack(received, verified)
	e.release()
	if e.still.done != nil {
		e.standStill()
	}
	return nil
}

// Referred implements driver.Live.
func (e *engine) Referred(disk int, id uint64) ([]byte, bool) {
	data, ok := e.keeper.Data(disk, id)
	if !ok {
		e.p.w.fail("%v is asked for what request %d has read, and has forgotten it", e.p, id)
	}
	return data, ok
}

// Lag implements driver.Live.
func (e *engine) Lag() time.Duration { return e.p.load.pace.Lag(e.p.w.wall()) }

// Pause implements driver.Live.
func (e *engine) Pause(done func(lsn uint64)) error {
	e.still = still{done: done}
	e.standStill()
	return nil
}

// standStill takes inputs at the guest's position. Once nothing of the guest's
// is under way, the log ends.
func (e *engine) standStill() {
	if e.cp != nil {
		e.wake(0)
		return
	}
	if e.still.cut {
		return
	}
	e.live.Mark()
	e.sendLog()
	e.release()
	e.outlet.Split()
	e.disk()
	if e.still.cut || e.gate.Held() > 0 || (e.inflight > 0 || !e.outlet.Idle()) && !e.p.w.bugs.pauseWithTasks {
		return
	}
	e.still.cut = true
	lsn := e.live.Log.LSN()
	if e.p.w.bugs.pauseUnexecuted {
		lsn = 0
	}
	e.still.done(lsn)
}

// Resume implements driver.Live.
func (e *engine) Resume() error {
	e.p.w.count.GivenUp++
	e.still = still{}
	e.run()
	return nil
}

// Yield implements driver.Live.
func (e *engine) Yield(f *driver.Follower) driver.Replica {
	e.p.w.count.Switchovers++
	e.over = true
	next := e.p.newEngine(e.guest)
	e.p.engine = next
	next.follow(f)
	return next
}

// Halt implements driver.Replica and driver.Live.
func (e *engine) Halt() {
	e.p.w.count.Halts++
	e.p.w.noteGone(e)
	e.over = true
	if e.p.engine == e {
		e.p.engine = nil
	}
}

// takesInput says that a live guest runs.
func (e *engine) takesInput() bool {
	return e != nil && e.runs && !e.over && (!e.still.cut || e.p.w.bugs.runOn)
}

// clock gives a live guest the time.
func (p *process) clock() {
	if e := p.engine; e.takesInput() {
		e.input(event.Entry{Kind: event.Time, Now: max(e.guest.now, uint64(p.w.now))})
		e.answer()
		e.tellWritten()
	}
	p.after(clockEvery, p.clocks)
}

// frame is a packet of a client.
func (p *process) frame(o op) {
	if e := p.engine; e.takesInput() {
		e.input(event.Entry{Kind: event.Frame, Data: o.encode()})
	}
}

// input records and applies an input, and lets the guest run.
func (e *engine) input(in event.Entry) {
	switch {
	case e.cp == nil:
		if err := e.record(in); err != nil {
			e.p.w.fail("%v: %v", e.p, err)
			return
		}
	case in.Kind == event.Answers:
		e.apply(in)
	case in.Kind != event.Time: // each turn reads the clock
		e.cp.inputs = append(e.cp.inputs, in)
	}
	e.run()
}

// run lets the guest run until it waits. Some runs are stopped at a counted
// trap, as the host stops a guest that makes no exit.
func (e *engine) run() {
	if e.cp != nil {
		e.wake(0)
		return
	}
	w := e.p.w
	if e.still.done != nil {
		e.take(e.guest.TakeEffects(), e.live.Log.LSN()) // an input may have let the disk take requests
		e.standStill()
		if !w.bugs.runOn {
			return
		}
	}
	for first := true; first || e.guest.busy(); first = false {
		stop := lockstep.Free
		if w.chance(10) {
			stop = e.guest.traps + 1 + w.rng.Uint64N(3)
		}
		e.choosePoint()
		_, effects, lsn, err := e.live.Run(stop)
		if err != nil {
			w.fail("%v: %v", e.p, err)
			return
		}
		e.take(effects, lsn)
	}
	e.live.Mark()
	e.sendLog()
	e.release()
}

// take passes on what the guest has done up to a place in the log.
func (e *engine) take(effects []effect, lsn uint64) {
	w := e.p.w
	for i := range effects {
		e.made(&effects[i])
	}
	for _, r := range e.guest.takeIssued() {
		read := r.tracked()
		read.Unwritten = e.outlet.Touches(0, read.Sector, blockSectors)
		e.tracker.Issued(read)
		e.submit(r)
	}
	for _, x := range effects {
		if w.bugs.readsAtOnce && x.op.read {
			w.network.toClient(e.p, x.op)
			continue
		}
		if x.kind == write && !x.request.flush {
			e.tracker.Issued(x.request.tracked())
		}
		x.made = w.now
		if x.kind == write && !x.request.flush && !x.request.beside && x.request.more == w.Journal {
			e.began[x.request.key][x.request.client] = w.now
		}
		e.gate.Push(lsn, x)
	}
}

// sendLog sends what the recorder wrote, or drops it when nobody follows.
func (e *engine) sendLog() {
	if e.p.w.bugs.noBarrier && e.send != nil && e.gate.Mode() == lockstep.Open {
		return // the later it comes, the sooner that is found
	}
	lsn, batch := e.live.Log.Take()
	if e.send == nil || len(batch) == 0 {
		return
	}
	if e.p.w.Speed > 0 {
		e.p.load.pace.Sent(e.p.w.wall(), lsn+uint64(len(batch)))
	}
	e.send(lsn, batch)
	if e.p.w.bugs.ackBeforeReceipt {
		e.gate.Ack(e.live.Log.LSN(), e.live.Log.LSN())
	}
	e.freeze()
}

// freeze lets that fault happen which waits for log to be sent.
func (e *engine) freeze() {
	if e.freezes > 0 && e.gate.Held() > 0 {
		e.p.pause(e.freezes)
		e.freezes = 0
	}
}

// release lets effects out that the gate lets go.
func (e *engine) release() {
	p := e.p
	for _, x := range e.gate.AppendReleased(make([]effect, 0, 4)) {
		p.w.checkVerified(e, x)
		if p.w.Link > 0 && e.gate.Mode() == lockstep.Acked {
			p.w.delays = append(p.w.delays, p.w.now-x.made)
		}
		switch {
		case x.kind == reply && p.w.bugs.saysEarly:
			e.say(x)
		case x.kind == reply:
			said := x // only replies go to the heap
			e.outlet.Say(func() { e.say(said) })
		case x.request.told:
			p.w.checkLeaves(e, x)
			e.outlet.Left()
		default:
			p.w.checkLeaves(e, x)
			e.submit(x.request)
		}
		if p.w.err != nil {
			return
		}
	}
	e.disk()
}

// say answers a client, unless the lease has ended while the answer waited for the volume.
func (e *engine) say(x effect) {
	if !e.p.leased() {
		return
	}
	if e.p.machine.Block() == e.p.w.truth.inherited {
		e.p.w.fail("%v answers a client, and its heir has the VM", e.p)
	}
	if w := e.p.w; w.Link > 0 && !x.op.read && e.gate.Mode() == lockstep.Acked && e.began[x.op.key][x.op.client] > 0 {
		w.commits = append(w.commits, w.now-e.began[x.op.key][x.op.client])
		e.began[x.op.key][x.op.client] = 0
	}
	e.p.w.checkLeaves(e, x)
	if e.p.w.err == nil {
		e.p.w.network.toClient(e.p, x.op)
	}
}
