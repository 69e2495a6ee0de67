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
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	// streamWrite is how long a stream's receiver may take nothing: longer than it waits for its
	// destination.
	streamWrite = 2 * time.Hour
	maxRate     = 1 << 20 // MiB/s
)

// sendVM answers with a VM's stream. Once that has begun, it carries its own errors.
func (h *handler) sendVM(w http.ResponseWriter, r *http.Request) {
	rate, query := api.DefaultRate, r.URL.Query()
	if query.Has("rate") {
		var err error
		if rate, err = strconv.Atoi(query.Get("rate")); err != nil || rate < 0 || rate > maxRate {
			answer(w, nil, api.Errorf(http.StatusBadRequest, "rate=%.40q: expected MiB/s, or 0 for no limit", query.Get("rate")))
			return
		}
	}
	begun := false
	ctx := unblocking(r, http.NewResponseController(w).SetWriteDeadline)
	skip, all := queryFlag(r, "skip_unreadable"), queryFlag(r, "all_disks")
	err := ops.ReadVM.From(h.Table)(ctx, r.PathValue("name"), query.Get("mark"), rate, skip, all, func(ctx context.Context, from vmstream.Source) error {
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
func (h *handler) receiveVM(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})); err != nil {
		answer(w, nil, err)
		return
	}
	var job api.Job
	from, err := vmstream.Receive(r.Context(), interruptible{r.Body, control})
	if err == nil {
		job, err = ops.WriteVM.From(h.Table)(r.Context(), r.PathValue("name"), queryFlag(r, "replace"), from)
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
