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
)

// promises is what an engine remembers of them.
type promises struct {
	answers chan Recalled
	after   time.Time // none is made before
	made    bool      // for the run that is next
	// Of a primary: for how long the guest has run since the last harvest, and before that one.
	ran, ranBefore time.Duration
	harvests       uint64

	waitsAt  uint64 // of a secondary: the position at which it has run ahead for long enough, plus 1
	recalled uint64 // of a secondary: the position of the last Recall, plus 1
}

// mayPromise reports whether the next run is worth a message: a client probably waits for it.
func (e *replaying) mayPromise(now time.Time) bool {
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
	// A host that finds points counts no writes, and its estimate doesn't know of a new burst.
	if p := &e.promises; e.points() && p.ran > 2*p.ranBefore+window {
		return false
	}
	e.gateMu.Lock()
	acked := e.gate.Mode() == lockstep.Acked
	e.gateMu.Unlock()
	return acked && e.lag.near() && !e.full()
}

// promise sends the log with a Promise at its end. The guest has to run next.
func (e *replaying) promise(now time.Time) error {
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
func (e *replaying) recall(ctx context.Context) (exit lockstep.Exit, effects []board.Effect, lsn uint64, err error) {
	e.Stats.Recalls.Add(1)
	patient := e.patience(ctx)
	answer, err := e.askSecondary(ctx, patient)
	stop := uint64(lockstep.Free)
	if !answer.Passed {
		stop = max(answer.Traps, e.m.TrapCount()) + 1
	}
	for exit.Kind = lockstep.Async; exit.Kind == lockstep.Async && err == nil && patient(); {
		now := time.Now()
		e.kick.enter(now, now, e.cfg.KickAfter)
		exit, effects, lsn, err = e.primary.Run(stop)
		e.kick.leave()
		if exit.Kind == lockstep.Async && err == nil && !answer.Passed {
			answer, err = e.askSecondary(ctx, patient)
			e.m.CountAsWritten(answer.Pages)
			break
		}
	}
	return exit, effects, lsn, err
}

// patience returns a function that reports whether a recall may go on. To give it up may cost the
// VM its secondary, so only the protocol sets a limit: it ends the log of a dead one by Do.
func (e *replaying) patience(ctx context.Context) func() bool {
	var wanted time.Time // since when a Do waits
	return func() bool {
		if wanted.IsZero() && len(e.do) > 0 {
			wanted = time.Now()
		}
		return ctx.Err() == nil && (wanted.IsZero() || time.Since(wanted) < e.cfg.MaxLag)
	}
}

// askSecondary sends a Recall, and waits for the answer while it is patient.
func (e *replaying) askSecondary(ctx context.Context, patient func() bool) (Recalled, error) {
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
	look := time.NewTicker(fullWait)
	defer look.Stop()
	for patient() {
		select {
		case r := <-e.promises.answers:
			if r.Position == pos {
				return r, nil
			}
		case <-look.C:
		case <-ctx.Done():
		}
	}
	return Recalled{}, nil
}

// running counts the time of a run, after so many harvests.
func (p *promises) running(took time.Duration, harvests uint64) {
	if harvests != p.harvests {
		p.harvests, p.ranBefore, p.ran = harvests, p.ran, 0
	}
	p.ran += took
}

// putOff delays the next promise in proportion to the time that the last one has cost.
func (p *promises) putOff(took time.Duration) {
	const most = 5 * time.Second
	p.after = time.Now().Add(min(most, max(0, time.Until(p.after))+kickShare*took))
}

// Recalled takes the secondary's answer. Any goroutine may call it.
func (e *replaying) Recalled(r Recalled) {
	select {
	case e.promises.answers <- r:
	default: // only an answer that nobody waits for finds no room
	}
}

// recaller is the secondary's side of a recall.
type recaller struct {
	e  *replaying
	to Answerer
}

// Recall implements lockstep.Recaller.
func (c recaller) Recall(pos uint64) (err error) {
	e := c.e
	r := Recalled{Position: pos, Passed: e.m.Position() > pos, Traps: e.m.TrapCount()}
	second := e.promises.recalled == pos+1
	if e.promises.recalled = pos + 1; second {
		if r.Pages, err = e.m.WrittenPages(); err != nil {
			return err
		}
		r.Pages = r.Pages[:min(len(r.Pages), maxRecalledPages)]
	}
	c.to.Recalled(r)
	return nil
}

// runAhead makes a promised run, unless the feed has news. News that can't wait kick the guest, and
// so does a timer: if the Recall is late, the lead mustn't grow beyond what an answer can list.
func (e *replaying) runAhead(s *lockstep.Secondary[board.Effect], seen uint64) error {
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
	pos, limit := e.m.Position(), time.AfterFunc(2*e.cfg.PromiseFor, f.interrupt)
	err := s.RunAhead()
	if !limit.Stop() {
		e.promises.waitsAt = pos + 1
	}
	f.mu.Lock()
	f.kick = nil
	f.mu.Unlock()
	e.m.DropKick() // one that came too late would break off the search for a point
	e.Stats.ran(e.m)
	return err
}
