package vm

import (
	"context"

	"github.com/duet-ft/duet/hvd/event"
	"github.com/duet-ft/duet/hvd/virtio/cd"
)

// CD returns what a live machine has in a drive, and whether it still reads an earlier disc.
func (e *engine) CD(ctx context.Context, disk int) (m cd.Medium, readsFormer bool, err error) {
	type found struct {
		m           cd.Medium
		readsFormer bool
	}
	done := make(chan found, 1) // a call that was given up may still happen
	err = e.Inside(ctx, func() error {
		m, readsFormer := e.board.CD(disk)
		done <- found{m, readsFormer}
		return nil
	})
	if err != nil {
		return m, false, err
	}
	f := <-done
	return f.m, f.readsFormer, nil
}

// InsertCD puts a disc into a live machine's drive, unless it is there. A paused guest takes no
// input, as its log may have ended: CD shows what has happened.
func (e *engine) InsertCD(ctx context.Context, disk int, disc cd.Disc) error {
	return e.Inside(ctx, func() error {
		m, _ := e.board.CD(disk)
		if m.Changes == 0 || m.Disc == disc || e.paused != nil || e.stopped || ctx.Err() != nil {
			return nil
		}
		err := e.input(event.Entry{Kind: event.Disc, Disk: disk, ID: disc.Word()})
		if err != nil {
			e.end(err)
		}
		return err
	})
}
