package server

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
)

// maxPair bounds the body of a request to pair, in bytes.
const maxPair = 1 << 10

func (h *handler) pair(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), changeLimit)
	defer cancel()
	var body struct {
		Code *string `json:"code"`
	}
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxPair))
	d.DisallowUnknownFields()
	if err := d.Decode(&body); err != nil {
		api.WriteError(w, api.Errorf(http.StatusBadRequest, `the body must be {"code": "4711-0815"}, or {} to show a code here: %v`, err))
		return
	}
	code := ""
	if body.Code != nil {
		if code = strings.TrimSpace(*body.Code); code == "" { // who has forgotten it doesn't ask for one here
			api.WriteError(w, api.Errorf(http.StatusBadRequest, "the pairing code is empty: the other host's screen shows it"))
			return
		}
	}
	host, err := h.b.Pair(ctx, code)
	answer(w, host, err)
}

func (h *handler) unpair(ctx context.Context, _ *http.Request) (api.Host, error) {
	return h.b.Unpair(ctx)
}

func (h *handler) check(ctx context.Context, _ *http.Request) ([]api.Finding, error) {
	return h.b.Check(ctx), nil
}

func (h *handler) order(ctx context.Context, r *http.Request) (struct{}, error) {
	return struct{}{}, h.b.Order(ctx, r.PathValue("name"), r.PathValue("action"))
}

func serveSpeed(mux *http.ServeMux, cfg Config) {
	if cfg.Speed == nil {
		return
	}
	mux.HandleFunc("POST /v1/host/speed/{part}", within(changeLimit, func(ctx context.Context, r *http.Request) (api.Finding, error) {
		return cfg.Speed(ctx, r.PathValue("part"))
	}))
}
