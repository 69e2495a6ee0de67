// Package jobs runs a host's long work on VMs' data, such as backups and imports, and remembers
// how it ended.
//
// The table is lost when the host restarts, so a job must leave behind only what a later run, on
// either host, can clean up.
package jobs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

const (
	// maxRunning bounds the load of jobs on the volume, and maxEnded the list.
	maxRunning = 8
	maxEnded   = 24
	// maxListBytes bounds the list as JSON, because a partner with release 0.2.0 accepts no more.
	maxListBytes = 30 << 10
	// unblockAfter is how long a cancelled job may wait for its client.
	unblockAfter = 2 * time.Second
	// hangUpWait is how long a new job waits for one whose client may have just hung up.
	hangUpWait = unblockAfter + time.Second
	// estimateAfter is how long a job has to make progress before its end is estimated.
	estimateAfter = 2 * time.Second
)

var (
	// ErrCancelled is the cause that ends a job's context when a user cancels it.
	ErrCancelled = errors.New("a user cancelled it")
	errClosed    = errors.New("the host restarts or shuts down")
)

// interruptedError is context.Canceled with a message for users.
type interruptedError struct{}

func (interruptedError) Error() string { return "it was interrupted" }
func (interruptedError) Unwrap() error { return context.Canceled }

// Work does a job, and returns its outcome in one line. It has cleaned up when it returns.
type Work func(ctx context.Context, progress func(done, total int64)) (text string, err error)

type (
	jobKey     struct{}
	unblockKey struct{}
)

// SetPhase names the phase of the job that ctx belongs to, if any.
func SetPhase(ctx context.Context, phase string) {
	j, _ := ctx.Value(jobKey{}).(*Job)
	j.update(func(j *Job) { j.state.Phase = phase })
}

// SetReport gives the job that ctx belongs to its report.
func SetReport(ctx context.Context, r api.JobReport) {
	j, _ := ctx.Value(jobKey{}).(*Job)
	j.update(func(j *Job) { j.state.Report = &r })
}

// WithUnblock returns the context for a request whose job reads from its client or writes to it.
// unblock must make such a read or write fail, since cancelling the context doesn't interrupt it.
func WithUnblock(ctx context.Context, unblock func()) context.Context {
	return context.WithValue(ctx, unblockKey{}, unblock)
}

// Table holds the jobs of one host. Its methods may be called concurrently.
type Table struct {
	// Gap is how long a job keeps its claim after it succeeds, if a stop is waiting. That bridges
	// the jobs of an import, which has one for each disk. It must be set before the first job.
	Gap time.Duration

	gate  *admit.Gate
	host  string
	ended func(api.Job)
	// copying counts the work that has been granted memory.
	copying atomic.Int32

	mu      sync.Mutex // taken before a Job's
	running []*Job
	recent  []*Job               // in the order of their ends
	ways    map[string]time.Time // until when each VM's disks aren't zeroed; see GiveWay
	closed  bool
}

// Spec describes a job. Short changes, and steps of another job, have no Kind and aren't listed.
type Spec struct {
	Kind, VM, Target string
	// Lock is set if the job keeps its VM stopped. Its values are those of api.DiskWork.Doing.
	Lock string
}

// competes reports whether one VM can't have both jobs. Growing a disk doesn't wait for other kinds
// of job, because a guest with a full disk may need the space at once.
func (s Spec) competes(other Spec) bool {
	if s.Lock != "" || other.Lock != "" {
		return s.Lock != "" && other.Lock != ""
	}
	return (s.Kind == api.JobGrow) == (other.Kind == api.JobGrow)
}

// request returns the job's request to the admission policy. A move has been admitted already, and
// its own claim keeps all other jobs out.
func (s Spec) request() admit.Request {
	if s.Kind == api.JobMove {
		return admit.Request{Action: admit.Always}
	}
	return admit.Request{Action: admit.StartJob}
}

// claim returns the claim that the job holds. A stop waits for it, unless the job only reads a VM
// or a backup, and so can be repeated.
func (s Spec) claim(host string) admit.Claim {
	switch {
	case s.Kind == api.JobBackup || s.Kind == api.JobVerify || s.Lock == status.Reading:
		return admit.Claim{Condition: admit.Backup} // A snapshot that reads has its own claim, too.
	case s.Lock != "":
		return admit.Claim{Condition: admit.Job, Detail: admit.DiskChange(s.VM, s.Lock)}
	case s.VM == "":
		return admit.Claim{Condition: admit.Job, Detail: "host " + host + " has a " + s.Kind + " job under way"}
	}
	return admit.Claim{Condition: admit.Job, Detail: "VM " + s.VM + " has a " + s.Kind + " job under way"}
}

type Job struct {
	Spec
	table   *Table
	parent  *Job // the job of which this one is a step
	ctx     context.Context
	cancel  context.CancelCauseFunc
	done    chan struct{}
	release func()       // releases its claim
	free    func()       // releases its memory
	awaited *atomic.Bool // a stop has waited while it ran
	err     error        // once done
	listed  atomic.Bool
	client  atomic.Bool // it ends when its client hangs up

	mu    sync.Mutex
	state api.Job
	since time.Time // when the present phase began
	base  int64     // DoneBytes at that time: a resumed import doesn't start at 0
}

// New returns an empty table, whose jobs hold claims at the gate. ended is called at the end of
// each job that has no Spec.Lock. Jobs with a lock report their own events.
func New(host string, gate *admit.Gate, ended func(api.Job)) *Table {
	return &Table{host: host, gate: gate, ended: ended, ways: map[string]time.Time{}}
}

// Start starts a job that outlives its request.
func (t *Table) Start(kind, vm, target string, work Work) (api.Job, error) {
	j, err := t.Go(kind, vm, target, work)
	if err != nil {
		return api.Job{}, err
	}
	return j.Describe(), nil
}

// Run is like Start, but waits for the job, and cancels it when ctx ends.
func (t *Table) Run(ctx context.Context, kind, vm, target string, work Work) (api.Job, error) {
	j, err := t.addListed(Spec{Kind: kind, VM: vm, Target: target})
	if err != nil {
		return api.Job{}, err
	}
	j.client.Store(true)
	go j.Do(work)
	err = j.Wait(ctx)
	return j.Describe(), err
}

// Go is like Start, but returns the Job itself.
func (t *Table) Go(kind, vm, target string, work Work) (*Job, error) {
	j, err := t.addListed(Spec{Kind: kind, VM: vm, Target: target})
	if err == nil {
		go j.Do(work)
	}
	return j, err
}

// addListed adds a listed job. A client that closes one stream and opens the next can be here
// before its first job has ended, so such a job gets a moment to end.
func (t *Table) addListed(s Spec) (*Job, error) {
	j, rival, err := t.add(context.Background(), s)
	if rival != nil && rival.client.Load() {
		select {
		case <-rival.done:
			j, _, err = t.add(context.Background(), s)
		case <-time.After(hangUpWait):
		}
	}
	if err == nil {
		j.listed.Store(true)
	}
	return j, err
}

// add admits a job and enters it in the table. If another job is in the way, that is rival.
func (t *Table) add(ctx context.Context, s Spec) (j, rival *Job, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	claim, awaited := s.claim(t.host), new(atomic.Bool)
	claim.Awaited = func() { awaited.Store(true) }
	answer, release := t.gate.Claim(ctx, s.request(), claim)
	if err := answer.Err(); err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			release()
		}
	}()
	others := slices.DeleteFunc(slices.Clone(t.running), func(j *Job) bool { return !s.competes(j.Spec) })
	switch i := slices.IndexFunc(others, func(j *Job) bool { return s.VM != "" && j.VM == s.VM }); {
	case t.closed:
		return nil, nil, api.Errorf(http.StatusServiceUnavailable, "%v", errClosed)
	case s.Kind == api.JobZero && time.Now().Before(t.ways[s.VM]):
		return nil, nil, ErrGaveWay
	case i >= 0:
		return nil, others[i], others[i].busy()
	case s.Lock == "" && len(others) >= maxRunning:
		return nil, nil, api.Refusef(http.StatusConflict, api.ReasonDisksBusy,
			"host %s runs %d jobs, which is the limit; wait for the end of one", t.host, len(others))
	}
	free, err := t.memoryFor(ctx, s)
	if err != nil {
		return nil, nil, err
	}
	j = &Job{Spec: s, table: t, release: release, free: free, awaited: awaited, done: make(chan struct{}), state: api.Job{
		ID: strings.ToLower(rand.Text()[:10]), Kind: s.Kind, Host: t.host, VM: s.VM, Target: s.Target,
		State: api.JobRunning, Started: time.Now().UTC(),
	}}
	if s.Kind == "" {
		j.parent, _ = ctx.Value(jobKey{}).(*Job)
	}
	j.ctx, j.cancel = context.WithCancelCause(context.WithValue(ctx, jobKey{}, j))
	t.running = append(t.running, j)
	return j, nil, nil
}

// Do lists the job, does its work, and ends it.
func (j *Job) Do(work Work) {
	j.listed.Store(j.Kind != "")
	text, err := work(j.ctx, j.Progress)
	if err != nil && j.ctx.Err() != nil {
		if err = context.Cause(j.ctx); err == context.Canceled { // as when a client hangs up
			err = interruptedError{}
		}
	}
	j.End(text, err)
}

// End records the job's outcome, and frees its lock.
func (j *Job) End(text string, err error) {
	j.cancel(nil)
	t := j.table
	t.mu.Lock()
	j.mu.Lock()
	j.state.State, j.state.Ended, j.err = api.JobDone, new(time.Now().UTC()), err
	if err != nil {
		j.state.State, text = api.JobFailed, err.Error()
		if refusal, ok := errors.AsType[*api.Error](err); ok {
			j.state.Reason = refusal.Reason
		}
	}
	j.state.Text = api.OneLine(text)
	j.mu.Unlock()
	t.running = slices.DeleteFunc(t.running, func(other *Job) bool { return other == j })
	j.free()
	if err == nil && j.awaited.Load() {
		time.AfterFunc(t.Gap, j.release)
	} else {
		j.release()
	}
	if j.listed.Load() && !errors.Is(err, ErrGaveWay) { // A job that gave way starts again.
		if len(t.recent) == maxEnded { // Endless retries of zeroing must not displace other jobs.
			i := max(0, slices.IndexFunc(t.recent, func(old *Job) bool { return old.Kind == api.JobZero }))
			t.recent = slices.Delete(t.recent, i, i+1)
		}
		t.recent = append(t.recent, j)
	}
	t.mu.Unlock()
	if j.Lock == "" {
		t.ended(j.Describe())
	}
	close(j.done)
}

// update applies a change to a job and its parents.
func (j *Job) update(change func(*Job)) {
	for ; j != nil; j = j.parent {
		j.mu.Lock()
		change(j)
		j.mu.Unlock()
	}
}

func (j *Job) Progress(done, total int64) {
	j.update(func(j *Job) {
		if total != j.state.TotalBytes || done < j.state.DoneBytes { // the work's next phase
			j.since, j.base = time.Now(), done
		}
		j.state.DoneBytes, j.state.TotalBytes = done, total
	})
}

func (j *Job) Describe() api.Job {
	j.mu.Lock()
	defer j.mu.Unlock()
	d := j.state
	if took := time.Since(j.since); d.State == api.JobRunning && d.DoneBytes > j.base && took >= estimateAfter {
		d.SecondsLeft = int(math.Ceil(took.Seconds() * float64(d.TotalBytes-d.DoneBytes) / float64(d.DoneBytes-j.base)))
	}
	return d
}

// Done is closed when the job has ended.
func (j *Job) Done() <-chan struct{} { return j.done }

// Wait returns the job's error at its end. It cancels the job when ctx ends.
func (j *Job) Wait(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { j.cancel(context.Cause(ctx)) })()
	<-j.ctx.Done()
	for {
		select {
		case <-j.done:
			return j.err
		case <-time.After(unblockAfter):
			if unblock, ok := ctx.Value(unblockKey{}).(func()); ok {
				unblock()
			}
		}
	}
}

func Stop(cause error, list ...*Job) {
	for _, j := range list {
		j.cancel(cause)
	}
	for _, j := range list {
		<-j.done
	}
}

// Running returns the running jobs that match, listed or not.
func (t *Table) Running(match func(Spec) bool) []*Job {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(t.running), func(j *Job) bool { return !match(j.Spec) })
}

func (t *Table) listed() []*Job {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Concat(t.recent, t.running), func(j *Job) bool { return !j.listed.Load() })
}

// List returns the recent jobs and then the running ones. To fit maxListBytes it drops the oldest
// reports, and then the oldest jobs.
func (t *Table) List() []api.Job {
	list := []api.Job{}
	for _, j := range t.listed() {
		list = append(list, j.Describe())
	}
	for {
		if b, _ := json.Marshal(list); len(b) <= maxListBytes {
			return list
		}
		if i := slices.IndexFunc(list, func(j api.Job) bool { return j.Report != nil }); i >= 0 {
			list[i].Report = nil
		} else {
			list = list[1:]
		}
	}
}

// Cancel ends a job, and waits for that until ctx ends. It reports whether there is such a job.
func (t *Table) Cancel(ctx context.Context, id string) (api.Job, bool) {
	for _, j := range t.listed() {
		if j.Describe().ID == id {
			j.cancel(ErrCancelled)
			select {
			case <-j.done:
			case <-ctx.Done():
			}
			return j.Describe(), true
		}
	}
	return api.Job{}, false
}

// Close ends all jobs, waits for them, and starts no more.
func (t *Table) Close() {
	t.mu.Lock()
	t.closed = true
	all := slices.Clone(t.running)
	t.mu.Unlock()
	Stop(errClosed, all...)
}
