package ops

import (
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

// Status and monitoring.
var (
	GetStatus = declare[func(ctx) api.Status]("monitoring", Op{
		ID: "getStatus", Route: "GET /v1/status", Role: viewer,
		Text: "the health of the pair, its `components` and its VMs. Each has a `state` (`ok`, `warning`, `failed` or " +
			"`unknown`), and for a problem a `reason` and a `fix`",
	})
	ListEvents = declare[func(_ ctx, since time.Time, vm string, pair bool) []api.Event]("monitoring", Op{
		ID: "listEvents", Route: "GET /v1/events", Role: viewer, Query: "since vm pair",
		Text: "this host's [events](events.md), with `?pair=true` also its partner's, oldest first, each with a `reason` " +
			"code and named `values`",
	})
	ListOutages = declare[func(ctx) []api.Outage]("monitoring", Op{
		ID: "listOutages", Route: "GET /v1/outages", Role: viewer,
		Text: "when VMs were down or unprotected, as far back as both hosts' events reach",
	})
	ListAudit = declare[func(_ ctx, since time.Time, vm, user string, last int) api.AuditLog]("monitoring", Op{
		ID: "listAudit", Route: "GET /v1/audit", Role: operator, Audit: Unrecorded, Query: "since vm user last",
		Text: "the [audit log](users.md#audit-log) of both hosts",
	})
	ListAlerts = declare[func(ctx) (api.Alerts, error)]("monitoring", Op{
		ID: "listAlerts", Route: "GET /v1/alerts", Role: viewer,
		Text: "active and recently resolved [alerts](alerts.md), and the state of both hosts' channels",
	})
	AcknowledgeAlerts = declare[func(ctx) (api.Acknowledged, error)]("monitoring", Op{
		ID: "acknowledgeAlerts", Route: "POST /v1/alerts/acknowledge", Role: operator, Action: admit.Always,
		Audit: "acknowledge that writes may be lost", In: struct{}{}, Text: "ends the alert `writes-in-doubt`",
	})
	TestAlerts = declare[func(ctx) ([]api.AlertChannel, error)]("monitoring", Op{
		ID: "testAlerts", Route: "POST /v1/alerts/test", Role: operator, Action: admit.Always,
		Audit: "send a test alert", In: struct{}{},
		Text: "sends a test message from each host through each channel, and returns the results; 409 without a channel",
	})
	GetMetrics = declare[http.HandlerFunc]("monitoring", Op{
		ID: "getMetrics", Route: "GET /metrics", Role: viewer, Out: Media("text/plain"),
		Text: "[metrics](metrics.md) for Prometheus",
	})
	GetHistory = declare[func(_ ctx, vm, span string) (api.History, error)]("monitoring", Op{
		ID: "getHistory", Route: "GET /v1/vms/{name}/history", Role: viewer, Query: "span",
		Text: "a VM's load over an hour, a day or a month, with its failovers",
	})
	GetCost = declare[func(_ ctx, vm string) (api.Cost, error)]("monitoring", Op{
		ID: "getCost", Route: "GET /v1/vms/{name}/cost", Role: viewer,
		Text: "the delay that protection adds to a VM's answers, its parts, and what would shorten it",
	})
	_ = service("monitoring", Op{
		ID: "getLogs", Route: "GET /v1/logs", Role: viewer, Query: "since program last follow", Out: Lines{api.LogLine{}},
		Text: "the host's log, one JSON object per line",
	})
	_ = service("monitoring", Op{
		ID: "listPanics", Route: "GET /v1/logs/panics", Role: viewer, Out: []api.Panic{}, Text: "stored kernel panics",
	})
	_ = service("monitoring", Op{
		ID: "getClock", Route: "GET /v1/clock", Role: viewer, Out: api.Clock{}, Text: "the host's time synchronization",
	})
	GetOpenAPI = declare[http.HandlerFunc]("monitoring", Op{
		ID: "getOpenAPI", Route: "GET /v1/openapi.json", Role: viewer, Out: Media("application/json"),
		Text: "the OpenAPI document of the host's release",
	})
)
