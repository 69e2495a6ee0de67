package vm

import (
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// checkpointLog packs and sends a primary's checkpoints while the guest runs on. Packing never
// waits for the link, so the loop may wait for packing.
type checkpointLog struct {
	e     *engine
	taken checkpoint.Checkpoint // the loop's, but for the packer's while it runs
	enc   *checkpoint.Encoder   // likewise
	lsn   uint64                // the packer's
	swept time.Time             // the packer's: up to when the window has moved

	packing sync.WaitGroup
	pieces  chan lockstep.Piece // for the sender; it has room for a whole checkpoint

	mu        sync.Mutex // taken after the engine's gateMu
	primary   *checkpoint.Primary
	abandoned bool
	closed    bool
}

// SecondaryReads says what the reader of the next log of checkpoints can read. By default it is a
// machine of this build. Any goroutine may call it.
func (e *engine) SecondaryReads(r smp.Reader) { e.reader.Store(&r) }

// Record implements method.
func (e *checkpointing) Record(send func(lsn uint64, batch []byte)) error {
	e.log.close()
	enc, err := e.m.BeginCheckpoints(*e.reader.Load())
	if err != nil {
		return err
	}
	l := &checkpointLog{
		e: e.engine, enc: enc, swept: time.Now(), primary: checkpoint.NewPrimary(time.Now(), e.cfg.MaxLag),
		pieces: make(chan lockstep.Piece, checkpoint.MaxEntries),
	}
	go func() {
		for p := range l.pieces {
			if !l.isClosed() {
				send(p.LSN, p.Bytes)
			}
		}
	}()
	e.log, e.waits = l, false
	e.beginLog(func() { e.gated = l })
	return nil
}

// EndLog implements method.
func (e *checkpointing) EndLog() error {
	e.log.close()
	e.log = nil
	e.lag.reset()
	err := e.m.EndCheckpoints()
	e.m.SetHashes(nil)
	e.m.RequestLog(false)
	return err
}

func (e *checkpointing) hasSecondary() bool { return e.log != nil }

func (e *checkpointing) mark() uint64 {
	if e.log == nil {
		return 0
	}
	return e.log.note(nil)
}

func (e *checkpointing) markLSN() uint64 {
	if e.log == nil {
		return 0
	}
	lsn, _ := e.log.end()
	e.urgent = true
	return lsn + 1 // which only the next checkpoint reaches
}

// acked always wakes the loop, since the next checkpoint may be due.
func (e *checkpointing) acked(received, executed uint64) (_, _ uint64, wake bool) {
	if e.gated != nil {
		received = e.gated.acked(executed)
		executed = received
	}
	return received, executed, true
}

func (e *checkpointing) logPages() error { return e.m.LogDirty(true) }

// sending has the pages of a state transfer hashed, so that the log behind it doesn't send them
// again unchanged. Each transfer has its own hashes, since one that was given up may still run.
func (e *checkpointing) sending() (sent func(page int, content []byte), done func(*last)) {
	h := e.m.NewHashes()
	return func(page int, content []byte) { h.Note(page, content) }, func(l *last) {
		for _, n := range l.pages {
			h.Note(n, l.page(n))
		}
		e.m.SetHashes(h)
	}
}

// close ends the log, if there is one. What is packed isn't sent any more.
func (l *checkpointLog) close() {
	if l == nil || l.isClosed() {
		return
	}
	l.packing.Wait()
	l.with(func() { l.closed = true })
	close(l.pieces)
}

func (l *checkpointLog) with(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *checkpointLog) isClosed() (closed bool) {
	l.with(func() { closed = l.closed })
	return closed
}

// abandon takes no more checkpoints. The guest waits as for a secondary that is stuck, until the
// driver drops that.
func (l *checkpointLog) abandon() {
	l.with(func() { l.abandoned = true })
	l.e.lag.sent(math.MaxUint64)
}

// note has the next checkpoint carry effects, and returns its number.
func (l *checkpointLog) note(effects []board.Effect) (next uint64) {
	l.with(func() {
		for _, x := range effects {
			l.primary.Note(x)
		}
		next = l.primary.Next()
	})
	return next
}

func (l *checkpointLog) want() { l.with(l.primary.Want) }

func (l *checkpointLog) full(pages int) (full bool) {
	l.with(func() { full = l.primary.Full(pages) })
	return full
}

// mayTake is false until the last checkpoint is acknowledged.
func (l *checkpointLog) mayTake() (ok bool) {
	l.with(func() { ok = !l.primary.UnderWay() && !l.abandoned })
	return ok
}

// due is when the next checkpoint is, of a guest that was last fed then. If it isn't known whether
// that is idle, the last checkpoint tells.
func (l *checkpointLog) due(pages int, fed time.Time, idle, known bool) (at time.Time) {
	l.with(func() {
		l.primary.Fed(fed)
		at = l.primary.Due(pages, idle || !known && l.primary.WasIdle())
	})
	return at
}

// acked is the number of the last checkpoint of a secondary that has applied the log up to lsn.
func (l *checkpointLog) acked(lsn uint64) (number uint64) {
	l.with(func() { number = l.primary.Acked(time.Now(), lsn) })
	return number
}

// end waits for the packer, and returns the LSN behind the last checkpoint that was taken. ok is
// false if no more will be.
func (l *checkpointLog) end() (lsn uint64, ok bool) {
	l.packing.Wait()
	l.with(func() { lsn, ok = l.lsn, !l.abandoned })
	return lsn, ok
}

// sweepEvery is how often the window over the memory moves at most. Each move takes an entry.
const sweepEvery = 10 * time.Millisecond

// pack begins to pack and send the checkpoint that was just taken.
func (l *checkpointLog) pack(pause checkpoint.Pause) {
	var number uint64
	l.with(func() {
		number = l.primary.Next()
		l.primary.Take(&l.taken, pause)
	})
	e := l.e
	l.packing.Go(func() {
		for entry, last := range l.enc.Encode(&l.taken) {
			piece := lockstep.Piece{LSN: l.lsn, Bytes: entry}
			l.lsn += uint64(len(entry))
			e.Stats.LogBytes.Add(uint64(len(entry)))
			e.Stats.LSN.Store(l.lsn)
			if last {
				l.taken.Effects = nil
				e.Stats.Checkpoints.Pages.Add(uint64(l.taken.Sent))
				e.lag.sent(l.lsn)
				e.gateMu.Lock()
				e.sent.note(number, time.Now())
				l.with(func() { l.primary.Packed(l.lsn) })
				e.gateMu.Unlock()
			}
			l.pieces <- piece
		}
		if passed := pause.Until.Sub(l.swept); passed >= sweepEvery {
			runtime.Gosched() // the sender is next on this thread, and the guest's output waits for it
			l.enc.HashAhead(passed)
			l.swept = pause.Until
		}
	})
}
