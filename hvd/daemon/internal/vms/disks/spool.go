package disks

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/volume"
)

// PlanSpool implements ops.PlanSpool.
func (s *Jobs) PlanSpool(ctx context.Context, p api.SpoolPlan) (api.Job, error) {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return api.Job{}, err
	}
	now, err := v.Spool(ctx)
	if err != nil {
		return api.Job{}, storage.Refusal(err)
	}
	// No command reports how much a pool has left, and this target couldn't undo a write too many.
	if p.Bytes > now.Given && !p.PoolHasRoom && !v.Thin() && !s.cfg.OnMirror() {
		return api.Job{}, api.Refusef(http.StatusConflict, api.ReasonPoolUnchecked,
			"the target never gives space back: if the LUN is thin, its pool needs well over %d MiB free, or VMs stall until you add space",
			(p.Bytes-now.Given-1)>>20+1)
	}
	return s.cfg.Jobs.Start(api.JobSpool, "", "", func(ctx context.Context, progress func(done, total int64)) (string, error) {
		if err := s.plan(ctx, p.Bytes, progress); volume.Refused(err) {
			return "", api.Refusef(http.StatusInsufficientStorage, api.ReasonStorageFull,
				"the storage has refused a write, so the spool stays as it was: free space in its pool, or plan less (%v)", err)
		} else if err != nil {
			return "", storage.Refusal(err)
		}
		_ = s.cfg.Volume.Changed(ctx) // If this fails, the status follows at the next poll.
		return fmt.Sprintf("the spool has %d MiB", (p.Bytes+1<<20-1)>>20), nil
	})
}

// plan gives the spool a size. Its draft is a scratch area, and so gives way to disks as well.
func (s *Jobs) plan(ctx context.Context, n uint64, progress func(done, total int64)) error {
	r := &scratch{jobs: s, draft: s.newDraft(api.JobSpool, "")}
	defer r.Close()
	var draft volume.Draft
	v, b, err := r.reserve(ctx, func(v *volume.Volume, d volume.Draft) (_ volume.Draft, err error) {
		draft, err = v.ReservePlan(ctx, d, n)
		return draft, err
	})
	if err != nil {
		return err
	}
	if err := v.FillPlan(ctx, b, draft, n, progress); err != nil {
		return cmp.Or(r.whyLost(), err)
	}
	return nil
}

// MakeRoom frees a scratch area of either host, for volume.Volume.OnCrowded.
func (s *Jobs) MakeRoom(ctx context.Context, d volume.Draft) {
	if s.owns(d) {
		s.EndScratch(d.ID)
	} else {
		s.cfg.EndPartnerScratch(ctx, d.ID)
	}
}

// EndScratch frees this host's scratch area in the draft with that ID, if it has one.
func (s *Jobs) EndScratch(id string) {
	s.mu.Lock()
	w := s.drafts[id]
	s.mu.Unlock()
	if w != nil && w.scratch.Load() != nil {
		w.scratch.Load().lose(errCrowded)
	}
}

// Spool returns the spool's state as it was last read, or nil.
func (s *Jobs) Spool() *api.Spool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spool == nil {
		return nil
	}
	state := &api.Spool{PlannedBytes: s.spool.Planned, Bytes: s.spool.Given, UsedBytes: s.spooled, RefusedVM: s.spool.RefusedVM}
	if state.RefusedVM != "" {
		state.RefusedAt = new(s.spool.RefusedAt)
	}
	return state
}

// readSpool renews that state. drafts are those on the volume.
func (s *Jobs) readSpool(ctx context.Context, v *volume.Volume, drafts []volume.Draft) {
	plan, err := v.Spool(ctx)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spool, s.spooled = &plan, 0
	for _, d := range drafts {
		if d.Job == api.JobBackup {
			s.spooled += v.Bytes(d)
		}
		if at, ok := s.refused[d.ID]; ok {
			plan.RefusedVM, plan.RefusedAt = d.VM, at
		}
	}
}

// noteRefusal stops this host's spooling at once. The volume learns of it when the draft is
// dropped, which a full pool may delay.
func (s *Jobs) noteRefusal(d volume.Draft) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused[d.ID] = time.Now().UTC()
	s.spool = cmp.Or(s.spool, &volume.Spool{})
	s.spool.RefusedVM, s.spool.RefusedAt = d.VM, s.refused[d.ID]
}

func (s *Jobs) refusedAt(d volume.Draft) (at time.Time, refused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, refused = s.refused[d.ID]
	return at, refused
}

// storeRefusal records on the volume that the target has refused a write to a draft, if it has.
func (s *Jobs) storeRefusal(ctx context.Context, v *volume.Volume, d volume.Draft) error {
	at, refused := s.refusedAt(d)
	if !refused {
		return nil
	}
	if err := v.RefuseSpool(ctx, d, at); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.refused, d.ID)
	return nil
}

// spoolRefusal fails if this host knows of a refused write since the last plan.
func (s *Jobs) spoolRefusal() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spool == nil || s.spool.RefusedVM == "" {
		return nil
	}
	return s.spool.Usable()
}
