package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/spool"
	"github.com/duet-ft/duet/hvd/volume"
)

// A scratch area doubles when it is full, within these steps. Each takes an update of the volume,
// for which the guest may have to wait.
const firstScratch, mostScratchStep = 1 << 30, 64 << 30

// scratch is a spool.Room in a draft, so the partner frees it if this host dies. The draft is
// reserved by the first Grow.
type scratch struct {
	jobs  *Jobs
	limit uint64 // what the stream can need at most
	draft volume.Draft
	io    atomic.Pointer[volume.DiskIO]

	// These are set once there is a draft.
	vol    *volume.Volume
	work   *drafting
	blocks volume.Blocks // refuses writes when the lease has ended
	end    context.CancelFunc
	ended  chan error
}

// Scratch returns spool space for a running VM's stream of the given size.
func (s *Jobs) Scratch(vm string, bytes uint64) spool.Room {
	// A block wastes up to a quarter of its size.
	return &scratch{jobs: s, limit: bytes + bytes/2, draft: s.newDraft(api.JobBackup, vm)}
}

func (r *scratch) Grow(ctx context.Context) (int, error) {
	if r.work == nil {
		var err error
		if r.vol, err = r.jobs.cfg.Volume.Volume(); err != nil {
			return 0, err
		}
		if r.work = r.jobs.enterDraft(r.draft.ID); r.work == nil {
			return 0, errEnding
		}
	}
	has := r.vol.Bytes(r.draft)
	step := min(max(has, firstScratch), mostScratchStep, r.limit-min(has, r.limit))
	d, err := r.vol.ReserveScratch(ctx, r.draft, spool.BlockSize, step)
	if errors.Is(err, volume.ErrFull) {
		return 0, noRoom{err}
	} else if err != nil {
		return 0, err
	}
	r.draft = d
	if r.blocks == nil {
		if err := r.lease(ctx); err != nil {
			return 0, err
		}
	}
	io, err := d.Scratch(r.blocks)
	if err != nil {
		return 0, err
	}
	r.io.Store(io)
	return int(r.vol.Bytes(d) / spool.BlockSize), nil
}

type noRoom struct{ error }

func (noRoom) Is(target error) bool { return target == spool.ErrNoRoom }

// lease keeps the draft's heartbeat until Close.
func (r *scratch) lease(ctx context.Context) error {
	ctx, r.end = context.WithCancel(ctx)
	granted, d := make(chan volume.Blocks, 1), r.draft
	r.ended = make(chan error, 1)
	go func() {
		defer close(r.ended)
		r.ended <- r.work.lease.Load().Keep(ctx, r.vol, d, func(ctx context.Context, b volume.Blocks) error {
			granted <- b
			<-ctx.Done()
			return nil
		})
	}()
	select {
	case r.blocks = <-granted:
		return nil
	case err := <-r.ended:
		return fmt.Errorf("reserve room: %w", cmp.Or(err, context.Canceled))
	}
}

func (r *scratch) Write(ctx context.Context, block int, p []byte) error {
	return r.io.Load().Write(ctx, uint64(block)*spool.BlockSize/volume.SectorSize, p)
}

func (r *scratch) Read(ctx context.Context, block int, p []byte) error {
	return r.io.Load().Read(ctx, uint64(block)*spool.BlockSize/volume.SectorSize, p)
}

func (r *scratch) Close() {
	if r.work == nil {
		return
	}
	if r.end != nil {
		r.end()
		<-r.ended
	}
	r.jobs.dropOwn(context.Background(), r.vol, r.work, r.draft)
	r.jobs.leaveDraft(r.draft.ID)
	r.work = nil
}
