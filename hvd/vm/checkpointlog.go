package vm

import (
	"math"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// checkpointLog packs and sends a primary's checkpoints while the guest runs on. Packing never
// waits for the link, so the loop may wait for packing.
type checkpointLog struct {
	e     *Engine
	taken checkpoint.Checkpoint // the loop's, but for the packer's while one is under way
	enc   checkpoint.Encoder    // the packer's
	lsn   uint64                // the packer's

	packing sync.WaitGroup
	pieces  chan lockstep.Piece // for the sender; it has room for a whole checkpoint

	mu        sync.Mutex // taken after the engine's gateMu
	primary   *checkpoint.Primary
	abandoned bool
	closed    bool
}

// recordCheckpoints is Record for a machine that takes checkpoints.
func (e *Engine) recordCheckpoints(send func(lsn uint64, batch []byte)) error {
	m := e.cp
	m.log.close()
	if err := m.LogDirty(true); err != nil {
		return err
	}
	l := &checkpointLog{
		e: e, primary: checkpoint.NewPrimary(time.Now(), e.cfg.MaxLag), pieces: make(chan lockstep.Piece, checkpoint.MaxEntries),
	}
	go func() {
		for p := range l.pieces {
			if !l.isClosed() {
				send(p.LSN, p.Bytes)
			}
		}
	}()
	m.log = l
	e.beginLog(l)
	return nil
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

// due is when the next checkpoint is; ok is false until an acknowledgement has come.
func (l *checkpointLog) due(pages int) (at time.Time, ok bool) {
	l.with(func() { at, ok = l.primary.Due(pages), !l.primary.UnderWay() && !l.abandoned })
	return at, ok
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

// pack begins to pack and send the checkpoint that was just taken.
func (l *checkpointLog) pack(pause checkpoint.Pause) {
	l.packing.Wait() // the last one is acknowledged, so its packer is about to return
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
				e.lag.sent(l.lsn)
				e.gateMu.Lock()
				e.sent.note(number, time.Now())
				l.with(func() { l.primary.Packed(l.lsn) })
				e.gateMu.Unlock()
			}
			l.pieces <- piece
		}
	})
}
