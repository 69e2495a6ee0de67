package server

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/diskimage"
)

// checkImage takes a sample of an image, as diskimage.Sample.Bytes makes it, and the image's size.
func (h *handler) checkImage(ctx context.Context, vm, disk, sizeText string, b []byte) (api.ImageCheck, error) {
	size, err := strconv.ParseInt(sizeText, 10, 64)
	if err != nil || size < -1 {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "size=%.40q: expected the image's size in bytes, or -1 if it isn't known", sizeText)
	}
	s, err := diskimage.Parse(b, size)
	if err != nil {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	return ops.CheckImage.From(h.Table)(ctx, vm, disk, s)
}

// slowReader is a stream that may take long in all, and no longer than writeTimeout for a piece.
type slowReader struct {
	r       io.Reader
	control *http.ResponseController
}

func (s slowReader) Read(p []byte) (int, error) {
	if err := s.control.SetReadDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	return s.r.Read(p)
}

// unblocking lets a request's cancelled job end although the client has stalled.
func unblocking(r *http.Request, setDeadline func(time.Time) error) context.Context {
	return jobs.WithUnblock(r.Context(), func() { _ = setDeadline(time.Unix(1, 0)) })
}

// maxRefused is how much is read of an image that is refused, in bytes.
const maxRefused = 1 << 30

// importRest has a path of its own: an older host would take the rest of an image for the whole, if a parameter alone told them apart.
func (h *handler) importRest(w http.ResponseWriter, r *http.Request) {
	receive(w, r, func(ctx context.Context, vm, disk string, rest io.Reader, _ int64, _ int) (api.Disk, error) {
		var from int64
		if err := parameter(r, "from", &from); err != nil {
			return api.Disk{}, err
		}
		return ops.ResumeImport.From(h.Table)(ctx, vm, disk, from, rest)
	})
}

func (h *handler) importDisk(w http.ResponseWriter, r *http.Request) {
	take := ops.ImportDisk.From(h.Table).ImportDisk
	if asIs, _ := strconv.ParseBool(r.URL.Query().Get("as-is")); asIs {
		take = ops.ImportDisk.From(h.Table).ImportAsIs
	}
	receive(w, r, take)
}

func (h *handler) insertCD(w http.ResponseWriter, r *http.Request) {
	receive(w, r, func(ctx context.Context, vm, _ string, image io.Reader, size int64, _ int) (api.Disk, error) {
		return ops.InsertCD.From(h.Table)(ctx, vm, image, size)
	})
}

// taker makes an image of size bytes, or -1, a disk's content.
type taker func(ctx context.Context, vm, disk string, image io.Reader, size int64, sectorBytes int) (api.Disk, error)

// receive takes an image of any size.
func receive(w http.ResponseWriter, r *http.Request, take taker) {
	control := http.NewResponseController(w)
	// Until the end of the image is on the volume, and then for the answer.
	if err := control.SetWriteDeadline(time.Time{}); err != nil {
		answer(w, nil, err)
		return
	}
	sectors := r.URL.Query().Get("sector_bytes")
	sectorBytes, ok := map[string]int{"": 0, "512": 512, "4096": 4096}[sectors]
	if !ok {
		answerUpload(w, r, nil, api.Errorf(http.StatusBadRequest, "sector_bytes=%.40q: expected 512 or 4096", sectors))
		return
	}
	d, err := take(unblocking(r, control.SetReadDeadline), r.PathValue("name"), r.PathValue("disk"), slowReader{r.Body, control}, r.ContentLength, sectorBytes)
	answerUpload(w, r, d, err)
}

// answerUpload answers a request whose body may be large, and may not have been read to its end.
func answerUpload(w http.ResponseWriter, r *http.Request, d any, err error) {
	control := http.NewResponseController(w)
	if e := control.SetWriteDeadline(time.Now().Add(headerTimeout)); err == nil {
		err = e
	}
	if err == nil {
		answer(w, d, nil)
		return
	}
	w.Header().Set("Connection", "close")
	if e := control.EnableFullDuplex(); e != nil {
		err = e
	}
	answer(w, nil, err)
	dismiss(control, r.Body)
}

// dismiss ends a request that is answered. The client may still be sending an image: some look for the answer when they have sent
// all, and have none where the connection breaks before. So what they send is read on, until they leave.
func dismiss(control *http.ResponseController, body io.ReadCloser) {
	if control.Flush() == nil {
		_, _ = io.CopyN(io.Discard, slowReader{body, control}, maxRefused)
	}
	_ = body.Close() // the next request fails, if there is one
}

// onlyGet answers HEAD where package http would have GET's handler do all its work, and throw away what that sends.
func onlyGet(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Allow", http.MethodGet)
	api.WriteError(w, api.Errorf(http.StatusMethodNotAllowed, "%.100s is made while it is sent: it has no HEAD", r.URL.Path))
}

// exportDisk sends a disk. What breaks off is shorter than it said that it would be.
func (h *handler) exportDisk(w http.ResponseWriter, r *http.Request) {
	begun, copyOf := false, r.URL.Query().Get("copy")
	ctx := unblocking(r, http.NewResponseController(w).SetWriteDeadline)
	err := ops.ExportDisk.From(h.Table)(ctx, r.PathValue("name"), r.PathValue("disk"), copyOf, func(n int64) {
		begun = true
		if copyOf != "" {
			w.Header().Set(api.CopyHeader, copyOf)
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Length", strconv.FormatInt(n, 10))
		w.Header().Set("X-Content-Type-Options", "nosniff")
	}, api.SlowWriter(w, writeTimeout))
	switch {
	case err != nil && begun:
		panic(http.ErrAbortHandler)
	case err != nil:
		answer(w, nil, err)
	}
}
