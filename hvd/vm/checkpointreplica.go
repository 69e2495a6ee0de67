package vm

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/internal/checkpoint"
	"github.com/duet-ft/duet/hvd/lockstep"
)

// Replay implements method. It executes nothing. When the log ends, the machine is that of the last
// whole checkpoint.
func (e *checkpointing) Replay(ctx context.Context, _ event.Base, ack func(received, verified uint64)) error {
	if err := e.bell.open(); err != nil {
		return err
	}
	defer e.bell.close()
	defer context.AfterFunc(ctx, e.wake)()
	if err := e.m.EndCheckpoints(); err != nil { // those of a former primary
		return err
	}
	log := checkpoint.NewDecoder(e.memory.Bytes(), e.m.Hashes())
	log.SetDisks(e.board.Disks())
	apply := func(c *checkpoint.Checkpoint) {
		e.applyCheckpoint(c)
		lsn := log.Applied()
		e.Stats.Verified.Store(lsn)
		ack(lsn, lsn)
		e.executed(lsn)
	}
	for ctx.Err() == nil {
		e.commands()
		pieces, closed := e.feed.Take()
		for _, p := range pieces {
			if err := log.Feed(p.LSN, p.Bytes, apply); errors.Is(err, checkpoint.ErrDiffers) {
				e.Stats.Divergences.Add(1)
				return &lockstep.Divergence{Kind: "memory", Detail: err.Error(), Cause: lockstep.ErrDamaged}
			} else if err != nil {
				return err
			}
			e.Stats.Inputs.Add(1)
			e.Stats.LSN.Store(log.Received())
		}
		if closed {
			return e.m.Settle()
		}
		if len(pieces) > 0 {
			continue
		}
		if consumed := e.feed.Consumed(); consumed != nil {
			consumed(log.Applied())
		} else {
			e.bell.wait(time.Hour)
		}
	}
	return ctx.Err()
}

// Held implements method: a checkpoint counts only when it is whole.
func (e *checkpointing) Held(uint64) uint64 { return e.Stats.Verified.Load() }

// applyCheckpoint takes all but the pages of a checkpoint.
func (e *checkpointing) applyCheckpoint(c *checkpoint.Checkpoint) {
	e.m.Keep(c.State)
	e.Stats.Clock.Store(e.m.Clock())
	e.Stats.Checkpoints.Count.Add(1)
	e.Stats.Checkpoints.Pages.Add(uint64(c.Sent))
	w := e.watched(nil)
	for _, x := range c.Effects {
		if l, ok := w.wire.(Listener); ok && x.Kind == checkpoint.Received {
			l.Received(x.Data)
		} else {
			w.took(x)
		}
	}
	if w.disks != nil {
		w.disks.Trim(c.Written)
	}
}
