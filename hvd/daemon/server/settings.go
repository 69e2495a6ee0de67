package server

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/settings"
)

// Settings is what changes a host's settings, and looks for its volume.
type Settings interface {
	// Configure carries out a request, here or on the partner.
	Configure(ctx context.Context, r SettingsRequest) (api.Settings, error)
	// These take the object "volume" of host.json.
	DiscoverUnits(ctx context.Context, volume []byte) ([]api.Unit, error)
	CheckUnit(ctx context.Context, volume []byte) (api.UnitCheck, error)
	FormatUnit(ctx context.Context, volume []byte) (api.UnitCheck, error)
}

// SettingsRequest is a request below /v1/host/settings. It is also the argument of a call to the
// partner.
type SettingsRequest struct {
	Host   string          `json:"-"`      // empty: the one that is asked
	Action string          `json:"action"` // "get", "patch", "confirm", "undo" or "restart"
	Patch  json.RawMessage `json:"patch,omitempty"`
	DryRun bool            `json:"dry_run,omitempty"`
	Alone  bool            `json:"alone,omitempty"`
}

// queryFlag is true for all but an explicit no, so that a dry run never changes anything.
func queryFlag(r *http.Request, name string) bool {
	q := r.URL.Query()
	return q.Has(name) && !slices.Contains([]string{"false", "0"}, strings.ToLower(q.Get(name)))
}

func dryRun(r *http.Request) bool {
	return r.Method == http.MethodPatch && r.URL.Path == "/v1/host/settings" && queryFlag(r, "dry_run")
}

func serveSettings(mux *http.ServeMux, s Settings, people *sessions) {
	if s == nil {
		return
	}
	simply := func(action string) http.HandlerFunc {
		return within(changeLimit, func(ctx context.Context, r *http.Request) (api.Settings, error) {
			return s.Configure(ctx, SettingsRequest{Host: r.URL.Query().Get("host"), Action: action})
		})
	}
	mux.HandleFunc("GET /v1/host/settings", simply("get"))
	mux.HandleFunc("POST /v1/host/settings/confirm", simply("confirm"))
	mux.HandleFunc("POST /v1/host/settings/undo", simply("undo"))
	mux.HandleFunc("POST /v1/host/settings/restart", simply("restart"))
	mux.HandleFunc("PATCH /v1/host/settings", func(w http.ResponseWriter, r *http.Request) {
		withBody(func(ctx context.Context, patch []byte) (api.Settings, error) {
			now, err := s.Configure(ctx, SettingsRequest{
				Host: r.URL.Query().Get("host"), Action: "patch", Patch: patch, DryRun: dryRun(r), Alone: queryFlag(r, "alone"),
			})
			var fields map[string]json.RawMessage
			if err == nil && json.Unmarshal(patch, &fields) == nil { // their values may be secrets
				auditEntry(ctx).Action += ": " + strings.Join(slices.Sorted(maps.Keys(fields)), ", ")
			}
			var given struct{ Password string }
			if err == nil && json.Unmarshal(patch, &given) == nil && given.Password != "" {
				people.renew(w, r, strings.TrimSpace(given.Password))
			}
			return now, err
		})(w, r)
	})
	mux.HandleFunc("POST /v1/volume/discover", withBody(s.DiscoverUnits))
	mux.HandleFunc("POST /v1/volume/check", withBody(s.CheckUnit))
	mux.HandleFunc("POST /v1/volume/format", withBody(s.FormatUnit))
}

// withBody passes on a request's JSON in UTF-8, whatever encoding it came in.
func withBody[T any](do func(ctx context.Context, body []byte) (T, error)) http.HandlerFunc {
	return within(changeLimit, func(ctx context.Context, r *http.Request) (none T, err error) {
		body, err := io.ReadAll(r.Body)
		if err == nil {
			body, err = settings.Clean(body)
		}
		if err != nil {
			return none, api.Errorf(http.StatusBadRequest, "%v", err)
		}
		return do(ctx, body)
	})
}
