package server

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/diskimage"
	"github.com/duet-ft/duet/hvd/settings"
)

// Disks is the part of a Backend that is about the volume and its disks.
type Disks interface {
	Volume(ctx context.Context) (api.Report, error)
	Disks(ctx context.Context) ([]api.Disk, error)
	AddDisk(ctx context.Context, vm, disk string, n uint64) (api.Disk, error)
	DeleteDisk(ctx context.Context, vm, disk string) error
	GrowDisk(ctx context.Context, vm, disk string, n uint64) (api.Disk, error)
	CopyDisk(ctx context.Context, vm, disk string, to api.DiskName) (api.Disk, error)
	// CheckImage says whether a disk would take an image, by a look at a part of it.
	CheckImage(ctx context.Context, vm, disk string, s diskimage.Sample) (api.ImageCheck, error)
	// ImportAsIs is ImportDisk for any file, also one that is no disk.
	ImportAsIs(ctx context.Context, vm, disk string, file io.Reader, size int64, sectorBytes int) (api.Disk, error)
	// ImportDisk makes a raw image, up to its end, a disk's content. size is the image's in bytes, or -1. ctx ends with the
	// request. sectorBytes is the size of the image's sectors, or 0 if the caller doesn't know it.
	ImportDisk(ctx context.Context, vm, disk string, image io.Reader, size int64, sectorBytes int) (api.Disk, error)
	// Sums returns checksums of a disk's pieces from a byte on, whatever the disk's state.
	Sums(ctx context.Context, vm, disk string, from int64) (api.DiskSums, error)
	// ImportRest ends an import that broke off: rest is the image from a byte on.
	ImportRest(ctx context.Context, vm, disk string, from int64, rest io.Reader) (api.Disk, error)
	// ExportDisk writes a disk's content to w. size is called before, with its size in bytes.
	ExportDisk(ctx context.Context, vm, disk string, size func(n int64), w io.Writer) error
}

func (h *handler) volume(ctx context.Context, _ *http.Request) (api.Report, error) {
	return h.b.Volume(ctx)
}

func (h *handler) disks(ctx context.Context, _ *http.Request) ([]api.Disk, error) {
	list, err := h.b.Disks(ctx)
	return append([]api.Disk{}, list...), err // none is [], not null
}

// asked decodes a request's JSON and passes it on with the disk that the path names.
func asked[T any](do func(ctx context.Context, vm, disk string, v T) (api.Disk, error)) http.HandlerFunc {
	return within(changeLimit, func(ctx context.Context, r *http.Request) (api.Disk, error) {
		body, err := written(r, "request")
		if err != nil {
			return api.Disk{}, err
		}
		var v T
		// Programs may send more than the host knows. What they don't, such as a size as a text, is a person's.
		if json.NewDecoder(bytes.NewReader(body)).Decode(&v) != nil {
			v = *new(T)
			if err := settings.Decode(body, &v); err != nil {
				return api.Disk{}, api.Errorf(http.StatusBadRequest, "request: %v", err)
			}
		}
		return do(ctx, r.PathValue("name"), r.PathValue("disk"), v)
	})
}

func (h *handler) deleteDisk(ctx context.Context, r *http.Request) (struct{}, error) {
	return struct{}{}, h.b.DeleteDisk(ctx, r.PathValue("name"), r.PathValue("disk"))
}

// checkImage takes a sample of an image, as diskimage.Sample.Bytes makes it, and the image's size.
func (h *handler) checkImage(ctx context.Context, r *http.Request) (api.ImageCheck, error) {
	size, err := strconv.ParseInt(r.URL.Query().Get("size"), 10, 64)
	if err != nil || size < -1 {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "size=%.40q: expected the image's size in bytes, or -1 if it isn't known", r.URL.Query().Get("size"))
	}
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "request: %v", err)
	}
	s, err := diskimage.Parse(b, size)
	if err != nil {
		return api.ImageCheck{}, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	return h.b.CheckImage(ctx, r.PathValue("name"), r.PathValue("disk"), s)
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

// maxRefused is how much is read of an image that is refused, in bytes.
const maxRefused = 1 << 30

// fromByte is the place in a disk that a request names.
func fromByte(r *http.Request) (int64, error) {
	from, err := strconv.ParseUint(r.URL.Query().Get("from"), 10, 62)
	if err != nil {
		return 0, api.Errorf(http.StatusBadRequest, "from=%.40q: expected a number of bytes", r.URL.Query().Get("from"))
	}
	return int64(from), nil
}

func (h *handler) sums(ctx context.Context, r *http.Request) (api.DiskSums, error) {
	from, err := fromByte(r)
	if err != nil {
		return api.DiskSums{}, err
	}
	return h.b.Sums(ctx, r.PathValue("name"), r.PathValue("disk"), from)
}

// importRest has a path of its own: an older host would take the rest of an image for the whole, if a parameter alone told them apart.
func (h *handler) importRest(w http.ResponseWriter, r *http.Request) {
	receive(w, r, func(ctx context.Context, vm, disk string, rest io.Reader, _ int64, _ int) (api.Disk, error) {
		from, err := fromByte(r)
		if err != nil {
			return api.Disk{}, err
		}
		return h.b.ImportRest(ctx, vm, disk, from, rest)
	})
}

func (h *handler) importDisk(w http.ResponseWriter, r *http.Request) {
	take := h.b.ImportDisk
	if asIs, _ := strconv.ParseBool(r.URL.Query().Get("as-is")); asIs {
		take = h.b.ImportAsIs
	}
	receive(w, r, take)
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
	d, err := take(r.Context(), r.PathValue("name"), r.PathValue("disk"), slowReader{r.Body, control}, r.ContentLength, sectorBytes)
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
	begun := false
	err := h.b.ExportDisk(r.Context(), r.PathValue("name"), r.PathValue("disk"), func(n int64) {
		begun = true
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
