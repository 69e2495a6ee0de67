package disks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/volume"
)

// dropLimit bounds a job's own attempt to drop its draft. After that, a Tender drops it.
const dropLimit = 40 * time.Second

// drafting is this host's work on a draft. It is in Jobs.drafts from before the draft is reserved
// until the job is done with it, so a draft of this host without an entry is abandoned.
type drafting struct {
	lease   atomic.Pointer[define.Lease]
	scratch atomic.Pointer[scratch] // set if the draft is one
}

// newLease starts the next phase of the work.
func (w *drafting) newLease() *define.Lease {
	l := new(define.Lease)
	w.lease.Store(l)
	return l
}

// enterDraft registers work on a draft. It returns nil for a busy draft, or at shutdown.
func (s *Jobs) enterDraft(id string) *drafting {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil || s.drafts[id] != nil {
		return nil
	}
	w := &drafting{}
	w.newLease()
	s.drafts[id] = w
	s.wg.Add(1)
	return w
}

func (s *Jobs) leaveDraft(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.drafts, id)
	s.wg.Done()
}

// revokeDrafts returns when this host writes to no draft any more. It doesn't wait for the jobs:
// one of them may be the caller.
func (s *Jobs) revokeDrafts() {
	s.mu.Lock()
	list := slices.Collect(maps.Values(s.drafts))
	s.mu.Unlock()
	for _, w := range list {
		w.lease.Load().Revoke()
	}
}

var errEnding = api.Errorf(http.StatusServiceUnavailable, "this host is ending")

func (s *Jobs) newDraft(job, vm string) volume.Draft {
	return volume.NewDraft(string(s.cfg.Keeper), job, vm)
}

// build reserves a draft for a goal and zeroes it. finish fills and commits it. In the end no
// draft is left, unless the volume has failed.
func (s *Jobs) build(ctx context.Context, d volume.Draft, goal volume.Goal, progress func(done, total int64),
	finish func(ctx context.Context, v *volume.Volume, b volume.Blocks, d volume.Draft) error,
) error {
	v, err := s.cfg.Volume.Volume()
	if err != nil {
		return err
	}
	w := s.enterDraft(d.ID)
	if w == nil {
		return errEnding
	}
	defer s.leaveDraft(d.ID)
	if d, err = v.Reserve(ctx, d, goal); err != nil {
		return err
	}
	lease := w.lease.Load()
	err = lease.Keep(ctx, v, d, func(ctx context.Context, b volume.Blocks) error {
		jobs.SetPhase(ctx, api.PhaseZeroing)
		err := d.Zero(ctx, b, func(done, total int64) {
			lease.Percent.Store(int32(100 * float64(done) / float64(total)))
			progress(done, total)
		})
		jobs.SetPhase(ctx, "")
		if err != nil {
			return err
		}
		return finish(ctx, v, b, d)
	})
	s.dropOwn(ctx, v, w, d)
	return err
}

// dropOwn drops what is left of a job's draft, also if the job was cancelled.
func (s *Jobs) dropOwn(ctx context.Context, v *volume.Volume, w *drafting, d volume.Draft) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dropLimit)
	defer cancel()
	has, err := v.HasDraft(ctx, d)
	if has {
		err = s.drop(ctx, v, w, d)
	}
	if err != nil && !errors.Is(err, volume.ErrDraftLost) {
		s.cfg.Report.Log(fmt.Sprintf("VM %s: the space that its %s job had reserved is freed later: %v", d.VM, d.Job, err))
	}
}

// drop frees a draft that nobody writes to any more.
func (s *Jobs) drop(ctx context.Context, v *volume.Volume, w *drafting, d volume.Draft) error {
	if err := s.storeRefusal(ctx, v, d); err != nil {
		return err
	}
	lease := w.newLease() // before the claim, so that a fence from then on revokes it
	d, err := v.Claim(ctx, d, string(s.cfg.Keeper))
	if err != nil {
		return err
	}
	return lease.Keep(ctx, v, d, func(ctx context.Context, b volume.Blocks) error { return v.Drop(ctx, b, d) })
}

// beatSince is another keeper's heartbeat, and since when it hasn't changed.
type beatSince struct {
	beat   volume.Beat
	claims int
	since  time.Time
}

// tendDrafts drops the drafts that no job works on: this host's, and those of a keeper whose
// heartbeat has stopped.
func (t *Tender) tendDrafts(ctx context.Context, s *Jobs, v *volume.Volume, drafts []volume.Draft) {
	beats, growing := map[string]beatSince{}, map[diskOf]float64{}
	for _, d := range drafts {
		if s.owns(d) {
			s.clear(v, d)
			continue
		}
		beat, err := v.LastBeat(ctx, d)
		if err != nil {
			continue // The wait for StaleAfter starts again.
		}
		last, ok := t.beats[d.ID]
		if !ok || last.beat != beat || last.claims != d.Claims {
			last = beatSince{beat, d.Claims, time.Now()}
		} else if time.Since(last.since) >= s.cfg.StaleAfter {
			s.clear(v, d)
		}
		beats[d.ID] = last
		if d.Disk != "" {
			growing[diskOf{d.VM, d.Disk}] = float64(beat.Percent)
		}
	}
	t.beats = beats
	s.mu.Lock()
	defer s.mu.Unlock()
	s.growsThere = growing
}

func (s *Jobs) owns(d volume.Draft) bool { return strings.EqualFold(d.Keeper, string(s.cfg.Keeper)) }

// clear drops a draft unless this host works on it. That runs in the background, as it may wait a
// minute for a lock that the same dead host holds.
func (s *Jobs) clear(v *volume.Volume, d volume.Draft) {
	w := s.enterDraft(d.ID)
	if w == nil {
		return
	}
	go func() {
		defer s.leaveDraft(d.ID)
		has, err := v.HasDraft(s.life, d) // Its job may have ended since the Tender's read.
		if has && !s.owns(d) {
			err = s.cfg.Volume.ShutOut(s.life, define.Keeper(d.Keeper).ID())
		}
		if has && err == nil {
			err = s.drop(s.life, v, w, d)
		}
		switch {
		case has && err == nil:
			s.cfg.Report.Emit(api.EventDisk, api.ReasonJobLost, d.VM, "job", d.Job, "bytes", v.Bytes(d))
		case err != nil && s.life.Err() == nil && !errors.Is(err, volume.ErrDraftLost):
			s.cfg.Report.LogChange("draft "+d.VM, fmt.Sprintf("VM %s: the space of an interrupted %s job can't be freed yet: %s", d.VM, d.Job, api.OneLine(err.Error())))
		}
	}()
}
