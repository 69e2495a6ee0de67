package server

import (
	"context"
	"net/http"

	"github.com/duet-ft/duet/hvd/api"
)

// Alerts tells the owner of problems.
type Alerts interface {
	List(ctx context.Context) (api.Alerts, error)
	// Acknowledge ends the alerts that don't end by themselves.
	Acknowledge(ctx context.Context) (api.Acknowledged, error)
	// Test sends a message through each channel.
	Test(ctx context.Context) ([]api.AlertChannel, error)
}

func serveAlerts(mux *http.ServeMux, alerts Alerts) {
	if alerts == nil {
		return
	}
	mux.HandleFunc("GET /v1/alerts", within(readLimit, func(ctx context.Context, _ *http.Request) (api.Alerts, error) {
		return alerts.List(ctx)
	}))
	mux.HandleFunc("POST /v1/alerts/acknowledge", within(changeLimit, func(ctx context.Context, _ *http.Request) (api.Acknowledged, error) {
		return alerts.Acknowledge(ctx)
	}))
	mux.HandleFunc("POST /v1/alerts/test", within(changeLimit, func(ctx context.Context, _ *http.Request) ([]api.AlertChannel, error) {
		return alerts.Test(ctx)
	}))
}
