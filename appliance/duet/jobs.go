package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/duet-ft/duet/hvd/api"
)

// jobMisses is how many answers in a row may lack a job. A host lists its partner's jobs only if
// that one answers in time.
const jobMisses = 8

var errJobGone = errors.New("its job is gone")

func jobCommands() []command {
	return []command{
		{
			name: "job list", short: "List both hosts' running and recent jobs",
			example: "duet job list", json: true, jobs: true, run: listJobs,
		},
		{
			name: "job cancel", args: "JOB", short: "Cancel a job",
			long:    "An import, a disk copy or zeroing leaves its disk incomplete. What other jobs have written so far is removed.",
			example: "duet job cancel k3vq7m2xab", json: true, jobs: true, run: cancelJob,
		},
	}
}

// noWaitFlag is for the commands that use env.runJob.
func noWaitFlag(f *pflag.FlagSet) {
	f.Bool("no-wait", false, "only start the job; otherwise Ctrl-C cancels it")
}

// lacksJobs reports whether the host has a release from before jobs, VM backups and snapshots.
func (e env) lacksJobs(ctx context.Context) bool {
	_, err := bounded(ctx, hostLimit, e.client.Jobs)
	return refusedWith(err, http.StatusNotFound)
}

func listJobs(ctx context.Context, e env) error {
	list, err := e.client.Jobs(ctx)
	switch {
	case err != nil:
		return err
	case e.json:
		return e.print(list)
	case len(list) == 0:
		return e.say("no jobs")
	}
	return table(e.out, func(w io.Writer) {
		fmt.Fprintln(w, "JOB\tKIND\tVM\tHOST\tSTARTED\tSTATE\tDETAILS")
		for _, j := range list {
			cells(w, j.ID, j.Kind, cmp.Or(j.VM, "-"), j.Host, moment(&j.Started, ""), j.State, jobDetails(j))
		}
	})
}

// jobDetails is a job's outcome, or its progress.
func jobDetails(j api.Job) string {
	if j.State != api.JobRunning || j.TotalBytes <= 0 {
		return j.Text
	}
	text := fmt.Sprintf("%d %% of %s", 100*j.DoneBytes/j.TotalBytes, bytesText(j.TotalBytes))
	if j.Phase != "" {
		text = j.Phase + ": " + text
	}
	if j.SecondsLeft > 0 {
		text += ", " + spanText(time.Duration(j.SecondsLeft)*time.Second) + " left"
	}
	return text
}

// jobName is what lines about a job begin with: "VM db: backup".
func jobName(j api.Job) string {
	if j.VM == "" {
		return j.Kind
	}
	return "VM " + j.VM + ": " + j.Kind
}

func cancelJob(ctx context.Context, e env) error {
	j, err := e.client.CancelJob(ctx, e.args[0])
	switch {
	case err != nil:
		return err
	case j.State == api.JobDone:
		return fmt.Errorf("%s was done already: %s", jobName(j), j.Text)
	case e.json:
		return e.print(j)
	case j.State == api.JobRunning:
		return e.say("%s is being cancelled; duet job list shows when it has ended", jobName(j))
	}
	return e.say("%s has ended: %s", jobName(j), j.Text)
}

// runJob starts a job and follows it to its end. An interrupt cancels it.
func (e env) runJob(ctx context.Context, start func(context.Context) (api.Job, error)) error {
	// An interrupt must not lose the answer: without its ID the job can't be cancelled.
	j, err := bounded(context.WithoutCancel(ctx), e.timeout, start)
	if err != nil {
		return err
	}
	if e.on("no-wait") {
		return e.tellJob(j)
	}
	if j, err = e.followJob(ctx, j); err != nil && ctx.Err() != nil {
		j, err = e.interruptJob(context.WithoutCancel(ctx), j)
	}
	if err != nil {
		return err
	}
	return e.tellJob(j)
}

func (e env) interruptJob(ctx context.Context, j api.Job) (api.Job, error) {
	ctx, cancel := context.WithTimeout(ctx, min(e.timeout, followLimit))
	defer cancel()
	now, err := e.client.CancelJob(ctx, j.ID)
	if err != nil || now.State == api.JobRunning {
		return j, fmt.Errorf("%s was interrupted, and hasn't ended yet: see job %s in duet job list", jobName(j), j.ID)
	}
	return now, nil
}

// followJob shows a job's progress, and returns it when it has ended.
func (e env) followJob(ctx context.Context, j api.Job) (api.Job, error) {
	p := e.watch(jobName(j))
	defer p.end()
	list := func(ctx context.Context) ([]api.Job, error) { return bounded(ctx, e.timeout, e.client.Jobs) }
	j, err := awaitJob(ctx, j, list, p.count)
	switch {
	case errors.Is(err, errJobGone):
		return j, fmt.Errorf("%s wasn't seen to finish: %w, as host %s has restarted or failed", jobName(j), err, j.Host)
	case err != nil:
		return j, fmt.Errorf("%s wasn't seen to finish, and may still run as job %s: %w", jobName(j), j.ID, err)
	}
	return j, nil
}

// awaitJob polls until a job has ended. With an error it returns the job as it was last seen.
func awaitJob(ctx context.Context, j api.Job, list func(context.Context) ([]api.Job, error), progress func(done, total int64)) (api.Job, error) {
	for misses := 0; j.State == api.JobRunning; {
		progress(j.DoneBytes, j.TotalBytes)
		select {
		case <-ctx.Done():
			return j, ctx.Err()
		case <-time.After(lookEvery):
		}
		all, err := list(ctx)
		if err != nil {
			return j, err
		}
		if i := slices.IndexFunc(all, func(other api.Job) bool { return other.ID == j.ID }); i >= 0 {
			j, misses = all[i], 0
		} else if misses++; misses == jobMisses {
			return j, errJobGone
		}
	}
	return j, nil
}

// tellJob prints how a job has started or ended. It fails if the job has.
func (e env) tellJob(j api.Job) (err error) {
	e.tellJobReport(j)
	switch {
	case e.json:
		err = e.print(j)
	case j.State == api.JobRunning:
		err = e.say("%s runs as job %s; duet job list shows its progress", jobName(j), j.ID)
	case j.State == api.JobDone:
		err = e.say("%s done: %s", jobName(j), j.Text)
	}
	if j.State != api.JobRunning && j.State != api.JobDone {
		return fmt.Errorf("%s failed: %s", jobName(j), j.Text)
	}
	return err
}
