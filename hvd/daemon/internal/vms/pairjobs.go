package vms

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/internal/spool"
)

// These are the calls between the hosts about jobs.
const (
	callJobs      = "jobs"
	callCancelJob = "cancel job"
)

// jobsCallLimit bounds a call that the partner answers from memory.
const jobsCallLimit = 2 * time.Second

// PairJobs lists and cancels the jobs of both hosts.
type PairJobs struct {
	*jobs.Table
	vms  *Actions
	link *link.Link
}

// NewJobs returns a host's table of jobs, which emits an event at the end of each.
func NewJobs(host string, gate *admit.Gate, report *journal.Reporter) *jobs.Table {
	return jobs.New(host, gate, func(j api.Job) {
		reason := api.ReasonJobDone
		if j.State == api.JobFailed {
			reason = api.ReasonJobFailed
		}
		report.Emit(api.EventDisk, reason, j.VM, "job", j.Kind, "outcome", j.Text)
	})
}

// RegisterJobs adds the operations on the jobs in t, and those that only start one.
func (s *Actions) RegisterJobs(table ops.Table, t *jobs.Table) *PairJobs {
	link.Serve(s.cfg.Link, callJobs, func(context.Context, struct{}) ([]api.Job, error) { return t.List(), nil })
	link.Serve(s.cfg.Link, callCancelJob, func(ctx context.Context, id string) (*api.Job, error) {
		if j, ok := t.Cancel(ctx, id); ok {
			return &j, nil
		}
		return nil, nil
	})
	p := &PairJobs{t, s, s.cfg.Link}
	p.registerReboot(table)
	s.serveScratch()
	ops.ListJobs.Register(table, p.Jobs)
	ops.CancelJob.Register(table, p.CancelJob)
	ops.ReadVM.Register(table, p.SendVM)
	server.RegisterESXi(table, t)
	return p
}

// Jobs implements ops.ListJobs. A partner that is down, or has an older release, has none.
func (p *PairJobs) Jobs(ctx context.Context) []api.Job {
	ctx, cancel := context.WithTimeout(ctx, jobsCallLimit)
	defer cancel()
	theirs, _ := link.Call[[]api.Job](ctx, p.link, callJobs, struct{}{})
	list := append(p.List(), theirs...)
	slices.SortStableFunc(list, func(a, b api.Job) int { return a.Started.Compare(b.Started) })
	return list
}

// CancelJob implements ops.CancelJob.
func (p *PairJobs) CancelJob(ctx context.Context, id string) (api.Job, error) {
	if j, ok := p.Cancel(ctx, id); ok {
		return j, nil
	}
	if j, _ := link.Call[*api.Job](ctx, p.link, callCancelJob, id); j != nil {
		return *j, nil
	}
	return api.Job{}, api.Errorf(http.StatusNotFound, "there is no job %.40q; duet job list shows them", id)
}

// SendVM implements ops.ReadVM. A read for the partner is part of a job there, and isn't one here.
func (p *PairJobs) SendVM(ctx context.Context, vm, mark string, rate int, skipUnreadable, allDisks bool, send func(context.Context, stream.Source) error) error {
	work := func(ctx context.Context, progress func(done, total int64)) (string, error) {
		from, err := p.vms.ReadVM(ctx, vm, api.StreamRequest{Mark: mark, Rate: rate, SkipUnreadable: skipUnreadable, AllDisks: allDisks})
		if err != nil {
			return "", err
		}
		defer from.Close()
		return "it was sent to a client", send(ctx, stream.Counted(from, progress))
	}
	if server.ByPartner(ctx) {
		release, err := p.TakeMemory(ctx) // The stream's spool is on this host.
		if err != nil {
			return err
		}
		defer release()
		if p.copies(ctx, vm) {
			// A stop of this host has to wait, because a switchover would end the stream.
			_, release := p.vms.cfg.Gate.Claim(ctx, admit.Request{Action: admit.Always}, admit.Claim{Condition: admit.PartnerJob, Detail: vm})
			defer release()
			ctx = spool.ToVolume(ctx)
		}
		_, err = work(ctx, func(_, _ int64) {})
		return err
	}
	if _, err := p.vms.VM(ctx, vm); err != nil {
		return err
	}
	_, err := p.Run(ctx, api.JobBackup, vm, "", work)
	return err
}

// copies reports whether a snapshot or a clone of a VM is under way.
func (p *PairJobs) copies(ctx context.Context, vm string) bool {
	return slices.ContainsFunc(p.Jobs(ctx), func(j api.Job) bool {
		return (j.Kind == api.JobSnapshot || j.Kind == api.JobClone) && j.VM == vm && j.State == api.JobRunning
	})
}
