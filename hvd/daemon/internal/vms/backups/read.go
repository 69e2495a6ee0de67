package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

// Verify implements ops.VerifyBackups.
func (s *Service) Verify(ctx context.Context, r api.VerifyRequest) (api.Job, error) {
	vm, id := tidy(r.VM), tidy(r.Backup)
	t, err := s.target()
	if err != nil {
		return api.Job{}, err
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return api.Job{}, err
	}
	name := vm
	if vm != "" || id != "" {
		if name, err = s.listedName(ctx, dest, vm); err == nil {
			err = exists(ctx, dest, name, id)
		}
		if err != nil {
			dest.Close()
			return api.Job{}, err
		}
	}
	return s.start(api.JobVerify, vm, id, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		report, err := backup.Verify(ctx, dest, name, id, progress)
		if err == nil {
			s.acquit(ctx, t, dest, name, id)
		}
		return s.verified(t, vm, report, err)
	}, dest.Close)
}

// exists fails if there is nothing to verify. A listing would omit backups that have lost a file,
// so it starts a verification instead, and cancels that before the first byte.
func exists(ctx context.Context, dest backup.Destination, vm, id string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := false
	_, err := backup.Verify(ctx, dest, vm, id, func(_, _ int64) {
		found = true
		cancel()
	})
	if found {
		return nil
	}
	return ofDestination(err)
}

var vmName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,31}$`)

// Restore implements ops.RestoreVM.
func (s *Service) Restore(ctx context.Context, r api.RestoreRequest) (api.Job, error) {
	vm, id := tidy(r.VM), tidy(r.Backup)
	name := cmp.Or(tidy(r.Name), vm)
	if vm == "" {
		return api.Job{}, api.Errorf(http.StatusBadRequest, "vm is missing: the name of the VM in the backup")
	}
	if !vmName.MatchString(name) {
		return api.Job{}, api.Errorf(http.StatusBadRequest, "name %.40q: expected 1 to 32 of a-z, 0-9 and '-', a letter first", name)
	}
	t, err := s.target()
	if err != nil {
		return api.Job{}, err
	}
	keys, err := backup.ParseKeys(r.Key)
	if err != nil {
		return api.Job{}, api.Refusef(http.StatusBadRequest, api.ReasonKeyNeeded, "%v", err)
	}
	if err := s.cfg.Pair.CanRestore(ctx, name, r.Replace); err != nil {
		return api.Job{}, err
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return api.Job{}, err
	}
	if vm, id, err = s.locate(ctx, dest, vm, id, r.Replace && name == vm); err != nil {
		dest.Close()
		return api.Job{}, err
	}
	var from stream.Source
	var losses *backup.Losses
	if r.SkipDamaged {
		from, losses, err = backup.Salvage(ctx, dest, vm, id, keys)
	} else {
		from, err = backup.Open(ctx, dest, vm, id, keys)
	}
	if err != nil {
		dest.Close()
		s.suspect(t, err)
		return api.Job{}, ofDestination(err)
	}
	return s.start(api.JobRestore, name, id, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		if err := from.Header().SetMemory(r.MemoryMiB); err != nil {
			return "", err
		}
		text, err := s.cfg.Pair.Restore(ctx, name, r.Replace, restoring{from, s, t}, progress)
		if err != nil || losses == nil {
			return text, err
		}
		s.suspect(t, losses.Damage())
		for _, line := range losses.Lines() {
			s.cfg.Log("restore "+name, fmt.Sprintf("the restore of VM %s from backup %s has skipped damage: %s", name, id, line))
		}
		return losses.Summary() + "; " + text, nil
	}, func() error { return errors.Join(from.Close(), dest.Close()) })
}

// restoring wraps a backup's stream, so that its errors can be distinguished from the volume's.
type restoring struct {
	stream.Source
	s *Service
	t target
}

func (r restoring) Next(ctx context.Context) (stream.Run, error) {
	run, err := r.Source.Next(ctx)
	if err == nil || err == io.EOF { // a wrapped EOF means a lost connection
		return run, err
	}
	r.s.suspect(r.t, err)
	if errors.Is(err, backup.ErrDamaged) {
		err = fmt.Errorf("%w; to restore what is intact, give --skip-damaged", err)
	}
	return run, ofDestination(err)
}

// locate returns the name under which the destination has a VM's backup, and its ID. Without an
// id, it chooses the newest.
func (s *Service) locate(ctx context.Context, dest backup.Destination, vm, id string, replaces bool) (name, _ string, err error) {
	origin, err := s.cfg.Pair.Origin()
	if err != nil {
		return "", "", err
	}
	uuid, err := s.cfg.Pair.UUID(ctx, vm)
	if refused, ok := errors.AsType[*api.Error](err); err != nil && (!ok || refused.Status != http.StatusNotFound) {
		return "", "", err
	}
	name, id, err = backup.Wanted{UUID: uuid, Replaces: replaces}.Locate(ctx, dest, vm, origin, id)
	return name, id, ofDestination(err)
}
