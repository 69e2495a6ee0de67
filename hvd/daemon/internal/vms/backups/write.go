package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
)

// BackUp implements ops.BackUpVM.
func (s *Service) BackUp(ctx context.Context, vm string, r api.BackupRequest) (api.Job, error) {
	t, err := s.target()
	if err != nil {
		return api.Job{}, err
	}
	uuid, err := s.cfg.Pair.UUID(ctx, vm)
	if err != nil {
		return api.Job{}, err
	}
	if err := s.idle(ctx, vm); err != nil {
		return api.Job{}, err
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return api.Job{}, err
	}
	t.skipUnreadable = r.SkipUnreadable
	return s.start(api.JobBackup, vm, "", s.backUp(t, dest, schedule.VM{Name: vm, UUID: uuid}, r.Full), dest.Close)
}

// idle fails if a VM has a job on either host. cfg.Jobs checks only this host's.
func (s *Service) idle(ctx context.Context, vm string) error {
	if j, ok := busy(s.cfg.Pair.Jobs(ctx), vm); ok {
		return api.Refusef(http.StatusConflict, api.ReasonDisksBusy,
			"VM %s: its %s job is under way; wait for its end, or cancel it: duet job cancel %s", vm, j.Kind, j.ID)
	}
	return nil
}

// busy returns a job that keeps a VM from being backed up.
func busy(all []api.Job, vm string) (api.Job, bool) {
	for _, j := range all {
		// Growing doesn't block a backup, and zeroing gives way to it.
		if j.VM == vm && j.State == api.JobRunning && j.Kind != api.JobGrow && j.Kind != api.JobZero {
			return j, true
		}
	}
	return api.Job{}, false
}

// start starts a job. release is called at its end, or if it can't start.
func (s *Service) start(kind, vm, target string, work jobs.Work, release func() error) (api.Job, error) {
	j, err := s.cfg.Jobs.Start(kind, vm, target, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		defer func() { _ = release() }() // the outcome doesn't depend on it
		return work(ctx, progress)
	})
	if err != nil {
		_ = release()
	}
	return j, err
}

// backUp returns the job's work: a backup, followed by pruning.
func (s *Service) backUp(t target, dest backup.Destination, vm schedule.VM, full bool) jobs.Work {
	return func(ctx context.Context, progress func(done, total int64)) (text string, err error) {
		o := backup.Options{UUID: vm.UUID}
		if o.Origin, err = s.cfg.Pair.Origin(); err != nil {
			return "", err
		}
		if len(t.Encrypt) > 0 {
			if o.Recipients, err = backup.ParseRecipients(t.Encrypt...); err != nil {
				return "", fmt.Errorf("backup.encrypt: %w", err)
			}
		}
		s.note(t, func() { o.Distrust = s.core.Distrusted(vm.UUID) })
		o.Full, o.Keep, o.Now, o.Next = full, t.retention(), s.cfg.Now(), s.Facts().Next
		began := time.Since(s.born)
		writing, stop := s.watch(ctx, vm)
		m, err := backup.Write(writing, dest, vm.Name, s.opener(vm.Name, t, progress), o)
		if err != nil {
			err = cmp.Or(context.Cause(writing), err)
		}
		stop()
		if errors.Is(err, backup.ErrFull) { // the user may have made room by keeping fewer
			err = fmt.Errorf("%w%s; to make room, lower backup.keep_* or use duet backup delete", err, s.prune(ctx, t, dest, vm, o.Origin))
		}
		if err != nil {
			s.suspect(t, err)
			return "", coded(err)
		}
		s.note(t, func() {
			s.core.Succeeded(vm.UUID, schedule.Backup{Time: m.Time, Number: m.Sequence}, began)
			s.outdate(vm.Name)
		})
		return outcome(m) + s.prune(ctx, t, dest, vm, o.Origin), nil
	}
}

// reading is a backup under way.
type reading struct {
	place schedule.Place // where the VM was first seen
	end   context.CancelCauseFunc
}

// watch returns the context for writing a backup. It ends when the VM moves, which a writer that is
// blocked on its destination wouldn't notice. Only a user's cancel discards the partial backup.
func (s *Service) watch(job context.Context, vm schedule.VM) (_ context.Context, stop func()) {
	ctx, end := context.WithCancelCause(context.WithoutCancel(job))
	forget := context.AfterFunc(job, func() {
		cause := context.Cause(job)
		if !errors.Is(cause, jobs.ErrCancelled) {
			cause = fmt.Errorf("%w: %w", stream.ErrInterrupted, cause)
		}
		end(cause)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reading[vm.UUID] = reading{end: end} // no place yet, as the last status may be stale
	return ctx, func() {
		forget()
		end(nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.reading, vm.UUID)
	}
}

// noticeMoves ends the backups of VMs that have stopped or changed hosts. The lock must be held.
func (s *Service) noticeMoves() {
	for _, vm := range s.vms {
		switch r, ok := s.reading[vm.UUID]; {
		case !ok || vm.Place == schedule.Between || vm.Place == r.place:
		// Only record the place. If a stopped VM starts, its stream ends by itself.
		case r.place == schedule.Between || r.place == schedule.Off:
			s.reading[vm.UUID] = reading{vm.Place, r.end}
		default:
			r.end(fmt.Errorf("%w: the VM has stopped or changed hosts; the next backup uses what has arrived", stream.ErrInterrupted))
		}
	}
}

func (s *Service) opener(vm string, t target, progress func(done, total int64)) backup.Opener {
	return func(ctx context.Context, mark string) (stream.Source, error) {
		asked := s.cfg.Now()
		from, err := s.cfg.Pair.ReadVM(ctx, vm, api.StreamRequest{Mark: mark, Rate: cmp.Or(t.RateMiB, api.DefaultRate), SkipUnreadable: t.skipUnreadable})
		if err != nil {
			return nil, err
		}
		// The schedule and pruning go by this time, and a VM's process isn't trusted.
		if h, now := from.Header(), s.cfg.Now(); h.Time.Before(asked) || h.Time.After(now) {
			h.Time = now.UTC()
		}
		return stream.Counted(from, progress), nil
	}
}

// prune removes old backups, and returns a remark for the job's outcome. A failure raises an alert
// but doesn't fail the job, since the backup exists and the next one prunes again.
func (s *Service) prune(ctx context.Context, t target, dest backup.Destination, vm schedule.VM, origin string) string {
	if s.restores(ctx) {
		return "; not pruned while a restore runs"
	}
	now, _ := s.target() // a backup takes hours, in which the user may have decided to keep more
	if now.URL != t.URL {
		return ""
	}
	var done backup.Pruned
	var err error
	if keep := now.retention(); !keep.KeepsAll() { // otherwise deleting may be forbidden
		done, err = backup.Pruning{Origin: origin, Keep: keep, WholeChains: s.cfg.WholeChains()}.Run(ctx, dest, vm.Name)
	}
	s.note(t, func() {
		s.outdate(vm.Name)
		if err == nil {
			s.core.Pruned(vm.UUID, "")
		} else if ctx.Err() == nil {
			s.core.Pruned(vm.UUID, api.OneLine(err.Error()))
		}
	})
	remark := ""
	if len(done.Removed) > 0 {
		remark = fmt.Sprintf("; pruned %d", len(done.Removed))
	}
	if err != nil {
		remark += "; pruning failed: " + err.Error()
	}
	for _, note := range done.Notes {
		remark += "; " + note
	}
	return remark
}

// restores reports whether either host is restoring a VM, from a backup that must stay meanwhile.
func (s *Service) restores(ctx context.Context) bool {
	return slices.ContainsFunc(s.cfg.Pair.Jobs(ctx), func(j api.Job) bool { return j.Kind == api.JobRestore && j.State == api.JobRunning })
}

func (t target) retention() backup.Retention {
	return backup.Retention{Last: t.KeepLast, Daily: t.KeepDaily, Weekly: t.KeepWeekly, Monthly: t.KeepMonthly, Location: t.zone}
}

func outcome(m *backup.Manifest) string {
	kind := "full"
	if m.Parent() != "" {
		kind = "incremental"
	}
	text := fmt.Sprintf("%s, %s: read %s, stored %s", m.ID, kind, size(m.ReadBytes), size(m.API().StoredBytes))
	if n := m.ResumedBytes(); n > 0 {
		text += fmt.Sprintf(", %s of it by an earlier attempt", size(n))
	}
	if m.Consistency == stream.Crash {
		text += "; as after a power cut: " + cmp.Or(m.Note, "no agent froze the guest")
	}
	return text + m.API().Lacks()
}

func size(n int64) string {
	if n < 1<<30 {
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}
