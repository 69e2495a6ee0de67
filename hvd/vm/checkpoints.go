package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/virtio/blk"
)

// The loop of a live machine that takes checkpoints. Each CPU has a thread of its own, and answers
// its exits there. The loop holds the machine's lock except while it waits, and what is "the loop's"
// elsewhere in this package is guarded by that lock.
//
//	commands    the CPUs stop for what Inside has queued
//	deliver     inputs go to the devices while the CPUs run; nothing is logged
//	checkpoint  if one is due: the CPUs stop, the changed pages are copied, the CPUs run on
//	wait        for an input, an exit that needs the loop, an acknowledgement, or a timer

// checkpoints is what an engine has for such a machine.
type checkpoints struct {
	*smp.Machine
	log     *checkpointLog // of a primary, else nil
	inputs  []event.Entry  // taken from the inbox; they wait while a checkpoint is full
	wakes   time.Time      // when the loop does by itself
	stalled time.Time      // since when the guest waits for its secondary; zero: it doesn't
	looked  time.Time
	seen    *smp.Activity // at a checkpoint since then, if there was one
	dead    int           // looks in a row at which no CPU could ever go on
}

// checkLifeEvery is how often the CPUs are looked at for signs of life. Their timers make no exits.
const checkLifeEvery = time.Second

// ErrNotLockstep says that something is asked of a guest with checkpoints that needs a replay.
var ErrNotLockstep = errors.New("that needs lockstep (cpus=1 protection=lockstep), and it is protected by checkpoints")

// NewCheckpointing is New for a machine that takes checkpoints.
func NewCheckpointing(m *smp.Machine, rim Rim, cfg Config) *Engine {
	cfg.Level = lockstep.Verified // the secondary acknowledges only what it has applied
	e := newEngine(m.Board, rim, cfg)
	e.cp = &checkpoints{Machine: m}
	return e
}

func (e *Engine) liveWithCheckpoints(ctx context.Context) error {
	if err := e.bell.open(); err != nil {
		return err
	}
	defer e.bell.close()
	defer context.AfterFunc(ctx, e.wake)()
	e.feed.discard()
	m := e.cp
	m.Lock()
	defer m.Unlock()
	defer m.End()
	defer func() { m.log.close() }()
	if m.log == nil { // a secondary's machine logs its pages, to be ready for a switchover
		m.RequestLog(false)
	}
	if err := m.Start(smp.Hooks{Thread: e.Stats.onThread, Exited: e.exited}); err != nil {
		return err
	}
	for ctx.Err() == nil {
		select {
		case err := <-e.ended:
			return err
		default:
		}
		if err := e.turn(); err != nil {
			return err
		}
		if err := m.Err(); err != nil && e.held() == 0 {
			return err
		}
		wait := time.Until(m.wakes)
		m.Unlock()
		e.bell.wait(wait)
		m.Lock()
	}
	return ctx.Err()
}

// turn does what is due, and lets the CPUs run if they may.
func (e *Engine) turn() error {
	m := e.cp
	if len(e.do) > 0 || e.paused != nil {
		m.Stop()
		e.commands()
	}
	now := time.Now()
	m.wakes = now.Add(checkLifeEvery)
	if e.paused != nil {
		return e.stayPaused(now)
	}
	err := errors.Join(e.deliverInputs(now), e.look(now))
	wasFull := e.checkpointFull()
	if err = errors.Join(err, e.checkpointIfDue(now), m.Failed()); err == nil && wasFull {
		// Before the CPUs run: they may fill the next checkpoint before the loop wakes again.
		err = e.deliverInputs(time.Now())
	}
	if err != nil {
		return err
	}
	if due, ok := m.Due(); ok {
		m.wakeBy(due)
	}
	switch {
	case e.checkpointFull():
		if m.Hold(); m.stalled.IsZero() {
			m.stalled = now
			e.Stats.Throttled.Add(1)
		}
	case e.full():
		m.Hold()
		m.wakeBy(now.Add(fullWait))
	default:
		if m.Go(); len(m.inputs) > 0 {
			m.wakeBy(now)
		}
	}
	if !m.stalled.IsZero() {
		e.Stats.Checkpoints.stalled(m.stalled, now)
		if m.stalled = now; !e.checkpointFull() {
			m.stalled = time.Time{}
		}
	}
	return nil
}

func (m *checkpoints) wakeBy(t time.Time) {
	if t.Before(m.wakes) {
		m.wakes = t
	}
}

// exited is called by a CPU after its exit. The loop is woken only if it has something to do, since
// most exits need no more than their answer.
func (e *Engine) exited() {
	m := e.cp
	e.Stats.Exits.Add(1)
	effects := m.TakeEffects()
	e.gateEffects(effects)
	if slices.ContainsFunc(effects, func(x board.Effect) bool { return x.Kind == board.DiskRequest }) {
		e.answerDisks() // before another CPU can add to a write cache that is full
	}
	e.display.publish(m.Board)
	mustStop := e.checkpointFull() || len(effects) > 0 && e.full()
	if mustStop {
		m.Hold()
	}
	due, armed := m.Due()
	hasRoom := e.framesWait() || e.vsockHasRoom()
	if mustStop || m.Err() != nil || armed && due.Before(m.wakes) || len(effects) > 0 && m.log != nil || hasRoom {
		e.bell.ring()
	}
}

// gateEffects sends what the guest did to the gate, behind the next checkpoint.
func (e *Engine) gateEffects(effects []board.Effect) {
	var next uint64
	if log := e.cp.log; log != nil && len(effects) > 0 {
		next = log.note(effects)
	}
	if err := e.effects(effects, next); err != nil {
		e.end(err)
	}
}

// apply gives a device an input.
func (e *Engine) apply(in event.Entry) error {
	m := e.cp
	if err := m.Apply(in); err != nil {
		return err
	}
	e.Stats.Inputs.Add(1)
	if in.Kind.IsFrame() && m.log != nil {
		m.log.note([]board.Effect{{Kind: checkpoint.Received, Data: in.Data}})
	}
	if in.Kind == event.Resize && m.log != nil {
		m.log.note([]board.Effect{checkpoint.ResizedTo(in.Disk, in.ID)})
	}
	e.gateEffects(m.TakeEffects())
	return nil
}

// deliverInputs applies the inputs that wait, as long as the next checkpoint has room for them.
func (e *Engine) deliverInputs(now time.Time) error {
	m := e.cp
	clock := m.Advance(now)
	e.Stats.Clock.Store(clock)
	e.Stats.ClockBehind.Store(now.UnixNano() - m.Board.Wall().UnixNano() - int64(clock))
	if e.gateEffects(m.TakeEffects()); e.checkpointFull() {
		return nil
	}
	e.answerDisks()
	if len(m.inputs) == 0 {
		m.inputs = e.inbox.take(m.Board.VsockRoom())
	}
	for len(m.inputs) > 0 && !e.checkpointFull() {
		in := m.inputs[0]
		m.inputs[0], m.inputs = event.Entry{}, m.inputs[1:]
		if in.Kind.IsFrame() {
			e.queueFrame(in, now)
		} else if err := e.input(in); err != nil {
			return err
		}
	}
	if _, more := e.inbox.waiting(); (more || e.vsockHasRoom()) && !e.checkpointFull() {
		m.wakeBy(now)
	}
	err := e.deliverFrames(now)
	if e.framesWait() && m.Board.AwaitBuffers() {
		m.wakeBy(now)
	}
	e.answerDisks()
	return err
}

// vsockHasRoom reports whether the device can take more than the inbox knows, whose sender may wait.
func (e *Engine) vsockHasRoom() bool { return e.cp.Board.VsockRoom() > e.inbox.vsockRoom() }

// answerDisks has the guest's disks answer as the rim says.
func (e *Engine) answerDisks() {
	if err := e.answer(time.Now()); err != nil {
		e.end(err)
	}
}

// look finds signs of life in a guest that says nothing, and one that has halted for good. A CPU
// that waits for a spinlock halts with interrupts off, too, so once isn't enough.
func (e *Engine) look(now time.Time) error {
	m := e.cp
	if now.Sub(m.looked) < checkLifeEvery {
		return nil
	}
	if m.seen == nil {
		m.Stop()
		activity, err := m.Look()
		if err != nil {
			return err
		}
		m.seen = &activity
	}
	activity, faults := *m.seen, m.Board.Faults()
	m.looked, m.seen = now, nil
	e.Stats.faults.Store(&faults)
	switch {
	case activity.Interruptible:
		e.Stats.Ticks.Add(1)
		fallthrough
	case activity.Running:
		m.dead = 0
	default:
		if m.dead++; m.dead > 1 && e.held() == 0 {
			return fmt.Errorf("%w: HLT with interrupts off", lockstep.ErrStopped)
		}
	}
	return nil
}

// checkpointFull says that the guest has to wait for the next checkpoint to be taken.
func (e *Engine) checkpointFull() bool { return e.cp.log != nil && e.cp.log.full(e.cp.Dirty()) }

func (e *Engine) checkpointIfDue(now time.Time) error {
	m := e.cp
	if m.log == nil {
		return nil
	}
	// Writes that fill the cache leave it only behind a checkpoint.
	if e.urgent || m.Board.DisksAnswer() != blk.All && e.held() > 0 {
		m.log.want()
	}
	switch due, ok := m.log.due(m.Dirty()); {
	case !ok:
	case due.After(now):
		m.wakeBy(due)
	default:
		return e.takeCheckpoint()
	}
	return nil
}

// takeCheckpoint stops the CPUs and takes a checkpoint. None is under way.
func (e *Engine) takeCheckpoint() error {
	m, from := e.cp, time.Now()
	m.Stop()
	if err := m.Failed(); err != nil {
		return err
	}
	e.urgent = false
	c := &m.log.taken
	activity, err := m.Capture(c)
	if errors.Is(err, smp.ErrTooLarge) {
		m.log.abandon()
		return nil
	} else if err != nil {
		return err
	}
	m.seen = &activity
	if d, ok := e.rim.(Disks); ok {
		c.Written = d.Written()
	}
	if e.cfg.CompareMemory {
		c.MemorySum = checkpoint.Sum(m.Memory.Bytes())
	}
	pause := checkpoint.Pause{From: from, Until: time.Now(), Idle: !activity.Running}
	e.Stats.Checkpoints.took(len(c.Pages), pause.Until.Sub(from))
	m.log.pack(pause)
	return nil
}

// stayPaused is a turn of a guest that is paused for a switchover. Its two rounds are standStill's.
func (e *Engine) stayPaused(now time.Time) error {
	m, p := e.cp, e.paused
	if p.cut || m.log == nil {
		return nil
	}
	m.wakeBy(now.Add(pausedWait))
	for range 2 {
		if err := e.deliverInputs(now); err != nil {
			return err
		}
		_, mayTake := m.log.due(0)
		switch {
		case !mayTake:
			return nil
		case e.held() > 0 || e.checkpointFull():
			return e.takeCheckpoint()
		case !p.idle():
			return nil
		}
	}
	if err := e.takeCheckpoint(); err != nil {
		return err
	}
	if lsn, ok := m.log.end(); ok {
		p.cut = true
		p.done(lsn)
	}
	return nil
}
