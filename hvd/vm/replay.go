package vm

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// feed is the log for the replaying loop.
type feed struct {
	mu   sync.Mutex
	in   lockstep.Intake
	came passings
	bell *doorbell
	news uint64 // counts the calls of tell
	kick func() // stops a guest that runs ahead; nil: none does
}

// tell wakes the replay, with the lock held. Urgent news end a promised run, too.
func (f *feed) tell(urgent bool) {
	if f.news++; urgent && f.kick != nil {
		f.kick()
	}
	f.bell.ring()
}

func (f *feed) interrupt() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tell(true)
}

func (f *feed) told() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.news
}

// Feed adds a batch of the log; the engine keeps it.
func (e *engine) Feed(lsn uint64, batch []byte) error {
	f := &e.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	taken, err := f.in.Add(lsn, batch)
	if !taken || err != nil {
		return err // or the primary is dead to this copy already
	}
	f.came.note(lsn+uint64(len(batch)), time.Now())
	if err := e.own.fed(lsn, batch); err != nil {
		return err
	}
	f.tell(event.BeginsWithRecall(batch))
	return nil
}

// Consume says that no more of the log will come: Replay executes what is here,
// or what was when AskConsumed was called, and returns. It ends before the first
// reference that can't be read here: nothing behind that was acknowledged.
func (e *engine) Consume() {
	e.feed.mu.Lock()
	e.feed.in.Close()
	e.feed.tell(true)
	e.feed.mu.Unlock()
}

// AskConsumed has f called once, with the LSN, when all of the log that has
// arrived is executed, as far as it can be without the primary. What comes later waits
// for GoOn, and must not be acknowledged; see lockstep.Intake. f must not block.
func (e *engine) AskConsumed(f func(lsn uint64)) {
	e.feed.mu.Lock()
	lsn, over := e.feed.in.AskConsumed(f)
	e.feed.tell(true)
	e.feed.mu.Unlock()
	if over {
		f(lsn)
	}
}

// GoOn has the replay follow its primary again, which was only silent when AskConsumed was called.
func (e *engine) GoOn() {
	e.feed.mu.Lock()
	e.feed.in.GoOn()
	e.feed.tell(true)
	e.feed.mu.Unlock()
}

// Limit is the LSN up to which log may be acknowledged that has come.
func (e *engine) Limit() uint64 {
	e.feed.mu.Lock()
	defer e.feed.mu.Unlock()
	return e.feed.in.Limit()
}

// finish notes that the log ends at an LSN, with the guest's own end, and answers who
// has asked.
func (f *feed) finish(lsn uint64) {
	f.mu.Lock()
	consumed := f.in.Finish(lsn)
	f.mu.Unlock()
	if consumed != nil {
		consumed(lsn)
	}
}

// GiveUp ends a replay that doesn't get on, as one that diverged.
func (e *replaying) GiveUp() {
	e.stuck.Store(true)
	e.m.Kick()
	e.bell.ring()
}

// Consumed implements lockstep.Source.
func (f *feed) Consumed() func(uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.in.Consumed()
}

// Take implements lockstep.Source.
func (f *feed) Take() (pieces []lockstep.Piece, closed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.in.Take()
}

// discard drops what a copy that diverged has left of its log.
func (f *feed) discard() {
	for pieces, _ := f.Take(); len(pieces) > 0; pieces, _ = f.Take() {
	}
}

// ackEvery is how often a secondary that has more to do acknowledges what it
// has verified; one that waits does so at once.
const ackEvery = time.Millisecond

// Replay runs the machine, which was just restored, as a secondary of the log
// that starts at base. ack is told what has been received and verified; it
// must not block. Replay returns nil after Consume, when all of the log has
// been executed: the machine can go live. machine.ErrStopped is the end that the guest
// came to on both hosts; ErrDiverged means that the log can't be followed further.
func (e *replaying) Replay(ctx context.Context, base event.Base, ack func(received, verified uint64)) error {
	release, err := holdThread()
	if err != nil {
		return err
	}
	defer release()
	defer e.Stats.onThread(0)()
	if err := e.bell.open(); err != nil {
		return err
	}
	defer e.bell.close()
	// A former primary's anchors stay fresh for a time.
	if err := errors.Join(e.m.SetFresh(0), e.m.SetLogged(true)); err != nil {
		return err
	}
	unlocate, err := e.locate()
	if err != nil {
		return err
	}
	defer unlocate()
	defer context.AfterFunc(ctx, e.wake)()
	defer e.m.KickWhen(ctx)()
	s := &lockstep.Secondary[board.Effect]{Machine: e.follower(), Log: lockstep.NewReplayer(base)}
	if p := e.prefetch; p != nil {
		s.Log.Resolve = p.resolve
		if to, ok := p.src.(Answerer); ok {
			s.Recaller = recaller{e, to}
		}
		defer p.end()
	}
	e.clock.follow(time.Now(), e.m.Clock())
	err = e.execute(ctx, s, ack)
	if errors.Is(err, machine.ErrStopped) {
		e.replayedEnd = err
	}
	return err
}

// execute is Replay's loop.
func (e *replaying) execute(ctx context.Context, s *lockstep.Secondary[board.Effect], ack func(received, verified uint64)) error {
	var acked time.Time
	var told uint64 // the last verified LSN that was acknowledged
	for ctx.Err() == nil {
		e.commands()
		if e.stuck.Load() {
			return e.replayEnds(s, &lockstep.Divergence{
				Kind: "exit", Position: e.m.Position(), Detail: "it runs on without the exit that the primary made",
			}, ack)
		}
		do, err := s.Step()
		e.since = s.EqualAt()
		if err != nil {
			return e.replayEnds(s, err, ack)
		}
		switch do {
		case lockstep.Run:
			e.Stats.ran(e.m)
		case lockstep.Apply:
			e.Stats.Inputs.Add(1)
		case lockstep.Check:
			e.Stats.Verified.Store(s.Verified())
			if time.Since(acked) >= ackEvery {
				ack(e.Held(s.Log.Received()), s.Verified())
				acked, told = time.Now(), s.Verified()
				e.clock.follow(e.executed(told), e.m.Clock())
			}
		case lockstep.Wait:
			if told != s.Verified() {
				ack(e.Held(s.Log.Received()), s.Verified())
				acked, told = time.Now(), s.Verified()
				e.executed(told)
			}
			seen := e.feed.told()
			more, over, err := s.Refill(&e.feed, e.prefetch.stuck)
			switch {
			case over && err == nil && e.m.Inside(): // it had run ahead
				return e.m.Break()
			case over || err != nil:
				return err
			case more:
			case s.Recaller != nil && s.Promised() && e.promises.waitsAt != e.m.Position()+1:
				if err := e.runAhead(s, seen); err != nil {
					return e.replayEnds(s, err, ack)
				}
			default:
				e.bell.wait(time.Hour) // the end of ctx rings, too
			}
			e.Stats.LSN.Store(s.Log.Received())
		}
	}
	return ctx.Err()
}

// executed notes how long the log took here up to an LSN, and returns by when it had arrived.
func (e *engine) executed(lsn uint64) time.Time {
	e.feed.mu.Lock()
	defer e.feed.mu.Unlock()
	came, ok := e.feed.came.of(lsn)
	if !ok {
		return time.Now()
	}
	e.Stats.Way.Executed.Note(time.Since(came))
	return came
}

// replayEnds says with which error a replay ends, after one of its machine's or its
// log's.
func (e *replaying) replayEnds(s *lockstep.Secondary[board.Effect], err error, ack func(received, verified uint64)) error {
	if errors.Is(err, machine.ErrStopped) {
		err = s.Confirm(err)
	}
	switch {
	case errors.Is(err, lockstep.ErrDiverged):
		e.Stats.Divergences.Add(1)
	case errors.Is(err, machine.ErrStopped):
		// The primary's last effects wait for this, and whoever asks is told at once.
		ack(e.Held(s.Log.Received()), s.Verified())
		e.feed.finish(s.Log.Executed())
	}
	return err
}

// Diverged describes the error with which Replay has returned, if it is a
// divergence: what differs, and the exits since both copies were known to be
// equal, as this one made them.
func (e *engine) Diverged(err error) (*lockstep.Divergence, []machine.Crumb) {
	var d *lockstep.Divergence
	if !errors.As(err, &d) {
		return nil, nil
	}
	return d, e.own.trail()
}

// maxSuspects bounds the exits that a divergence is reported with.
const maxSuspects = 256

// Reissue sends the disk requests that the guest has made and that haven't
// completed to the rim once more: the first thing that a copy does when it
// goes live. Before Live.
func (e *engine) Reissue() int {
	pending := e.board.PendingDisk()
	for _, x := range pending {
		e.rim.Effect(x)
	}
	return len(pending)
}
