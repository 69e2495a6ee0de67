package daemon

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/server"
)

// The calls between the hosts about jobs.
const (
	callJobs      = "jobs"
	callCancelJob = "cancel job"
)

// jobsCallLimit bounds the question for the partner's jobs, which it answers from memory.
const jobsCallLimit = 2 * time.Second

// pairJobs joins this host's jobs to the partner's.
type pairJobs struct {
	*jobs.Table
	d *core
}

func newPairJobs(d *core) *pairJobs {
	t := jobs.New(d.name, func(j api.Job) {
		reason := api.ReasonJobDone
		if j.State == api.JobFailed {
			reason = api.ReasonJobFailed
		}
		d.report.Emit(api.EventDisk, reason, j.VM, "job", j.Kind, "outcome", j.Text)
	})
	link.Serve(d.link, callJobs, func(context.Context, struct{}) ([]api.Job, error) { return t.List(), nil })
	link.Serve(d.link, callCancelJob, func(ctx context.Context, id string) (*api.Job, error) {
		if j, ok := t.Cancel(ctx, id); ok {
			return &j, nil
		}
		return nil, nil
	})
	p := &pairJobs{t, d}
	ops.ListJobs.Register(d.ops, p.Jobs)
	ops.CancelJob.Register(d.ops, p.CancelJob)
	ops.ReadVM.Register(d.ops, p.SendVM)
	server.RegisterESXi(d.ops, t)
	return p
}

// Jobs implements ops.ListJobs. A partner that is down, or has an older release, has none.
func (p *pairJobs) Jobs(ctx context.Context) []api.Job {
	ctx, cancel := context.WithTimeout(ctx, jobsCallLimit)
	defer cancel()
	theirs, _ := link.Call[[]api.Job](ctx, p.d.link, callJobs, struct{}{})
	list := append(p.List(), theirs...)
	slices.SortStableFunc(list, func(a, b api.Job) int { return a.Started.Compare(b.Started) })
	return list
}

// CancelJob implements ops.CancelJob.
func (p *pairJobs) CancelJob(ctx context.Context, id string) (api.Job, error) {
	if j, ok := p.Cancel(ctx, id); ok {
		return j, nil
	}
	if j, _ := link.Call[*api.Job](ctx, p.d.link, callCancelJob, id); j != nil {
		return *j, nil
	}
	return api.Job{}, api.Errorf(http.StatusNotFound, "there is no job %.40q; duet job list shows them", id)
}

// SendVM implements ops.ReadVM. What the partner reads is a part of a job of its own.
func (p *pairJobs) SendVM(ctx context.Context, vm, mark string, rate int, send func(context.Context, stream.Source) error) error {
	work := func(ctx context.Context, progress func(done, total int64)) (string, error) {
		from, err := p.d.ReadVM(ctx, vm, mark, rate)
		if err != nil {
			return "", err
		}
		defer from.Close()
		return "it was sent to a client", send(ctx, stream.Counted(from, progress))
	}
	if server.ByPartner(ctx) {
		_, err := work(ctx, func(_, _ int64) {})
		return err
	}
	if _, err := p.d.VM(ctx, vm); err != nil {
		return err
	}
	_, err := p.Run(ctx, api.JobBackup, vm, "", work)
	return err
}
