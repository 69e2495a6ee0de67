// Package jobs runs a host's long work on VMs' data, such as backups, and remembers how it ended.
//
// Nothing here outlives the host. So work has to leave nothing behind that a later run, on either
// host, can't clean up.
package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// maxRunning bounds the memory that jobs take together, and maxEnded the list.
	maxRunning = 8
	maxEnded   = 24
	// estimateAfter is how long a job has to make progress before its end is estimated.
	estimateAfter = 2 * time.Second
)

var (
	// ErrCancelled is the cause that ends a job's context when a user cancels it.
	ErrCancelled = errors.New("a user cancelled it")
	errClosed    = errors.New("the host restarts or shuts down")
)

// interruptedError is context.Canceled in words for the list of jobs and the events.
type interruptedError struct{}

func (interruptedError) Error() string { return "it was interrupted" }
func (interruptedError) Unwrap() error { return context.Canceled }

// Work does a job, and returns its outcome in one line. It has cleaned up when it returns.
type Work func(ctx context.Context, progress func(done, total int64)) (text string, err error)

type phaseKey struct{}

// InPhase names a phase of the job that ctx belongs to, if any, until end is called.
func InPhase(ctx context.Context, phase string) (end func()) {
	set, ok := ctx.Value(phaseKey{}).(func(string))
	if !ok {
		return func() {}
	}
	set(phase)
	return func() { set("") }
}

// Table is the jobs of one host. Its methods may be called concurrently.
type Table struct {
	host  string
	ended func(api.Job)

	mu     sync.Mutex
	list   []*job // oldest first
	closed bool
}

type job struct {
	api.Job
	cancel context.CancelCauseFunc
	done   chan struct{}
	err    error
	since  time.Time // of the present TotalBytes
}

// New returns an empty table. ended is told of each job's end.
func New(host string, ended func(api.Job)) *Table { return &Table{host: host, ended: ended} }

// Start starts a job that outlives its request. A VM has one job at a time on a host, and a growth.
func (t *Table) Start(kind, vm, target string, work Work) (api.Job, error) {
	j, err := t.start(kind, vm, target, work)
	if err != nil {
		return api.Job{}, err
	}
	return t.describe(j), nil
}

// Run is Start for a job that ends with ctx. It returns the job at its end, with its error.
func (t *Table) Run(ctx context.Context, kind, vm, target string, work Work) (api.Job, error) {
	j, err := t.start(kind, vm, target, work)
	if err != nil {
		return api.Job{}, err
	}
	defer context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if cause == context.Canceled { // no reason was given, as when a client hangs up
			cause = interruptedError{}
		}
		j.cancel(cause)
	})()
	<-j.done
	return t.describe(j), j.err
}

func (t *Table) start(kind, vm, target string, work Work) (*job, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.admit(kind, vm); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	j := &job{cancel: cancel, done: make(chan struct{}), Job: api.Job{
		ID: strings.ToLower(rand.Text()[:10]), Kind: kind, Host: t.host, VM: vm, Target: target,
		State: api.JobRunning, Started: time.Now().UTC(),
	}}
	t.list = append(t.list, j)
	ctx = context.WithValue(ctx, phaseKey{}, func(phase string) {
		t.mu.Lock()
		defer t.mu.Unlock()
		j.Phase = phase
	})
	go func() {
		text, err := work(ctx, func(done, total int64) { t.progress(j, done, total) })
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		cancel(nil)
		t.end(j, text, err)
		t.ended(t.describe(j))
		close(j.done)
	}()
	return j, nil
}

// admit fails if a VM can't have a job now. A growth, which a full disk may need at once, doesn't
// wait for other kinds. With the lock.
func (t *Table) admit(kind, vm string) error {
	if t.closed {
		return api.Errorf(http.StatusServiceUnavailable, "%v", errClosed)
	}
	running := 0
	for _, j := range t.list {
		if j.State != api.JobRunning || (j.Kind == api.JobGrow) != (kind == api.JobGrow) {
			continue
		}
		if running++; vm != "" && j.VM == vm {
			return api.Refusef(http.StatusConflict, api.ReasonDisksBusy,
				"VM %s has a %s job under way; wait for its end, or cancel it: duet job cancel %s", vm, j.Kind, j.ID)
		}
	}
	if running >= maxRunning {
		return api.Refusef(http.StatusConflict, api.ReasonDisksBusy,
			"host %s runs %d jobs, which is the limit; wait for the end of one", t.host, running)
	}
	return nil
}

func (t *Table) progress(j *job, done, total int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if total != j.TotalBytes || done < j.DoneBytes { // the work's next phase
		j.since = time.Now()
	}
	j.DoneBytes, j.TotalBytes = done, total
}

func (t *Table) end(j *job, text string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	j.State, j.Ended, j.err = api.JobDone, new(time.Now().UTC()), err
	if err != nil {
		j.State, text = api.JobFailed, err.Error()
		if refusal, ok := errors.AsType[*api.Error](err); ok {
			j.Reason = refusal.Reason
		}
	}
	j.Text = api.OneLine(text)
	ended := slices.DeleteFunc(slices.Clone(t.list), func(j *job) bool { return j.Ended == nil })
	if len(ended) > maxEnded {
		first := slices.MinFunc(ended, func(a, b *job) int { return a.Ended.Compare(*b.Ended) })
		t.list = slices.DeleteFunc(t.list, func(other *job) bool { return other == first && other != j })
	}
}

func (t *Table) describe(j *job) api.Job {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := j.Job
	if took := time.Since(j.since); d.State == api.JobRunning && d.DoneBytes > 0 && took >= estimateAfter {
		d.SecondsLeft = int(math.Ceil(took.Seconds() * float64(d.TotalBytes-d.DoneBytes) / float64(d.DoneBytes)))
	}
	return d
}

func (t *Table) all() []*job {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.list)
}

// List returns the running and the recent jobs, oldest first.
func (t *Table) List() []api.Job {
	list := []api.Job{}
	for _, j := range t.all() {
		list = append(list, t.describe(j))
	}
	return list
}

// Cancel ends a job, and waits for that until ctx ends. It reports whether there is such a job.
func (t *Table) Cancel(ctx context.Context, id string) (api.Job, bool) {
	for _, j := range t.all() {
		if j.ID != id {
			continue
		}
		j.cancel(ErrCancelled)
		select {
		case <-j.done:
		case <-ctx.Done():
		}
		return t.describe(j), true
	}
	return api.Job{}, false
}

// Close ends all jobs, waits for them, and starts no more.
func (t *Table) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	for _, j := range t.all() {
		j.cancel(errClosed)
	}
	for _, j := range t.all() {
		<-j.done
	}
}
