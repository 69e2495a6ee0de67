package server

import (
	"cmp"
	"context"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// metricsPath is where Prometheus looks by default. It takes a token, as the routes below /v1 do.
const metricsPath = "/metrics"

// Metrics are the measurements of a host and its VMs. ServeHTTP answers a scrape.
type Metrics interface {
	http.Handler
	History(ctx context.Context, vm, span string) (api.History, error)
	Cost(ctx context.Context, vm string) (api.Cost, error)
}

func serveMetrics(mux *http.ServeMux, m Metrics) {
	if m == nil {
		return
	}
	mux.Handle("GET /metrics", m)
	mux.HandleFunc("GET /v1/vms/{name}/history", within(readLimit, func(ctx context.Context, r *http.Request) (api.History, error) {
		return m.History(ctx, r.PathValue("name"), cmp.Or(r.URL.Query().Get("span"), api.SpanHour))
	}))
	mux.HandleFunc("GET /v1/vms/{name}/cost", within(readLimit, func(ctx context.Context, r *http.Request) (api.Cost, error) {
		return m.Cost(ctx, r.PathValue("name"))
	}))
}
