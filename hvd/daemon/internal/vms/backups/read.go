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

// opened is a backup that a restore reads.
type opened struct {
	restoring
	name, id string // of the restored VM, and of the backup
	losses   *backup.Losses
	dest     backup.Destination
}

func (o *opened) close() error { return errors.Join(o.Close(), o.dest.Close()) }

// open finds and opens the backup that a request names.
func (s *Service) open(ctx context.Context, r api.RestoreRequest) (*opened, error) {
	vm, id := tidy(r.VM), tidy(r.Backup)
	name := cmp.Or(tidy(r.Name), vm)
	if vm == "" {
		return nil, api.Errorf(http.StatusBadRequest, "vm is missing: the name of the VM in the backup")
	}
	if !vmName.MatchString(name) {
		return nil, api.Errorf(http.StatusBadRequest, "name %.40q: expected 1 to 32 of a-z, 0-9 and '-', a letter first", name)
	}
	t, err := s.target()
	if err != nil {
		return nil, err
	}
	keys, err := backup.ParseKeys(r.Key)
	if err != nil {
		return nil, api.Refusef(http.StatusBadRequest, api.ReasonKeyNeeded, "%v", err)
	}
	if err := s.cfg.Pair.CanRestore(ctx, name, r.Replace); err != nil {
		return nil, err
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return nil, err
	}
	if vm, id, err = s.locate(ctx, dest, vm, id, r.Replace && name == vm); err != nil {
		dest.Close()
		return nil, err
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
		return nil, ofDestination(err)
	}
	return &opened{restoring{from, s, t}, name, id, losses, dest}, nil
}

// Header returns that of the backup that a restore would take, also if its disks are damaged.
func (s *Service) Header(ctx context.Context, r api.RestoreRequest) (*stream.Header, error) {
	r.SkipDamaged = true
	from, err := s.open(ctx, r)
	if err != nil {
		return nil, err
	}
	defer from.close()
	return new(*from.Header()), nil
}

// Restore implements ops.RestoreVM.
func (s *Service) Restore(ctx context.Context, r api.RestoreRequest) (api.Job, error) {
	from, err := s.open(ctx, r)
	if err != nil {
		return api.Job{}, err
	}
	name, id, losses := from.name, from.id, from.losses
	return s.start(api.JobRestore, name, id, func(ctx context.Context, progress func(done, total int64)) (string, error) {
		if err := from.Header().SetMemory(r.MemoryMiB); err != nil {
			return "", err
		}
		if r.Disconnected {
			if err := from.Header().Disconnect(); err != nil {
				return "", err
			}
		}
		text, err := s.cfg.Pair.Restore(ctx, name, r.Replace, from, progress)
		if err != nil || losses == nil {
			return text, err
		}
		s.suspect(from.t, losses.Damage())
		for _, line := range losses.Lines() {
			s.cfg.Log("restore "+name, fmt.Sprintf("the restore of VM %s from backup %s has skipped damage: %s", name, id, line))
		}
		return losses.Summary() + "; " + text, nil
	}, from.close)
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
