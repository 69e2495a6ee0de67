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
func (e *Engine) Record(send func(lsn uint64, batch []byte)) error {
	if e.cp != nil {
		return e.recordCheckpoints(send)
	}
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
	e.beginLog(nil)
	return nil
}

// beginLog has the disks, the gate and the lag count from here on; see Engine.gated.
func (e *Engine) beginLog(checkpoints *checkpointLog) {
	e.lag.reset()
	if d, ok := e.rim.(Disks); ok {
		d.Began()
		e.told = 0
	}
	e.gateMu.Lock()
	e.gate.Rebase()
	e.sent, e.gated = nil, checkpoints
	e.gateMu.Unlock()
}

// EndLog ends the log: the machine goes on without a secondary. Inside Do.
func (e *Engine) EndLog() error {
	if m := e.cp; m != nil {
		m.log.close()
		m.log = nil
		e.lag.reset()
		m.RequestLog(false)
		return nil
	}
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
func (e *Engine) Gate(m lockstep.GateMode) (lsn uint64, err error) {
	if e.primary != nil {
		lsn = e.primary.Mark()
		e.urgent = true
	} else if e.cp != nil && e.cp.log != nil {
		lsn, _ = e.cp.log.end()
		lsn, e.urgent = lsn+1, true // which only the next checkpoint reaches
	}
	e.gateMu.Lock()
	e.gate.Set(m)
	e.gateMu.Unlock()
	e.Stats.Way.Held.forget()
	return lsn, e.release()
}

// Ack notes what the secondary holds and has executed, and lets go of what may
// leave. Any goroutine may call it.
func (e *Engine) Ack(received, executed uint64) error {
	e.lag.ack(executed)
	e.reads.acked(received)
	e.Stats.Verified.Store(executed)
	e.gateMu.Lock()
	if e.gated != nil {
		received = e.gated.acked(executed)
		executed = received
	}
	e.gate.Ack(received, executed)
	e.gateMu.Unlock()
	err := e.release()
	if e.wanting.Load() || e.cp != nil { // the next checkpoint may be due
		e.bell.ring()
	}
	return err
}

// release lets out what may leave. The lock is held throughout, so that
// effects keep their order.
func (e *Engine) release() error {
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
func (e *Engine) flush(now time.Time, all bool) error {
	if e.primary == nil {
		return nil
	}
	if !e.urgent && !all && e.primary.Log.Pending() < maxBatch && now.Sub(e.flushed) < e.cfg.FlushAfter {
		return nil
	}
	e.markIfDue(now, all)
	return e.sendLog(now)
}

// markIfDue writes the fingerprint if an effect waits for one, or the last one is old.
func (e *Engine) markIfDue(now time.Time, always bool) {
	if e.urgent || e.unsent || always || now.Sub(e.marked) >= markAfter {
		e.primary.Mark()
		e.marked = now
	}
}

// sendLog hands on the log as it is.
func (e *Engine) sendLog(now time.Time) error {
	lsn, batch := e.primary.Log.Take()
	e.urgent, e.unsent, e.flushed = false, false, now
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
func (e *Engine) throttle(ctx context.Context, now time.Time) bool {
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
func (e *Engine) standsOn() bool { return !e.lag.near() && len(e.do) == 0 }

// Lag is how long ago the primary made what the secondary hasn't executed yet.
func (e *Engine) Lag() time.Duration { return e.lag.now() }
