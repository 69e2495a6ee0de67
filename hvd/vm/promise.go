package vm

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/trapset"
)

// When a primary promises a run, and how both engines carry out a recall. hvd/lockstep's
// promise.go has the protocol.

// Recalled is a secondary's answer to a Recall.
type Recalled struct {
	Position uint64 // of the promise
	Passed   bool   // it has reached the exit that ends the run
	Traps    uint64 // else how many it has counted
	Pages    []int  // to a second Recall: those that it has written since the last harvest
}

// Answerer is a Source that carries that answer to the primary's Engine.Recalled. A secondary runs
// ahead only with one.
type Answerer interface {
	Recalled(Recalled)
}

const (
	// maxPromisedPages is how much a guest may have written since the last harvest for a promise,
	// whose recall may put all of that into a resync.
	maxPromisedPages = 2 * trapset.FewPages
	// maxRecalledPages keeps an answer within a frame. Beyond it the secondary is repaired.
	maxRecalledPages = 6000
	// After a frame for the guest, runs are promised for so many times PromiseFor, and for the
	// longer time while the guest hasn't answered.
	afterFrame, untilAnswer = 2, 10
	// recallPatience is how many times MaxLag the primary waits for the answer.
	recallPatience = 5
)

// promises is what an engine remembers of them.
type promises struct {
	answers  chan Recalled
	after    time.Time // none is made before
	made     bool      // for the run that is next
	recalled uint64    // of a secondary: the position of the last Recall, plus 1
}

// mayPromise reports whether the next run is worth a message: a client probably waits for it.
func (e *Engine) mayPromise(now time.Time) bool {
	if !e.cfg.Promises || e.send == nil || e.tape != nil || e.m.Waiting() || now.Before(e.promises.after) {
		return false
	}
	window := afterFrame * e.cfg.PromiseFor
	if !e.asked.IsZero() {
		window = untilAnswer * e.cfg.PromiseFor
	}
	if now.Sub(e.received) > window || e.m.Written() > maxPromisedPages {
		return false
	}
	e.gateMu.Lock()
	acked := e.gate.Mode() == lockstep.Acked
	e.gateMu.Unlock()
	return acked && e.lag.near() && !e.full()
}

// promise sends the log with a Promise at its end. The guest has to run next.
func (e *Engine) promise(now time.Time) error {
	// In the run, a stale time-stamp can't ask for a new anchor.
	guest := e.clock.at(now)
	if e.tell = guest > e.m.Clock()+uint64(e.cfg.Window); e.tell {
		if in, ok := e.clockInput(now, guest); ok {
			if err := e.input(in); err != nil {
				return err
			}
		}
	}
	e.markIfDue(now, false)
	if err := e.input(event.Entry{Kind: event.Promise}); err != nil {
		return err
	}
	e.promises.made = true
	e.Stats.Promises.Add(1)
	return e.sendLog(now)
}

// recall ends a promised run that the host has interrupted, and returns as lockstep.Primary.Run.
// After Async, the machine counts the secondary's pages as written.
func (e *Engine) recall(ctx context.Context) (exit lockstep.Exit, effects []board.Effect, lsn uint64, err error) {
	e.Stats.Recalls.Add(1)
	ctx, cancel := context.WithTimeout(ctx, recallPatience*e.cfg.MaxLag)
	defer cancel()
	answer, err := e.askSecondary(ctx)
	stop := uint64(lockstep.Free)
	if !answer.Passed {
		stop = max(answer.Traps, e.m.TrapCount()) + 1
	}
	for exit.Kind = lockstep.Async; exit.Kind == lockstep.Async && err == nil && ctx.Err() == nil; {
		now := time.Now()
		e.kick.enter(now, now, e.cfg.KickAfter)
		exit, effects, lsn, err = e.primary.Run(stop)
		e.kick.leave()
		if exit.Kind == lockstep.Async && err == nil && !answer.Passed {
			answer, err = e.askSecondary(ctx)
			e.m.CountAsWritten(answer.Pages)
			break
		}
	}
	return exit, effects, lsn, err
}

// askSecondary sends a Recall, and waits for the answer until ctx ends.
func (e *Engine) askSecondary(ctx context.Context) (Recalled, error) {
	begun, pos := time.Now(), e.m.Position()
	e.primary.Log.Input(event.Entry{Pos: pos, Kind: event.Recall})
	if err := e.sendLog(begun); err != nil {
		return Recalled{}, err
	}
	e.kick.idle()
	defer func() {
		e.late.stood(time.Since(begun))
		e.promises.putOff(time.Since(begun))
	}()
	for {
		select {
		case r := <-e.promises.answers:
			if r.Position == pos {
				return r, nil
			}
		case <-ctx.Done():
			return Recalled{}, nil
		}
	}
}

// putOff keeps recalls and their resyncs, one of which has taken so long, to little of the time.
func (p *promises) putOff(took time.Duration) {
	const most = 5 * time.Second
	p.after = time.Now().Add(min(most, max(0, time.Until(p.after))+kickShare*took))
}

// Recalled takes the secondary's answer. Any goroutine may call it.
func (e *Engine) Recalled(r Recalled) {
	select {
	case e.promises.answers <- r:
	default: // only an answer that nobody waits for finds no room
	}
}

// answerRecall is the secondary's side of the Recall at a position.
func (e *Engine) answerRecall(to Answerer, pos uint64) (err error) {
	r := Recalled{Position: pos, Passed: e.m.Position() > pos, Traps: e.m.TrapCount()}
	second := e.promises.recalled == pos+1
	if e.promises.recalled = pos + 1; second {
		if r.Pages, err = e.m.WrittenPages(); err != nil {
			return err
		}
		r.Pages = r.Pages[:min(len(r.Pages), maxRecalledPages)]
	}
	to.Recalled(r)
	return nil
}

// runAhead makes a promised run, unless the feed has news. News that can't wait kick the guest.
func (e *Engine) runAhead(s *lockstep.Secondary[board.Effect], seen uint64) error {
	f := &e.feed
	f.mu.Lock()
	quiet := f.news == seen
	if quiet {
		f.kick = e.m.Kick
	}
	f.mu.Unlock()
	if !quiet {
		return nil
	}
	err := s.RunAhead()
	f.mu.Lock()
	f.kick = nil
	f.mu.Unlock()
	e.m.DropKick() // one that came too late would break off the search for a point
	e.Stats.ran(e.m)
	return err
}
