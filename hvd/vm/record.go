package vm

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// timed is an effect with the time when it was made, and the LSN that explains it.
type timed struct {
	board.Effect
	made time.Time
	lsn  uint64
}

// maxBatch is the log that is kept back at the most, in bytes.
const maxBatch = 64 << 10

// markAfter is how often a guest that makes no effects has its fingerprint written. Without a fingerprint, a secondary can execute up to
// the last input: if the guest is idle, it is one timer tick behind. So the copies are compared up to markAfter later. At Debian's 250 Hz,
// fingerprints take 1.2 bytes of log a tick.
const markAfter = 16 * time.Millisecond

// Record makes the machine a primary, whose log starts at its position: the
// caller runs it inside Do, or before Live. send gets the log, batch by batch;
// it must not block for long, for the guest stands still meanwhile. The gate
// stays as it is.
func (e *replaying) Record(send func(lsn uint64, batch []byte)) error {
	if err := e.endTape("another log began"); err != nil {
		return err
	}
	// A snapshot may have finished an instruction. Its effects precede this log: no replica makes them.
	if err := e.effects(e.m.TakeEffects(), 0); err != nil {
		return err
	}
	if err := e.m.SetLogged(true); err != nil {
		return err
	}
	e.startTraps()
	e.makePoints(true)
	e.primary = &lockstep.Primary[board.Effect]{Machine: e.m, Log: lockstep.NewRecorder(e.m.Base())}
	e.send = send
	e.flushed, e.marked = time.Now(), time.Now()
	e.reads.restart()
	e.told = 0
	e.beginLog(func() {})
	return nil
}

// beginLog has the disks, the gate and the lag count from here on. It calls also with gateMu held.
func (e *engine) beginLog(also func()) {
	e.lag.reset()
	if d, ok := e.rim.(Disks); ok {
		d.Began()
	}
	e.gateMu.Lock()
	defer e.gateMu.Unlock()
	e.gate.Rebase()
	e.sent = nil
	also()
}

// EndLog ends the log: the machine goes on without a secondary. Inside Do.
func (e *replaying) EndLog() error {
	e.send = nil
	e.lag.reset()
	if e.tape != nil {
		e.tape.own = true
		return nil // the log goes on for the recording
	}
	e.primary = nil
	if err := e.m.SetLogged(false); err != nil {
		return err
	}
	e.stopTraps()
	e.makePoints(false)
	e.m.RequestLog(false)
	return nil
}

// Gate sets what effects wait for, and returns the length of the log at that
// moment: all that left before is explained by the log up to there. Inside Do,
// or before Live.
func (e *engine) Gate(m lockstep.GateMode) (lsn uint64, err error) {
	lsn = e.own.markLSN()
	e.gateMu.Lock()
	e.gate.Set(m)
	e.gateMu.Unlock()
	e.Stats.Way.Held.forget()
	return lsn, e.release()
}

// Ack notes what the secondary holds and has executed, and lets go of what may
// leave. Any goroutine may call it.
func (e *engine) Ack(received, executed uint64) error {
	e.lag.ack(executed)
	e.Stats.Verified.Store(executed)
	e.gateMu.Lock()
	received, executed, wake := e.own.acked(received, executed)
	e.gate.Ack(received, executed)
	e.gateMu.Unlock()
	err := e.release()
	if wake || e.wanting.Load() {
		e.bell.ring()
	}
	return err
}

// release lets out what may leave. The lock is held throughout, so that
// effects keep their order.
func (e *engine) release() error {
	e.gateMu.Lock()
	defer e.gateMu.Unlock()
	for _, x := range e.gate.AppendReleased(make([]timed, 0, 4)) {
		e.heldBytes.Add(-int64(len(x.Data)))
		if awaited(x.Effect) { // the others waited for the guest's next flush, not for the secondary
			e.Stats.Way.Held.Note(time.Since(x.made))
		}
		if sent, ok := e.sent.of(x.lsn); x.Kind == board.Frame {
			a := answer{made: x.made, held: time.Since(x.made)}
			if ok { // else the acknowledgement has overtaken sendLog's note
				a.log = sent.Sub(x.made)
				e.Stats.Way.Log.Note(a.log)
				e.Stats.Way.Away.Note(a.held - a.log)
			}
			if e.gate.Mode() == lockstep.Acked {
				e.Stats.Way.answers.note(a)
			}
		}
		switch x.Kind {
		case board.PowerOff:
			e.end(ErrPowerOff)
		case board.Reset:
			e.end(ErrReset)
		default:
			e.rim.Effect(x.Effect)
		}
	}
	return nil
}

// flush hands the log to send when it is time to, or at once with all.
func (e *replaying) flush(now time.Time, all bool) error {
	if e.primary == nil {
		return nil
	}
	if !e.urgent && !all && e.primary.Log.Pending() < maxBatch && now.Sub(e.flushed) < e.flushAfter(now) {
		return nil
	}
	e.markIfDue(now, all)
	return e.sendLog(now)
}

// flushTicksAfter is how long a log waits that has only the ticks of an idle guest. To send each
// would be most of what such a guest costs both hosts.
const flushTicksAfter = 50 * time.Millisecond

// flushAfter is how long the log may wait. The secondary takes no longer to catch up with an idle
// guest than with a busy one.
func (e *replaying) flushAfter(now time.Time) time.Duration {
	if e.stirred || e.unsent || now.Sub(e.flushed)-e.halted >= e.cfg.FlushAfter {
		return e.cfg.FlushAfter
	}
	return max(e.cfg.FlushAfter, flushTicksAfter)
}

// markIfDue writes the fingerprint if an effect waits for one, or the last one is old.
func (e *replaying) markIfDue(now time.Time, always bool) {
	if e.urgent || e.unsent || always || now.Sub(e.marked) >= markAfter {
		e.primary.Mark()
		e.marked = now
	}
}

// sendLog hands on the log as it is.
func (e *replaying) sendLog(now time.Time) error {
	lsn, batch := e.primary.Log.Take()
	e.urgent, e.unsent, e.stirred, e.flushed, e.halted = false, false, false, now, 0
	if len(batch) == 0 {
		return nil
	}
	e.Stats.LogBytes.Add(uint64(len(batch)))
	e.Stats.LSN.Store(lsn + uint64(len(batch)))
	if e.send != nil {
		e.lag.sent(lsn + uint64(len(batch)))
		e.send(lsn, batch)
		e.gateMu.Lock()
		e.sent.note(lsn+uint64(len(batch)), time.Now())
		e.gateMu.Unlock()
	}
	return e.tapeLog(batch)
}

// throttle lets the guest stand still while its secondary lags, as lockstep.Pace
// says. An acknowledgement ends it that shows the secondary near again, and so does
// whoever has something done inside: the secondary may be dead, and the log about to
// end. It says whether the guest stood.
func (e *replaying) throttle(ctx context.Context, now time.Time) bool {
	if e.primary == nil {
		return false
	}
	stop := e.lag.stop(now)
	if stop == 0 {
		return false
	}
	e.Stats.Throttled.Add(1)
	timer := time.NewTimer(stop)
	defer timer.Stop()
	for stands := true; stands; {
		select {
		case <-ctx.Done():
			stands = false
		case <-timer.C:
			stands = false
		case <-e.lag.bell: // which may be an old one
			stands = e.standsOn()
		}
	}
	e.lag.stood()
	e.late.stood(time.Since(now))
	return true
}

// standsOn says that the guest goes on standing still.
func (e *replaying) standsOn() bool { return !e.lag.near() && len(e.do) == 0 }

// Lag is how long ago the primary made what the secondary hasn't executed yet.
func (e *engine) Lag() time.Duration { return e.lag.now() }
