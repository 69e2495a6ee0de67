package server

import (
	"io"
	"net/http"
	"net/url"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// recording passes a recording on while it is made. A client that takes nothing for writeTimeout is cut off, and so
// are all of this answer's bytes behind: the file has no end then, and says so.
func (h *handler) recording(w http.ResponseWriter, r *http.Request) {
	a, err := ops.RecordVM.From(h.Table)(r.Context(), r.PathValue("name"), "/recording?for="+url.QueryEscape(r.URL.Query().Get("for")))
	if err != nil {
		answer(w, nil, err)
		return
	}
	defer a.Body.Close()
	w.Header().Set("Content-Type", a.Header.Get("Content-Type"))
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(a.StatusCode)
	if _, err := io.Copy(api.SlowWriter(w, writeTimeout), a.Body); err != nil {
		panic(http.ErrAbortHandler)
	}
}
