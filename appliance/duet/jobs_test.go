package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup/stream"
)

var someTime = time.Date(2026, 1, 2, 2, 0, 0, 0, time.UTC)

// work is a fake host's jobs. Unless they are slow, they have ended when they start. Those of VM
// solo fail.
type work struct {
	slow  bool
	jobs  []api.Job
	looks int
	look  func(*work) // is called at each request for the list, with the host's lock
}

func (h *host) start(kind, vm string, request any) (api.Job, error) {
	if err := missing(vm); err != nil && kind != api.JobVerify && kind != api.JobRestore {
		return api.Job{}, err
	}
	h.note(fmt.Sprintf("%s %s %+v", kind, vm, request))
	j := api.Job{ID: "j1", Kind: kind, Host: "a", VM: vm, State: api.JobDone, Started: someTime, Text: "its outcome"}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.work.slow:
		j.State, j.Text = api.JobRunning, ""
	case vm == "solo":
		j.State, j.Text = api.JobFailed, "its\x1b[2J cause"
	}
	h.work.jobs = append(h.work.jobs, j)
	return j, nil
}

func (h *host) Jobs(context.Context) []api.Job {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.work.looks++; h.work.look != nil {
		h.work.look(&h.work)
	}
	return append([]api.Job{
		{ID: "old", Kind: api.JobVerify, Host: "b", State: api.JobDone, Started: someTime, Text: "no damage"},
		{ID: "long", Kind: api.JobClone, Host: "b", VM: "web", State: api.JobRunning, Started: someTime, DoneBytes: 1 << 40, TotalBytes: 4 << 40, SecondsLeft: 1800},
	}, h.work.jobs...)
}

func (h *host) CancelJob(ctx context.Context, id string) (api.Job, error) {
	for _, j := range h.Jobs(ctx) {
		if j.ID != id {
			continue
		}
		if h.note("cancel " + id); j.State == api.JobRunning {
			j.State, j.Text = api.JobFailed, "a user cancelled it"
		}
		return j, nil
	}
	return api.Job{}, api.Errorf(http.StatusNotFound, "there is no job %q", id)
}

// destination is a fake host's server.Backups.
type destination struct{ *host }

func (destination) List(_ context.Context, vm string) (api.VMBackups, error) {
	list := []api.VMBackup{
		{ID: "1", VM: "db", Time: someTime, Consistency: stream.Frozen, StoredBytes: 3 << 30, Encrypted: true, Foreign: true},
		{ID: "2", VM: "db", Time: someTime, Consistency: stream.Crash, Note: "no agent\tanswers", Parent: "1", StoredBytes: 5 << 20, Damaged: true},
		{ID: "3", VM: "web", Time: someTime, Consistency: stream.Stopped, StoredBytes: 1 << 30},
	}
	list = slices.DeleteFunc(list, func(b api.VMBackup) bool { return vm != "" && b.VM != vm })
	return api.VMBackups{Destination: "sftp://duet@nas/backups", Next: &someTime, Backups: list}, nil
}

func (d destination) BackUp(_ context.Context, vm string, r api.BackupRequest) (api.Job, error) {
	return d.start(api.JobBackup, vm, r)
}

func (d destination) Delete(_ context.Context, r api.DeleteBackupsRequest) (api.Job, error) {
	return d.start(api.JobDeleteBackups, r.VM, r)
}

func (d destination) Verify(_ context.Context, r api.VerifyRequest) (api.Job, error) {
	return d.start(api.JobVerify, r.VM, r)
}

func (d destination) Restore(_ context.Context, r api.RestoreRequest) (api.Job, error) {
	if r.VM == "lost" {
		return api.Job{}, api.Errorf(http.StatusNotFound, "there is no backup of lost")
	}
	return d.start(api.JobRestore, r.Name, r)
}

// snapshots is a fake host's server.Snapshots.
type snapshots struct{ *host }

func (snapshots) List(_ context.Context, vm string) ([]api.Snapshot, error) {
	if vm != "db" {
		return nil, missing(vm)
	}
	return []api.Snapshot{{VM: vm, Name: "monday", Time: someTime, Consistency: stream.Crash, Note: "no agent answers", DiskBytes: 20 << 30}}, nil
}

func (s snapshots) Take(_ context.Context, vm string, r api.SnapshotRequest) (api.Job, error) {
	return s.start(api.JobSnapshot, vm, r)
}

func (s snapshots) Delete(_ context.Context, vm, snapshot string) error {
	s.note("delete snapshot " + snapshot + " of " + vm)
	return nil
}

func (s snapshots) RollBack(_ context.Context, vm, snapshot string) (api.Job, error) {
	return s.start(api.JobRollback, vm, snapshot)
}

func (s snapshots) Clone(_ context.Context, vm string, r api.CloneRequest) (api.Job, error) {
	return s.start(api.JobClone, vm, r)
}

// TestAwaitJob has a letter for each answer: r running, d done, f failed, - without the job, and
// ! an error.
func TestAwaitJob(t *testing.T) {
	gap := strings.Repeat("-", jobMisses-1)
	for answers, want := range map[string]error{
		"rrd": nil, "rf": nil, gap + "r" + gap + "d": nil, "r-" + gap: errJobGone, "r!": io.ErrUnexpectedEOF,
	} {
		synctest.Test(t, func(t *testing.T) {
			states := map[byte]string{'r': api.JobRunning, 'd': api.JobDone, 'f': api.JobFailed}
			n, shown := 0, int64(0)
			j, err := awaitJob(t.Context(), api.Job{ID: "j", State: api.JobRunning}, func(context.Context) ([]api.Job, error) {
				list, letter := []api.Job{{ID: "other", State: api.JobDone}}, answers[n]
				if n++; letter == '!' {
					return nil, io.ErrUnexpectedEOF
				} else if letter != '-' {
					list = append(list, api.Job{ID: "j", State: states[letter], DoneBytes: int64(n)})
				}
				return list, nil
			}, func(done, _ int64) { shown = done })
			if !errors.Is(err, want) || n != len(answers) || err == nil && j.State != states[answers[n-1]] || err != nil && j.State != api.JobRunning {
				t.Errorf("%s: %+v, %v after %d answers", answers, j, err, n)
			}
			if want := int64(strings.LastIndexByte(answers, 'r') + 1); shown != want {
				t.Errorf("%s: the progress is that of answer %d, want %d", answers, shown, want)
			}
		})
	}
}

// TestJobProgress follows a job at a terminal until that shows the time left.
func TestJobProgress(t *testing.T) {
	t.Parallel()
	screen, terminal := openTerminal(t)
	shown := &text{}
	go io.Copy(shown, screen)
	h := &host{work: work{slow: true, look: func(w *work) {
		j := &w.jobs[0]
		if j.DoneBytes, j.TotalBytes = int64(w.looks)<<20, 1<<30; strings.Contains(shown.String(), " left") {
			j.State, j.Text = api.JobDone, "it is called monday"
		}
	}}}
	var out strings.Builder
	err := run(t.Context(), append(serve(t, h).flags(), "vm", "snapshot", "db"), nil, &out, terminal)
	if err != nil || out.String() != "VM db: snapshot done: it is called monday\n" || !strings.Contains(shown.String(), "VM db: snapshot: 0 %, ") {
		t.Errorf("%v, %q, and the terminal has %q", err, &out, shown)
	}
}

func TestInterruptCancelsJob(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	h := &host{work: work{slow: true, look: func(*work) { interrupt() }}}
	err := run(ctx, append(serve(t, h).flags(), "vm", "backup", "db"), nil, io.Discard, io.Discard)
	if err == nil || err.Error() != "VM db: backup failed: a user cancelled it" || !slices.Contains(h.asked, "cancel j1") {
		t.Errorf("%v, and the host was asked for %q", err, h.asked)
	}
}

// TestHostOfJobDies has the host that was asked die. The job was its own, or is its partner's.
func TestHostOfJobDies(t *testing.T) {
	for name, c := range map[string]struct {
		atB  []api.Job
		want string
	}{
		"own":       {nil, "VM db: clone wasn't seen to finish: its job is gone, as host a has restarted or failed"},
		"partner's": {[]api.Job{{ID: "j1", Kind: api.JobClone, VM: "db", State: api.JobDone}}, "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := anotherPair(t)
			p.a.mu.Lock()
			p.a.work = work{slow: true, look: func(*work) { p.a.front.set(frozen) }}
			p.a.mu.Unlock()
			p.b.mu.Lock()
			p.b.work.jobs = c.atB
			p.b.mu.Unlock()
			_, err := duet(t, "", "vm", "clone", "db", "db2", "--timeout", "1h", "--host", p.a.front.address, "--token", p.a.token,
				"--peer", p.b.front.address, "--peer-token", p.b.token)
			if fmt.Sprint(err) != c.want {
				t.Errorf("%v, want %s", err, c.want)
			}
		})
	}
}

// TestWhileAnswering has the only host fall silent during a transfer.
func TestWhileAnswering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := time.Now().Add(time.Hour)
		e := env{timeout: time.Minute, client: api.Dial(api.Config{Address: "a"}).Through(transport(func(r *http.Request) (*http.Response, error) {
			if time.Now().After(silent) {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
		}))}
		ctx, stop := e.whileAnswering(t.Context())
		defer stop()
		<-ctx.Done()
		if late := time.Since(silent); late < e.timeout || late > 2*e.timeout || !strings.Contains(context.Cause(ctx).Error(), "hasn't answered") {
			t.Errorf("%v, %v after the last answer", context.Cause(ctx), late)
		}
	})
}

type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
