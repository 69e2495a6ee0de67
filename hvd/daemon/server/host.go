package server

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// pair insists on {} for showing a code: whoever has forgotten the code doesn't ask for one here.
func (h *handler) pair(ctx context.Context, body []byte) (api.Host, error) {
	var r ops.PairRequest
	d := json.NewDecoder(io.LimitReader(bytes.NewReader(body), maxPair))
	d.DisallowUnknownFields()
	switch err := d.Decode(&r); {
	case err != nil:
		return api.Host{}, api.Errorf(http.StatusBadRequest, `the body must be {"code": "4711-0815"}, or {} to show a code here: %v`, err)
	case r.Code == nil:
		r.Code = new("")
	case strings.TrimSpace(*r.Code) == "":
		return api.Host{}, api.Errorf(http.StatusBadRequest, "the pairing code is empty: the other host's screen shows it")
	}
	return ops.PairHost.From(h.Table)(ctx, strings.TrimSpace(*r.Code))
}

// maxPair bounds the body of a request to pair, in bytes.
const maxPair = 1 << 10

// changeSettings also keeps the session of a browser that changes the password.
func (h *handler) changeSettings(w http.ResponseWriter, r *http.Request) {
	call(ops.ChangeSettings.Op, func(ctx context.Context, host string, dryRun, alone bool, patch json.RawMessage) (api.Settings, error) {
		var given struct{ Password string }
		_ = json.Unmarshal(patch, &given) // The settings report what is wrong with it.
		warning, err := requestOf(ctx).Judge(given.Password, "")
		if err != nil {
			return api.Settings{}, err
		}
		now, err := ops.ChangeSettings.From(h.Table)(ctx, host, dryRun, alone, patch)
		now.Warning = warning
		var fields map[string]json.RawMessage
		if err == nil && json.Unmarshal(patch, &fields) == nil { // their values may be secrets
			auditEntry(ctx).Action += ": " + strings.Join(slices.Sorted(maps.Keys(fields)), ", ")
		}
		if err == nil && given.Password != "" {
			h.people.renew(w, r, strings.TrimSpace(given.Password))
		}
		return now, err
	})(w, r)
}
