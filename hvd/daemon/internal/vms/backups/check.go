package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
)

// checkEvery is how often the schedule verifies a backup again.
const checkEvery = 30 * 24 * time.Hour

// check lists the next VM's backups, since some may have been deleted, and verifies those that are
// new or weren't verified for checkEvery. Its job names no VM, so it doesn't block any backup.
func (s *Service) check(ctx context.Context, t target) {
	var list []schedule.VM
	s.note(t, func() { list = s.core.Unchecked() })
	if len(list) == 0 {
		return
	}
	if slices.ContainsFunc(s.cfg.Pair.Jobs(ctx), func(j api.Job) bool { return j.Kind == api.JobVerify && j.State == api.JobRunning }) {
		return
	}
	vm := list[0]
	s.note(t, func() { s.core.Checking(vm.UUID) })
	err := s.checkVM(ctx, t, vm)
	if ctx.Err() != nil {
		return
	}
	cause := ""
	if err != nil && !errors.Is(err, backup.ErrDamaged) && !errors.Is(err, jobs.ErrCancelled) {
		cause = api.OneLine(err.Error())
		s.cfg.Log("scheduled verification", "the backups of "+vm.Name+" can't be verified: "+cause)
	}
	s.note(t, func() { s.core.Checked(vm.UUID, cause, errors.Is(err, backup.ErrRefused)) })
}

func (s *Service) checkVM(ctx context.Context, t target, vm schedule.VM) error {
	origin, err := s.cfg.Pair.Origin()
	if err != nil {
		return err
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return err
	}
	defer dest.Close()
	var changes uint64
	s.note(t, func() { changes = s.changes })
	list, err := listVM(ctx, dest, vm)
	if err != nil {
		return err
	}
	s.note(t, func() {
		if changes == s.changes { // Otherwise it may lack a backup that has just been made.
			s.learn(origin, vm, list)
		}
	})
	own := backupsOf(vm, origin, list)
	if t.NoVerify || len(own) == 0 {
		return nil
	}
	due, err := backup.FindDue(ctx, dest, own[0].Name, origin, time.Now(), checkEvery)
	if err != nil || due.Len() == 0 {
		return err
	}
	failure := make(chan error, 1) // The job's own error has lost its kind.
	_, err = s.cfg.Jobs.Run(ctx, api.JobVerify, "", vm.Name, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		report, err := due.Verify(ctx, dest, progress)
		failure <- err
		return s.verified(t, vm.Name, report, err)
	})
	if len(failure) > 0 && !errors.Is(err, jobs.ErrCancelled) {
		return <-failure
	}
	return err
}

// verified notes the result of a verification, and returns its job's outcome.
func (s *Service) verified(t target, vm string, report backup.Report, err error) (string, error) {
	s.note(t, func() { s.outdate(vm) })
	s.noteDamage(t, report.Damage...)
	return fmt.Sprintf("no damage; backups checked: %d, with %s", report.Backups, size(report.Bytes)), ofDestination(err)
}

// suspect records the damage that an error reports, if any.
func (s *Service) suspect(t target, err error) {
	if d, ok := errors.AsType[*backup.Damage](err); ok {
		s.noteDamage(t, d)
	}
}

// noteDamage records damage for the status and the next backup. Only a listing shows whose backups
// these are, since several VMs may have had a name.
func (s *Service) noteDamage(t target, found ...*backup.Damage) {
	if len(found) == 0 {
		return
	}
	s.note(t, func() {
		for _, d := range found {
			s.core.Suspect(d.ID)
		}
		clear(s.cache)
	})
	if s.refresh(t, "").err != nil { // The login may be allowed only into some folders.
		s.refresh(t, found[0].VM)
	}
}

// acquit ends the suspicion of what a user has verified: one backup, those under a name, or all.
func (s *Service) acquit(ctx context.Context, t target, dest backup.Destination, name, id string) {
	origin, _ := s.cfg.Pair.Origin()           // Without it, no backup is a VM's.
	list, _ := backup.ListAll(ctx, dest, name) // Without it, the alerts stay.
	s.note(t, func() {
		s.core.Settle(func(suspect string) bool { return suspect == id || id == "" && find(list, suspect) != nil })
		for _, vm := range s.vms {
			if id == "" && (name == "" || len(backupsOf(vm, origin, list)) > 0) {
				s.core.Verified(vm.UUID)
			}
		}
		clear(s.cache)
	})
}
