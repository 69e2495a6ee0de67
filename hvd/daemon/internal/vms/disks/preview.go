package disks

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/volume"
)

// Preview implements ops.PreviewCopy.
func (s *Snapshots) Preview(ctx context.Context, r api.PreviewRequest) (api.Preview, error) {
	v, err := s.Disks.cfg.Volume.Volume()
	if err != nil {
		return api.Preview{}, err
	}
	goal, err := s.goalOf(ctx, r)
	if err != nil {
		return api.Preview{}, err
	}
	vms, err := v.Definitions(ctx)
	if err != nil {
		return api.Preview{}, storage.Refusal(err)
	}
	p, err := goal.Preview(vms, tidy(r.VM))
	if err != nil {
		return api.Preview{}, storage.Refusal(err)
	}
	preview := api.Preview{Lines: p.Lines, Original: p.Original}
	if hasReason(s.Admit(goal.Definition.WithLinks(false)), api.ReasonOlderPartner) {
		preview.CannotDisconnect = "the other host's release can't disconnect network cards, or an update is still on trial"
	}
	return preview, nil
}

// goalOf returns the goal that the job would have.
func (s *Snapshots) goalOf(ctx context.Context, r api.PreviewRequest) (volume.Copy, error) {
	var c *copyJob
	var err error
	switch r.Kind {
	case api.JobClone:
		c, err = s.ofClone(ctx, tidy(r.VM), api.CloneRequest{Name: r.Name, Snapshot: r.Snapshot})
	case api.JobRollback:
		c, err = s.ofRollback(ctx, tidy(r.VM), r.Snapshot)
	case api.JobRestore:
		return s.restoreGoalOf(ctx, r)
	default:
		err = api.Errorf(http.StatusBadRequest, "kind %.40q: expected clone, rollback or restore", r.Kind)
	}
	if err != nil {
		return volume.Copy{}, err
	}
	return c.goal, nil
}

func (s *Snapshots) restoreGoalOf(ctx context.Context, r api.PreviewRequest) (_ volume.Copy, err error) {
	h := new(stream.Header)
	if r.Header == nil {
		h, err = s.BackupHeader(ctx, api.RestoreRequest{VM: r.VM, Backup: r.Backup, Name: r.Name, Replace: r.Replace, Key: r.Key})
	} else if json.Unmarshal(r.Header, h) != nil {
		err = api.Errorf(http.StatusBadRequest, "header: expected that of a stream")
	}
	if err != nil {
		return volume.Copy{}, err
	}
	return s.restoreGoal(ctx, tidy(cmp.Or(r.Name, r.VM)), r.Replace, h)
}
