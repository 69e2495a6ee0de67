package server

import (
	"bytes"
	"context"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
)

// Power switches hosts off. Its methods return when the shutdown has begun.
type Power interface {
	// ShutdownHost is for the host of that name; "" is this one.
	ShutdownHost(ctx context.Context, host string, force bool) (api.Shutdown, error)
	ShutdownPair(ctx context.Context, force bool) (api.Shutdown, error)
}

func servePower(mux *http.ServeMux, cfg Config) {
	if cfg.Power == nil {
		return
	}
	mux.HandleFunc("POST /v1/host/shutdown", within(changeLimit, func(ctx context.Context, r *http.Request) (api.Shutdown, error) {
		force, err := forced(r)
		if err != nil {
			return api.Shutdown{}, err
		}
		return cfg.Power.ShutdownHost(ctx, r.URL.Query().Get("host"), force)
	}))
	mux.HandleFunc("POST /v1/pair/shutdown", within(changeLimit, func(ctx context.Context, r *http.Request) (api.Shutdown, error) {
		force, err := forced(r)
		if err != nil {
			return api.Shutdown{}, err
		}
		return cfg.Power.ShutdownPair(ctx, force)
	}))
}

// forced reads the request's body, which may be empty.
func forced(r *http.Request) (bool, error) {
	body, err := written(r, "request")
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return false, err
	}
	var req api.ShutdownRequest
	if err := settings.Decode(body, &req); err != nil {
		return false, api.Errorf(http.StatusBadRequest, "request: %v", err)
	}
	return req.Force, nil
}
