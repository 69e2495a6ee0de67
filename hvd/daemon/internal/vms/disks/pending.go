package disks

import (
	"context"
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/volume"
)

// StageDisk starts a job that reserves and zeroes a disk for a VM's next start, and then calls
// staged. It doesn't hold the VM.
func (s *Jobs) StageDisk(ctx context.Context, goal volume.PendingDisk, staged func(context.Context)) (api.Job, error) {
	vm, disk := goal.VM.Name, goal.Disk.Name
	draft := s.newDraft(api.JobAddDisk, vm)
	if err := s.canReserve(ctx, draft, goal); err != nil {
		return api.Job{}, err
	}
	return s.cfg.Jobs.Start(api.JobAddDisk, vm, disk, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		err := s.build(ctx, draft, goal, progress, func(ctx context.Context, v *volume.Volume, _ volume.Blocks, d volume.Draft) error {
			return v.Commit(ctx, d, goal)
		})
		if err == nil {
			staged(ctx)
		}
		return fmt.Sprintf("it gets disk %s at its next start", disk), storage.Refusal(err)
	})
}

// ApplyPending applies a stopped VM's pending changes, and returns its former definition. It calls
// applied while it still holds the VM.
func (s *Jobs) ApplyPending(ctx context.Context, def volume.Definition, applied func(context.Context)) (was volume.Definition, err error) {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return was, err
	}
	freed := s.newDraft(api.JobApply, def.Name)
	w := s.enterDraft(freed.ID)
	if w == nil {
		return was, errEnding
	}
	former := make(chan volume.Definition, 1) // The job may outlast a cancelled wait.
	err = s.WhileStopped(ctx, def.Name, func(ctx context.Context, held *volume.Volume) error {
		was, err := held.ApplyPending(ctx, def, freed)
		if err == nil {
			former <- was
			applied(ctx)
		}
		return err
	})
	go func() { // The start doesn't wait until a thin volume has its space back.
		defer s.leaveDraft(freed.ID)
		s.dropOwn(ctx, v, w, freed)
	}()
	select {
	case was = <-former:
		return was, nil
	default:
		return was, err
	}
}

// Stopped reports whether the volume shows that no host runs a VM, or is bringing it back.
func (s *Jobs) Stopped(ctx context.Context, def volume.Definition) bool {
	v, err := s.cfg.Volume.Volume()
	return err == nil && stopped(ctx, v, def) == nil
}
