package vm

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/internal/checkpoint"
)

var errMemoryDiffers = errors.New("after a checkpoint, the memory differs from the primary's")

// followCheckpoints is Replay for a machine that takes checkpoints. It executes nothing. When the
// log ends, the machine is that of the last whole checkpoint.
func (e *Engine) followCheckpoints(ctx context.Context, ack func(received, verified uint64)) error {
	if err := e.bell.open(); err != nil {
		return err
	}
	defer e.bell.close()
	defer context.AfterFunc(ctx, e.wake)()
	log := checkpoint.NewDecoder(e.cp.Memory.Bytes())
	log.SetDisks(e.cp.Board.Disks())
	var differs error
	apply := func(c *checkpoint.Checkpoint) {
		if differs = errors.Join(differs, e.applyCheckpoint(c)); differs == nil {
			lsn := log.Applied()
			e.Stats.Verified.Store(lsn)
			ack(lsn, lsn)
			e.executed(lsn)
		}
	}
	for ctx.Err() == nil {
		e.commands()
		pieces, closed := e.feed.Take()
		for _, p := range pieces {
			if err := errors.Join(log.Feed(p.LSN, p.Bytes, apply), differs); err != nil {
				return err
			}
			e.Stats.Inputs.Add(1)
			e.Stats.LSN.Store(log.Received())
		}
		if closed {
			return e.cp.Settle()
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

// applyCheckpoint takes all but the pages of a checkpoint, which are in memory by now.
func (e *Engine) applyCheckpoint(c *checkpoint.Checkpoint) error {
	if c.MemorySum != 0 && c.MemorySum != checkpoint.Sum(e.cp.Memory.Bytes()) {
		e.Stats.Divergences.Add(1)
		return errMemoryDiffers
	}
	e.cp.Keep(c.State)
	e.Stats.Clock.Store(e.cp.Clock())
	e.Stats.Checkpoints.took(len(c.Pages), 0)
	w := e.watched()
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
	return nil
}
