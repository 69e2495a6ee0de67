package page_test

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/server"
	"github.com/duet-ft/duet/hvd/daemon/status"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

type object = map[string]any

var (
	secrets = []string{"password", "token", "certificate", "volume.secret", "volume.target_secret", "ups.password"}
	shared  = []string{"volume", "password", "update_key", "ntp", "syslog", "stall_limit_ms"}
)

// hosts stands in for the settings of the clinic's two hosts, their target and their power. A patch
// is checked by the hosts' own parser.
type hosts struct {
	clinic *clinic
	server *httptest.Server

	mu     sync.Mutex
	stored map[string]object // by host, with secrets
	state  map[string]*api.Settings
	undo   object
	units  []string // their content, by LUN
	cut    bool     // the answer to a change is lost
}

// withHosts logs in at host anna, whose host.json and bert's is that.
func withHosts(t *testing.T, c *clinic, hostJSON string) (*hosts, *browser) {
	t.Helper()
	h := &hosts{
		clinic: c, stored: map[string]object{}, state: map[string]*api.Settings{},
		units: []string{api.ContentEmpty, api.ContentForeign, api.ContentDuet},
	}
	for i, name := range []string{"anna", "bert"} {
		h.stored[name] = parse(t, hostJSON)
		h.state[name] = &api.Settings{Host: name, Shared: shared, Addresses: []string{"192.0.2.1" + string(rune('0'+i))}, Ports: []api.NetworkPort{
			{Name: "eth0", MAC: "52:54:00:00:00:01", Carrier: true, Use: "management"},
			{Name: "eth1", MAC: "52:54:00:00:00:02", Carrier: true, Use: "direct"},
			{Name: "eth2", MAC: "52:54:00:00:00:03"},
			{Name: "eth3", MAC: "52:54:00:00:00:04"},
		}}
	}
	cert, err := hostkey.BrowserCertificate(hostkey.New())
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/", server.Handler(c.config(cert, cert)))
	h.routes(mux)
	h.server = httptest.NewUnstartedServer(mux)
	h.server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	h.server.StartTLS()
	t.Cleanup(h.server.Close)
	return h, start(t, c, h.server.Listener.Addr().String(), cert)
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

func (h *hosts) routes(mux *http.ServeMux) {
	route := func(pattern string, do func(host string, body object, r *http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var body object
			b, _ := io.ReadAll(r.Body)
			_ = json.Unmarshal(b, &body) // some have none
			h.mu.Lock()
			defer h.mu.Unlock()
			answer, err := do(cmp.Or(r.FormValue("host"), "anna"), body, r)
			if err != nil {
				api.WriteError(w, api.ErrorOf(http.StatusBadRequest, err))
				return
			}
			_, _ = io.WriteString(w, text(answer)) // the browser may be gone
		})
	}
	route("GET /v1/host/settings", func(host string, _ object, _ *http.Request) (any, error) {
		if h.cut && h.undo != nil {
			panic(http.ErrAbortHandler)
		}
		return shown(*h.state[host], h.stored[host]), nil
	})
	route("PATCH /v1/host/settings", h.patch)
	route("POST /v1/host/settings/{what}", func(host string, _ object, r *http.Request) (any, error) {
		s, what := h.state[host], r.PathValue("what")
		h.clinic.note("%s %s", what, host)
		switch what {
		case "undo":
			h.stored[host], s.Undone = h.undo, "the change of static was undone"
			fallthrough
		case "confirm":
			s.Unconfirmed = nil
		case "restart":
			s.Restart = nil
		}
		return shown(*s, h.stored[host]), nil
	})
	route("POST /v1/volume/{what}", h.target)
	for _, what := range []string{"host", "pair"} {
		route("POST /v1/"+what+"/shutdown", func(host string, body object, _ *http.Request) (any, error) {
			h.clinic.note("shut down %s %s %s", what, host, text(body))
			if what == "host" && body["force"] != true {
				return nil, api.Errorf(http.StatusConflict, "x-ray can't leave host %s", host)
			}
			return api.Shutdown{Line: "the power goes off soon"}, nil
		})
	}
}

// shown leaves the secrets out.
func shown(s api.Settings, fields object) api.Settings {
	for _, name := range secrets {
		outer, inner, nested := strings.Cut(name, ".")
		if o, _ := fields[outer].(object); nested && o[inner] != nil {
			fields, s.Secrets = merged(fields, object{outer: object{inner: nil}}), append(s.Secrets, name)
		} else if !nested && fields[name] != nil {
			fields, s.Secrets = merged(fields, object{name: nil}), append(s.Secrets, name)
		}
	}
	s.Fields = json.RawMessage(text(fields))
	return s
}

// patch has a new address confirmed, and a new name wait for a restart.
func (h *hosts) patch(host string, patch object, r *http.Request) (any, error) {
	next, s := merged(h.stored[host], patch), *h.state[host]
	if _, err := hostcfg.ParseNew([]byte(text(merged(next, object{"password": nil, "certificate": nil, "update_key": nil})))); err != nil {
		return nil, err
	}
	if _, is := patch["static"]; is {
		s.Unconfirmed = &api.Unconfirmed{Fields: []string{"static"}, SecondsLeft: new(120)}
	}
	if _, is := patch["name"]; is {
		s.Restart = []string{"name"}
	}
	if r.FormValue("dry_run") == "" {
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

func (h *hosts) target(_ string, volume object, r *http.Request) (any, error) {
	if volume["portal"] != "192.0.2.5" {
		return nil, api.Errorf(http.StatusBadGateway, "%v doesn't answer", volume["portal"])
	}
	if r.PathValue("what") == "discover" {
		units := []api.Unit{{Target: "iqn.2026-01.example:<b>locked", Error: "authentication failed"}}
		for lun := range h.units {
			units = append(units, api.Unit{Target: "iqn.2026-01.example:duet", LUN: lun, SizeBytes: 1 << 40})
		}
		return units, nil
	}
	lun, _ := volume["lun"].(float64)
	if r.PathValue("what") == "format" {
		h.clinic.note("format %s", text(volume))
		h.units[int(lun)] = api.ContentDuet
	}
	return api.UnitCheck{Content: h.units[int(lun)], Report: api.Report{OK: true, Verdict: "a pair can work with it", Rows: []api.ReportRow{
		{Name: "size", Value: "1 TiB"}, {Name: "write cache", Value: "on", Trouble: "a power cut at the target may lose writes"},
	}}}, nil
}
