package page_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

type object = map[string]any

var (
	secrets = []string{
		"password", "token", "certificate", "volume.secret", "volume.target_secret", "ups.password",
		"alerts.mail.password", "alerts.webhook.url", "alerts.heartbeat.url",
		"backup.password", "backup.ssh_key", "backup.secret_key", "proxy.password", "certificate_password",
	}
	shared = []string{"volume", "password", "update_key", "ntp", "syslog", "stall_limit_ms", "alerts", "backup", "proxy"}
	// contents are those of the target's units, by LUN.
	contents = []string{api.ContentEmpty, api.ContentForeign, api.ContentDuet}
)

// hosts stands in for the settings of the clinic's two hosts, their target and their power. A patch
// is checked by the hosts' own parser.
type hosts struct {
	clinic *clinic
	vault  *vault
	url    string
	end    func() // ends the server

	password atomic.Value  // a string
	checks   chan struct{} // a session is checked against it

	mu     sync.Mutex
	stored map[string]object // by host, with secrets
	state  map[string]*api.Settings
	undo   object
	busy   int             // how many confirmations are refused
	cut    bool            // the answer to a change is lost
	disks  []api.LocalDisk // besides the usual ones
}

// withHosts logs in at host anna, whose host.json and bert's is that.
func withHosts(t *testing.T, c *clinic, hostJSON string) (*hosts, *browser) {
	t.Helper()
	h := &hosts{
		clinic: c, stored: map[string]object{}, state: map[string]*api.Settings{},
		checks: make(chan struct{}),
	}
	for i, name := range []string{"anna", "bert"} {
		h.stored[name] = parse(t, hostJSON)
		h.state[name] = &api.Settings{Host: name, Shared: shared, Addresses: []string{fmt.Sprint("192.0.2.", 10+i)}, Ports: []api.NetworkPort{
			{Name: "eth0", MAC: "52:54:00:00:00:01", Carrier: true, Use: "management"},
			{Name: "eth1", MAC: "52:54:00:00:00:02", Carrier: true, Use: "direct"},
			{Name: "eth2", MAC: "52:54:00:00:00:03"},
			{Name: "eth3", MAC: "52:54:00:00:00:04"},
		}}
	}
	h.password.Store(password)
	h.vault = newVault(h)
	addr, cert, end := serve(t, c, func(cfg *server.Config) {
		cfg.Password = h.checkPassword
		maps.Copy(cfg.Operations, opstest.Table(h, h.vault, vaultSnapshots{v: h.vault}))
	})
	h.url, h.end = "https://"+strings.Replace(addr, "127.0.0.1", "localhost", 1), end
	return h, start(t, c, addr, cert)
}

func (h *hosts) checkPassword() string {
	select {
	case h.checks <- struct{}{}:
	default:
	}
	return h.password.Load().(string)
}

func parse(t *testing.T, text string) (o object) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

// text is JSON with sorted keys.
func text(v any) string {
	b, _ := json.Marshal(v) // it came from JSON
	return string(b)
}

// merged applies a merge patch to a copy.
func merged(to, patch object) object {
	out := object{}
	maps.Copy(out, to)
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(out, name)
		case object:
			old, _ := out[name].(object)
			out[name] = merged(old, value)
		default:
			out[name] = value
		}
	}
	return out
}

// change runs f under the lock.
func (h *hosts) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// Configure implements ops.RegisterSettings.
func (h *hosts) Configure(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
	s, err := h.configure(cmp.Or(r.Host, "anna"), r)
	if r.DryRun || !slices.Contains(s.Changed, "password") {
		return s, err
	}
	// A real host tells its partner now, and meanwhile refuses the page's polls with the old cookie.
	var patch struct{ Password string }
	err = json.Unmarshal(r.Patch, &patch)
	h.password.Store(patch.Password)
	for polls := 0; polls < 3; polls++ {
		select {
		case <-h.checks:
		case <-ctx.Done():
		}
	}
	return s, err
}

func (h *hosts) configure(host string, r ops.SettingsRequest) (api.Settings, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.state[host]
	switch {
	case h.cut && h.undo != nil:
		panic(http.ErrAbortHandler)
	case r.Action == "patch":
		return h.patch(host, objectOf(r.Patch), r.DryRun)
	case r.Action == "confirm" && h.busy > 0:
		h.busy--
		return api.Settings{}, api.Refusef(http.StatusConflict, api.ReasonBusy, "the host is applying new settings")
	case r.Action != "get":
		h.clinic.note("%s %s", r.Action, host)
	}
	switch r.Action {
	case "undo":
		h.stored[host], s.Undone, s.Unconfirmed = h.undo, "the change of static was undone", nil
	case "confirm":
		s.Unconfirmed = nil
	case "restart":
		s.Restart = nil
	}
	return shown(*s, h.stored[host]), nil
}

// objectOf is nil for what is no object.
func objectOf(b []byte) (o object) {
	_ = json.Unmarshal(b, &o)
	return o
}

// ShutdownHost implements ops.ShutDownHost.
func (h *hosts) ShutdownHost(_ context.Context, host string, r api.ShutdownRequest) (api.Shutdown, error) {
	h.clinic.note("shut down %s, force %t", host, r.Force)
	if !r.Force {
		return api.Shutdown{}, api.Errorf(http.StatusConflict, "x-ray can't leave host %s", host)
	}
	return api.Shutdown{Line: "the power goes off soon"}, nil
}

// ShutdownPair implements ops.ShutDownPair.
func (h *hosts) ShutdownPair(_ context.Context, r api.ShutdownRequest) (api.Shutdown, error) {
	h.clinic.note("shut down both, force %t", r.Force)
	return api.Shutdown{Line: "the power goes off soon"}, nil
}

// shown leaves the secrets out.
func shown(s api.Settings, fields object) api.Settings {
	for _, name := range secrets {
		if rest, had := without(fields, name); had {
			fields, s.Secrets = rest, append(s.Secrets, name)
		}
	}
	s.Fields = json.RawMessage(text(fields))
	return s
}

// without returns a copy that lacks the value at a path, and whether there was one.
func without(o object, path string) (rest object, had bool) {
	name, below, nested := strings.Cut(path, ".")
	if !nested {
		return merged(o, object{name: nil}), o[name] != nil
	}
	inner, _ := o[name].(object)
	if inner, had = without(inner, below); had {
		o = maps.Clone(o)
		o[name] = inner
	}
	return o, had
}

// patch has a new address confirmed, and a new name wait for a restart.
func (h *hosts) patch(host string, patch object, dryRun bool) (api.Settings, error) {
	next, s := merged(h.stored[host], patch), *h.state[host]
	if _, err := hostcfg.ParseNew([]byte(text(merged(next, object{"password": nil, "certificate": nil, "update_key": nil, "alerts": nil, "backup": nil, "proxy": nil, "certificate_password": nil})))); err != nil {
		return api.Settings{}, api.ErrorOf(http.StatusBadRequest, err)
	}
	alerts, _ := next["alerts"].(object)
	if _, err := hostcfg.ParseAlerts([]byte(text(merged(alerts, object{"ca": nil})))); err != nil {
		return api.Settings{}, api.ErrorOf(http.StatusBadRequest, err)
	}
	backup, _ := next["backup"].(object)
	if _, err := hostcfg.ParseBackup([]byte(text(merged(backup, object{"ca": nil})))); err != nil {
		return api.Settings{}, api.ErrorOf(http.StatusBadRequest, err)
	}
	if _, is := patch["static"]; is {
		s.Unconfirmed = &api.Unconfirmed{Fields: []string{"static"}, SecondsLeft: new(120)}
	}
	if _, is := patch["name"]; is {
		s.Restart = []string{"name"}
	}
	if !dryRun {
		h.clinic.note("%s %s", host, text(patch))
		h.undo, h.stored[host], *h.state[host] = h.stored[host], next, s
		if patch["volume"] != nil {
			h.clinic.change(func(f *status.Facts) { f.Host.Volume = "ok" })
		}
		if h.cut {
			panic(http.ErrAbortHandler)
		}
	}
	if s.Changed = slices.Sorted(maps.Keys(patch)); patch["syslog"] != nil {
		s.Note = "host bert is off, and gets the change later"
	}
	return shown(s, next), nil
}

// DiscoverUnits implements ops.DiscoverUnits.
func (h *hosts) DiscoverUnits(_ context.Context, volume json.RawMessage) ([]api.Unit, error) {
	if portal := objectOf(volume)["portal"]; portal != "192.0.2.5" {
		return nil, api.Errorf(http.StatusBadGateway, "%v doesn't answer", portal)
	}
	units := []api.Unit{{Target: "iqn.2026-01.example:<b>locked", Error: "authentication failed"}}
	for lun := range contents {
		units = append(units, api.Unit{Target: "iqn.2026-01.example:duet", LUN: lun, SizeBytes: 1 << 40})
	}
	return units, nil
}

// CheckUnit implements ops.CheckUnit.
func (h *hosts) CheckUnit(_ context.Context, volume json.RawMessage) (api.UnitCheck, error) {
	lun, _ := objectOf(volume)["lun"].(float64)
	return api.UnitCheck{Content: contents[int(lun)], Report: api.Report{OK: true, Verdict: "a pair can work with it", Rows: []api.ReportRow{
		{Name: "size", Value: "1 TiB"}, {Name: "write cache", Value: "on", Trouble: "a power cut at the target may lose writes"},
	}}}, nil
}

// FormatUnit implements ops.FormatUnit.
func (h *hosts) FormatUnit(_ context.Context, volume json.RawMessage) (api.UnitCheck, error) {
	h.clinic.note("format %s", text(objectOf(volume)))
	return api.UnitCheck{Content: api.ContentDuet}, nil
}
