package backups

import (
	"context"
	"fmt"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
)

// Delete implements ops.DeleteBackups.
func (s *Service) Delete(ctx context.Context, r api.DeleteBackupsRequest) (api.Job, error) {
	vm, id := tidy(r.VM), tidy(r.Backup)
	if vm == "" || r.All == (id != "") {
		return api.Job{}, api.Errorf(http.StatusBadRequest, "expected vm, and either backup or all")
	}
	t, err := s.target()
	if err != nil {
		return api.Job{}, err
	}
	origin, err := s.cfg.Pair.Origin()
	if err != nil {
		return api.Job{}, err
	}
	if err := s.idle(ctx, vm); err != nil {
		return api.Job{}, err
	}
	if s.restores(ctx) {
		return api.Job{}, api.Refusef(http.StatusConflict, api.ReasonDisksBusy, "no backup is deleted while a restore runs")
	}
	dest, err := s.connect(ctx, t)
	if err != nil {
		return api.Job{}, err
	}
	unwanted := backup.Unwanted{ID: id, Dependents: r.Dependents, Origin: origin}
	for uuid, name := range s.followRenames() {
		if name == vm {
			unwanted.UUID = uuid
		} else {
			unwanted.Living = append(unwanted.Living, uuid)
		}
	}
	var name string
	if id == "" {
		name, err = s.listedName(ctx, dest, vm)
	} else {
		name, _, err = s.locate(ctx, dest, vm, id, false)
	}
	var deletion backup.Deletion
	if err == nil {
		deletion, err = backup.FindDeletion(ctx, dest, name, unwanted)
	}
	if err != nil {
		dest.Close()
		return api.Job{}, ofDestination(err)
	}
	return s.start(api.JobDeleteBackups, vm, id, func(ctx context.Context, _ func(done, total int64)) (string, error) {
		removed, err := deletion.Run(ctx, dest)
		for _, id := range removed {
			s.cfg.Log("delete backups of "+vm, fmt.Sprintf("backup %s of %s is deleted on request", id, vm))
		}
		s.note(t, func() { s.outdate(vm) })
		_, _ = s.listed(ctx, t, vm) // so that the schedule knows what is left
		return fmt.Sprintf("backups deleted: %d", len(removed)), ofDestination(err)
	}, dest.Close)
}
