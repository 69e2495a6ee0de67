package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	vmstream "github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/settings"
)

// Jobs are the pair's long work on VMs' data.
type Jobs interface {
	Jobs(ctx context.Context) []api.Job
	CancelJob(ctx context.Context, id string) (api.Job, error)
	// SendVM calls send with a VM's stream; see api.Client.ReadVM.
	SendVM(ctx context.Context, vm, mark string, rate int, send func(context.Context, vmstream.Source) error) error
}

// Backups are those at the pair's destination.
type Backups interface {
	List(ctx context.Context, vm string) (api.VMBackups, error)
	BackUp(ctx context.Context, vm string, r api.BackupRequest) (api.Job, error)
	Verify(ctx context.Context, r api.VerifyRequest) (api.Job, error)
	Restore(ctx context.Context, r api.RestoreRequest) (api.Job, error)
}

// Snapshots copies whole VMs onto the volume.
type Snapshots interface {
	List(ctx context.Context, vm string) ([]api.Snapshot, error)
	Take(ctx context.Context, vm string, r api.SnapshotRequest) (api.Job, error)
	Delete(ctx context.Context, vm, snapshot string) error
	RollBack(ctx context.Context, vm, snapshot string) (api.Job, error)
	Clone(ctx context.Context, vm string, r api.CloneRequest) (api.Job, error)
	// Receive restores a VM from a whole stream, as a job that ends with ctx.
	Receive(ctx context.Context, name string, replace bool, from vmstream.Source) (api.Job, error)
}

const (
	// streamWrite is how long a stream's receiver may take nothing: longer than it waits for its
	// destination.
	streamWrite = 2 * time.Hour
	maxRate     = 1 << 20 // MiB/s
)

// jobRoute decodes a request's JSON, which may be missing, and starts a job by it.
func jobRoute[T any](start func(ctx context.Context, vm string, request T) (api.Job, error)) http.HandlerFunc {
	return within(changeLimit, func(ctx context.Context, r *http.Request) (api.Job, error) {
		var request T
		body, err := io.ReadAll(r.Body)
		if err == nil && len(body) > 0 {
			err = settings.Decode(body, &request)
		}
		if err != nil {
			return api.Job{}, api.Errorf(http.StatusBadRequest, "request: %v", err)
		}
		return start(ctx, r.PathValue("name"), request)
	})
}

func serveJobs(mux *http.ServeMux, jobs Jobs) {
	if jobs == nil {
		return
	}
	mux.HandleFunc("GET /v1/jobs", within(readLimit, func(ctx context.Context, _ *http.Request) ([]api.Job, error) {
		return jobs.Jobs(ctx), nil
	}))
	mux.HandleFunc("DELETE /v1/jobs/{id}", within(changeLimit, func(ctx context.Context, r *http.Request) (api.Job, error) {
		return jobs.CancelJob(ctx, r.PathValue("id"))
	}))
	mux.HandleFunc("HEAD /v1/vms/{name}/stream", onlyGet)
	mux.HandleFunc("GET /v1/vms/{name}/stream", func(w http.ResponseWriter, r *http.Request) { sendVM(w, r, jobs) })
}

func serveBackups(mux *http.ServeMux, b Backups) {
	if b == nil {
		return
	}
	mux.HandleFunc("GET /v1/backups", within(changeLimit, func(ctx context.Context, r *http.Request) (api.VMBackups, error) {
		return b.List(ctx, r.URL.Query().Get("vm"))
	}))
	mux.HandleFunc("POST /v1/vms/{name}/backups", jobRoute(b.BackUp))
	mux.HandleFunc("POST /v1/backups/verify", jobRoute(func(ctx context.Context, _ string, r api.VerifyRequest) (api.Job, error) {
		return b.Verify(ctx, r)
	}))
	mux.HandleFunc("POST /v1/backups/restore", jobRoute(func(ctx context.Context, _ string, r api.RestoreRequest) (api.Job, error) {
		return b.Restore(ctx, r)
	}))
}

func serveSnapshots(mux *http.ServeMux, s Snapshots) {
	if s == nil {
		return
	}
	mux.HandleFunc("GET /v1/vms/{name}/snapshots", within(readLimit, func(ctx context.Context, r *http.Request) ([]api.Snapshot, error) {
		list, err := s.List(ctx, r.PathValue("name"))
		return append([]api.Snapshot{}, list...), err // none is [], not null
	}))
	mux.HandleFunc("POST /v1/vms/{name}/snapshots", jobRoute(s.Take))
	mux.HandleFunc("DELETE /v1/vms/{name}/snapshots/{snapshot}", within(changeLimit, func(ctx context.Context, r *http.Request) (struct{}, error) {
		return struct{}{}, s.Delete(ctx, r.PathValue("name"), r.PathValue("snapshot"))
	}))
	mux.HandleFunc("POST /v1/vms/{name}/snapshots/{snapshot}/rollback", within(changeLimit, func(ctx context.Context, r *http.Request) (api.Job, error) {
		return s.RollBack(ctx, r.PathValue("name"), r.PathValue("snapshot"))
	}))
	mux.HandleFunc("POST /v1/vms/{name}/clone", jobRoute(s.Clone))
	mux.HandleFunc("PUT /v1/vms/{name}/stream", func(w http.ResponseWriter, r *http.Request) { receiveVM(w, r, s) })
}

// sendVM answers with a VM's stream. Once that has begun, it carries its own errors.
func sendVM(w http.ResponseWriter, r *http.Request, jobs Jobs) {
	rate, query := api.DefaultRate, r.URL.Query()
	if query.Has("rate") {
		var err error
		if rate, err = strconv.Atoi(query.Get("rate")); err != nil || rate < 0 || rate > maxRate {
			answer(w, nil, api.Errorf(http.StatusBadRequest, "rate=%.40q: expected MiB/s, or 0 for no limit", query.Get("rate")))
			return
		}
	}
	begun := false
	err := jobs.SendVM(r.Context(), r.PathValue("name"), query.Get("mark"), rate, func(ctx context.Context, from vmstream.Source) error {
		begun = true
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		return vmstream.Send(ctx, api.SlowWriter(w, streamWrite), from)
	})
	if !begun {
		answer(w, nil, err)
	}
}

// receiveVM restores a VM from the request's body.
func receiveVM(w http.ResponseWriter, r *http.Request, s Snapshots) {
	control := http.NewResponseController(w)
	if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})); err != nil {
		answer(w, nil, err)
		return
	}
	var job api.Job
	from, err := vmstream.Receive(r.Context(), interruptible{r.Body, control})
	if err == nil {
		job, err = s.Receive(r.Context(), r.PathValue("name"), queryFlag(r, "replace"), from)
	}
	if errors.Is(err, vmstream.ErrFormat) {
		err = api.Errorf(http.StatusBadRequest, "%v", err)
	}
	answerUpload(w, r, job, err)
}

// interruptible is a request's body whose Close ends a read. That of package http waits for it.
type interruptible struct {
	io.Reader
	control *http.ResponseController
}

func (b interruptible) Close() error { return b.control.SetReadDeadline(time.Unix(1, 0)) }
