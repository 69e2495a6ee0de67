package backups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
)

// checkEvery is how often the schedule verifies a backup again.
const checkEvery = 30 * 24 * time.Hour

// check verifies the next VM's backups that are new, or weren't verified for checkEvery. Its job
// names no VM, so it doesn't block any backup.
func (s *Service) check(ctx context.Context, t target) {
	var list []schedule.VM
	s.note(t, func() { list = s.core.Unchecked() })
	if t.NoVerify || len(list) == 0 {
		return
	}
	if slices.ContainsFunc(s.cfg.Pair.Jobs(ctx), func(j api.Job) bool { return j.Kind == api.JobVerify && j.State == api.JobRunning }) {
		return
	}
	vm := list[0]
	s.note(t, func() { s.core.Checking(vm.UUID) })
	err := s.checkVM(ctx, t, vm.Name)
	if refused, _ := errors.AsType[*api.Error](err); err == nil || ctx.Err() != nil || errors.Is(err, jobs.ErrCancelled) ||
		refused != nil && refused.Reason == api.ReasonBackupDamaged {
		return
	}
	s.cfg.Log("scheduled verification", "the backups of "+vm.Name+" can't be verified: "+api.OneLine(err.Error()))
}

func (s *Service) checkVM(ctx context.Context, t target, vm string) error {
	origin, err := s.cfg.Pair.Origin()
	if err != nil {
		return err
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return err
	}
	defer dest.Close()
	due, err := backup.FindDue(ctx, dest, vm, origin, time.Now(), checkEvery)
	if err != nil || due.Len() == 0 {
		return err
	}
	_, err = s.cfg.Jobs.Run(ctx, api.JobVerify, "", vm, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		report, err := due.Verify(ctx, dest, progress)
		return s.verified(ctx, t, vm, report, err)
	})
	return err
}
