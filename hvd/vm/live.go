package vm

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

func (e *replaying) live(ctx context.Context) error {
	release, err := holdThread()
	if err != nil {
		return err
	}
	defer release()
	defer e.Stats.onThread(0)()
	if e.replayedEnd != nil {
		return e.replayedEnd
	}
	switch e.m.Ended() { // as a secondary, before its primary could say so
	case board.PowerOff:
		return ErrPowerOff
	case board.Reset:
		return ErrReset
	}
	if err := e.m.SetFresh(e.cfg.Window); err != nil {
		return err
	}
	unlocate, err := e.locate()
	if err != nil {
		return err
	}
	defer unlocate()
	if e.primary == nil {
		// A former secondary forgets no more of what is written: its own
		// secondary's seeding will need it.
		if err := e.m.SetLogged(false); err != nil {
			return err
		}
		e.stopTraps()
	}
	e.feed.discard()
	e.reads.inFlight(e.m.Board.PendingDisk())
	if err := e.startClock(); err != nil {
		return err
	}
	if err := e.bell.open(); err != nil {
		return err
	}
	defer e.bell.close()
	if err := e.kick.start(e); err != nil {
		return err
	}
	defer e.kick.end()
	defer e.lastTape()
	defer context.AfterFunc(ctx, e.wake)()
	for ctx.Err() == nil {
		select {
		case err := <-e.ended:
			return err
		default:
		}
		if err := e.round(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// round brings a live machine to its next exit, or waits for something.
func (e *replaying) round(ctx context.Context) error {
	e.commands()
	if e.paused != nil {
		return e.standStill()
	}
	now := time.Now() // once a round: to look at the clock is a good part of what an exit costs
	if err := e.deliver(now); err != nil {
		return err
	}
	if e.primary != nil && e.m.DigestDue() {
		if logged, err := e.digest(); err != nil || !logged {
			return err
		}
	}
	if e.mayPromise(now) {
		if err := e.promise(now); err != nil {
			return err
		}
		return e.run(ctx, now)
	}
	if err := e.flush(now, e.unsent && e.m.Waiting()); err != nil { // a guest may halt for long
		return err
	}
	full := e.full()
	if e.wanting.Store(full); full {
		e.kick.idle()
		e.bell.wait(fullWait)
		return nil
	}
	if e.m.Waiting() {
		e.halt()
		return nil
	}
	if e.throttle(ctx, now) {
		now = time.Now()
	}
	return e.run(ctx, now)
}

// maxHeld bounds the effects that wait to leave, and maxHeldBytes their frames and packets. A guest that has made so many
// stands still until some do.
const maxHeld, maxHeldBytes = 8192, 32 << 20

// full says that too many effects wait: for the secondary, or behind a flush for the volume.
func (e *engine) full() bool {
	n, bytes := e.held(), e.heldBytes.Load()
	if d, ok := e.rim.(Disks); ok {
		n, bytes = n+d.Unsaid(), bytes+d.UnsaidBytes()
	}
	return n > maxHeld || bytes > maxHeldBytes
}

// fullWait is how often such a guest is looked at.
const fullWait = 20 * time.Millisecond

// deliver applies the inputs that are due at this position.
func (e *replaying) deliver(host time.Time) error {
	now := e.clock.at(host)
	e.Stats.ClockBehind.Store(host.UnixNano() - e.m.Board.Wall().UnixNano() - int64(now))
	if err := e.chooseTraps(now); err != nil {
		return err
	}
	if err := e.patchKernel(); err != nil {
		return err
	}
	if in, ok := e.clockInput(host, now); ok {
		if err := e.input(in); err != nil {
			return err
		}
	}
	e.tell, e.polled = false, false
	for _, in := range e.inbox.take(e.m.Board.VsockRoom()) {
		if in.Kind.IsFrame() {
			e.queueFrame(in, host)
		} else if err := e.input(in); err != nil {
			return err
		}
	}
	if err := e.deliverFrames(host); err != nil {
		return err
	}
	if err := e.answer(host); err != nil {
		return err
	}
	if e.behind() {
		return e.input(event.Entry{Kind: event.Behind})
	}
	return nil
}

// digest logs a digest, unless the guest is inside an instruction that makes a further exit.
// The guest then moves to that exit, and the caller tries again in its next round.
func (e *replaying) digest() (logged bool, err error) {
	exited, err := e.m.Finish()
	if err != nil {
		return false, err
	}
	if exited {
		e.arrived(lockstep.Sync)
		if effects := e.m.TakeEffects(); len(effects) > 0 {
			return false, e.effects(effects, e.primary.Mark())
		}
		return false, nil
	}
	digest, err := e.m.Digest()
	if err != nil {
		return false, err
	}
	return true, e.input(event.Entry{Kind: event.Digest, Data: digest})
}

// clockInput says what the guest's clock and timers get at this position, when
// they should be at now, ns, which is host for the host.
// Ticks come one at a time: while an interrupt waits to be taken, the next
// tick would be lost, so the guest's clock stands still at its deadline, but
// for what each read adds. It catches up later (see catchup), or jumps.
// A guest that keeps polling a clock meanwhile waits for the time, not for the
// interrupt: its clock goes on and its ticks merge, as on a real PC.
func (e *replaying) clockInput(host time.Time, now uint64) (event.Entry, bool) {
	clock := e.m.Clock()
	deadline, armed := e.m.Deadline()
	due := armed && max(now, clock) >= deadline
	if !e.m.Board.Requested() {
		e.polls = 0
	} else if e.polled {
		e.polls++
	}
	switch {
	case due && e.polled && e.polls > maxPolls, due && e.late.jumps(host, e.clock.host(deadline)):
		return event.Entry{Kind: event.Jump, Now: max(now, clock)}, true
	case due && !e.m.Board.Requested() && !e.late.spares(host, e.m.Board.TimerRunsOnce() && !e.m.Waiting()) &&
		e.late.fires(host, e.clock.host(deadline), e.m.Waiting()):
		e.Stats.ticked(e.m.Board.Faults)
		return event.Entry{Kind: event.Deadline}, true
	case e.tell && due:
		return event.Entry{Kind: event.Time, Now: clock}, true
	case e.tell, e.polled && !due && now > clock+uint64(e.cfg.Window):
		return event.Entry{Kind: event.Time, Now: max(now, clock)}, true
	}
	return event.Entry{}, false
}

// behind says that a further timer is due when the interrupt that is taken at this
// position has begun. A guest that ends its interrupts without an exit would come to
// the next position late.
func (e *replaying) behind() bool {
	deadline, armed := e.m.Deadline()
	return armed && !e.late.isSparse() && e.m.Board.Pending() && e.m.Board.NamesFlag() && max(e.clock.now(), e.m.Clock()) >= deadline
}

// input applies an input, through the log if there is one.
func (e *engine) input(in event.Entry) error {
	if in.Kind.IsFrame() {
		e.asked = time.Now()
		e.Stats.NetIn.Add(uint64(len(in.Data)))
	}
	return e.own.apply(in)
}

func (e *replaying) apply(in event.Entry) error {
	if in.Kind.IsFrame() {
		if len(in.Data) > 0 && in.Data[0]&1 == 0 { // nobody waits for the answer to a broadcast
			e.received = e.asked
		}
		if e.primary != nil && e.primary.Log.Pending() >= longFrame {
			e.markIfDue(e.asked, false)
			if err := e.sendLog(e.asked); err != nil { // else the batch would be copied as it grows
				return err
			}
		}
	}
	e.stirred = e.stirred || in.Kind != event.Deadline && in.Kind != event.Time
	in.Pos = e.m.Position()
	read, steady := e.reads.completed(in)
	if e.primary != nil {
		e.Stats.Inputs.Add(1)
		e.Stats.placed(e.at, in.Kind)
		if err := e.logInput(in, read, steady); err != nil {
			return err
		}
		return e.effects(e.m.TakeEffects(), e.primary.Log.LSN())
	}
	if err := e.m.Apply(in); err != nil {
		return err
	}
	return e.effects(e.m.TakeEffects(), 0)
}

// run enters the guest once.
func (e *replaying) run(ctx context.Context, now time.Time) error {
	due := now.Add(time.Hour)
	if deadline, armed := e.m.Deadline(); armed {
		due = e.late.next(e.clock.host(deadline))
	}
	e.unheard.note(e.m.Board)
	var promised time.Duration
	if e.promises.made {
		promised, e.promises.made = e.cfg.PromiseFor, false
	}
	e.kick.enter(now, due, promised)
	var exit lockstep.Exit
	var effects []board.Effect
	var lsn uint64
	var err error
	if e.primary != nil {
		exit, effects, lsn, err = e.primary.Run(lockstep.Free)
	} else if exit, err = e.m.Run(lockstep.Free); err == nil {
		effects = e.m.TakeEffects()
	}
	if e.cfg.Promises && e.points() {
		e.promises.running(time.Since(now), e.m.Harvests())
	}
	if promised > 0 {
		if e.kick.leave(); err == nil && exit.Kind == lockstep.Async {
			exit, effects, lsn, err = e.recall(ctx)
		}
	}
	if err != nil {
		return e.final(ctx, err)
	}
	e.arrived(exit.Kind)
	switch exit.Kind {
	case lockstep.Pointed:
		e.Stats.Points.Add(1)
	case lockstep.Async:
		begun := time.Now()
		if err := e.interrupted(); err != nil {
			return err
		}
		if promised > 0 && e.points() { // without the promise it would have been a point
			e.promises.putOff(time.Since(begun))
		}
	}
	return e.effects(effects, lsn)
}

// arrived notes how the guest has come to its position.
func (e *replaying) arrived(kind lockstep.ExitKind) {
	e.Stats.ran(e.m)
	// A device that is told the time also looks for requests of which the guest hasn't notified it.
	e.tell = kind == lockstep.Trapped || kind != lockstep.Sync && e.unheard.waiting(e.m.Memory) != 0
	e.polled = kind == lockstep.Sync && e.m.ReadClock()
	e.at = placeOf(e.m, kind)
}

// final lets out what the guest did before it ended, which may take a
// secondary's acknowledgement, and returns cause.
func (e *replaying) final(ctx context.Context, cause error) error {
	if e.stopped = true; e.primary != nil {
		if err := e.effects(e.m.TakeEffects(), e.primary.Mark()); err != nil {
			return errors.Join(cause, err)
		}
		if err := e.flush(time.Now(), true); err != nil {
			return errors.Join(cause, err)
		}
	}
	e.wanting.Store(true) // before looking, so that none is missed
	defer e.wanting.Store(false)
	for ctx.Err() == nil && e.held() > 0 {
		e.bell.wait(time.Hour)
		e.commands()
	}
	return cause
}

// HoldsBack says that effects wait to be let out. Any goroutine may ask.
func (e *engine) HoldsBack() bool { return e.held() > 0 }

// held is the number of effects that wait to be let out.
func (e *engine) held() int {
	e.gateMu.Lock()
	defer e.gateMu.Unlock()
	return e.gate.Held()
}

// interrupted makes a position of where the host stopped the guest.
func (e *replaying) interrupted() error {
	if e.primary == nil {
		e.kick.cost(0)
		return e.m.Break()
	}
	begun := time.Now()
	size, err := e.primary.Log.Resync(e.m.Position(), e.m.AppendCapture)
	if err != nil {
		return err
	}
	e.Stats.Resyncs.Add(1)
	e.Stats.ResyncBytes.Add(uint64(size))
	e.kick.cost(time.Since(begun))
	if size < maxBatch {
		return nil
	}
	return e.flush(time.Now(), false) // before more input makes the recorder copy it
}

// effects sends what the guest did to the gate. Reads change nothing and leave at
// once.
func (e *engine) effects(effects []board.Effect, lsn uint64) error {
	if len(effects) == 0 {
		return nil
	}
	disks, _ := e.rim.(Disks)
	for _, x := range effects {
		e.Stats.made(&x)
		e.own.issued(x, disks != nil && x.Kind == board.DiskRequest && disks.Made(x))
	}
	now := time.Now()
	e.gateMu.Lock()
	gated := false
	for _, x := range effects {
		if x.Kind == board.Frame && !e.asked.IsZero() {
			e.Stats.Way.Guest.Note(now.Sub(e.asked))
			e.asked = time.Time{}
		}
		if x.Kind != board.DiskRequest || x.Request.Op != blk.OpRead {
			e.gate.Push(lsn, timed{x, now, lsn})
			e.heldBytes.Add(int64(len(x.Data)))
			gated = true
			e.urgent = e.urgent || awaited(x)
		}
	}
	mode := e.gate.Mode()
	e.gateMu.Unlock()
	for _, x := range effects {
		if x.Kind == board.DiskRequest && x.Request.Op == blk.OpRead {
			e.rim.Effect(x)
		}
	}
	if !gated {
		return nil
	}
	e.unsent = true
	if mode == lockstep.Open {
		return e.release()
	}
	return nil
}

// awaited says that somebody may wait for an effect, so that its log has to go out at once. Nobody waits for a change that the guest was told is
// done. Its log goes with that of the flush behind it, which spares both hosts half the messages of a commit.
func awaited(x board.Effect) bool {
	return x.Kind != board.DiskRequest || !x.Request.Told || x.Request.Op == blk.OpFlush
}

// halt waits until an input is due. An acknowledgement lets effects go without
// the loop.
func (e *replaying) halt() {
	e.late.halted()
	until := time.Now().Add(time.Hour)
	if deadline, armed := e.m.Deadline(); armed {
		until = e.late.next(e.clock.host(deadline))
	}
	e.kick.idle()
	begun := time.Now()
	e.bell.wait(until.Sub(begun))
	e.halted += time.Since(begun)
}

// end makes Live return cause.
func (e *engine) end(cause error) {
	select {
	case e.ended <- cause:
	default:
	}
	e.wake()
}
