package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

// openAudit returns a log, and its lines as they are written.
func openAudit(t *testing.T) (*audit.Log, <-chan string) {
	lines := make(chan string, 1000)
	log := audit.Open(t.TempDir(), func(line string) { lines <- line })
	t.Cleanup(log.Close)
	return log, lines
}

// quoting are settings whose errors quote the request.
type quoting struct{}

func (quoting) Configure(_ context.Context, r ops.SettingsRequest) (api.Settings, error) {
	if strings.Contains(string(r.Patch), "nonsense") {
		return api.Settings{}, api.Errorf(400, "%s is wrong", r.Patch)
	}
	return api.Settings{}, nil
}

func (quoting) DiscoverUnits(context.Context, json.RawMessage) ([]api.Unit, error) { return nil, nil }

func (quoting) CheckUnit(context.Context, json.RawMessage) (api.UnitCheck, error) {
	return api.UnitCheck{}, nil
}

func (quoting) FormatUnit(context.Context, json.RawMessage) (api.UnitCheck, error) {
	return api.UnitCheck{}, nil
}

func TestAudit(t *testing.T) {
	log, lines := openAudit(t)
	v := &visitor{t: t, h: Handler(Config{
		Operations: opstest.Table(&fake{}, quoting{}), Token: token, Password: func() string { return "abcd" }, Users: twoUsers(t), Audit: log,
	})}
	as := func(token string) []string { return []string{"Authorization", "Bearer " + token} }
	otto := as(operatorToken)
	v.do("GET", "/v1/status", "")
	v.do("GET", "/v1/status", "", otto...)
	v.do("GET", "/v1/users", "", otto...)
	v.do("PATCH", "/v1/host/settings?dry_run=true", `{"mtu": 9000}`, otto...)
	v.do("POST", "/v1/vms/db/stop", "", otto...)
	v.do("POST", "/v1/vms/db/start", "", as(token)...)
	v.do("POST", "/v1/vms/db/start", "", as(token)...)
	v.do("DELETE", "/v1/vms/db", "", otto...)
	v.do("POST", "/v1/vms/db/start?token=SECRET", "", as("SECRET")...)
	v.do("GET", "/v1/audit", "", as(viewerToken)...)
	v.do("POST", "/v1/vms", `{"cloud_init": "SECRET"}`, otto...)
	v.do("PATCH", "/v1/host/settings?host=b", `{"token": "SECRET", "mtu": 9000}`, otto...)
	v.do("PATCH", "/v1/host/settings", `{"nonsense": "SECRET"}`, otto...)
	v.do("POST", "/v1/session", `{"password": "SECRET"}`, pageHeader, "1")
	v.do("POST", "/v1/session", `{"password": "abcd"}`, pageHeader, "1")
	v.do("POST", "/v1/users", `{"name": "anna", "role": "viewer", "token": "SECRET-SECRET-SECRET"}`, pageHeader, "1")
	_, answer := v.do("GET", "/v1/audit", "", otto...)
	var all api.AuditLog
	if err := json.Unmarshal([]byte(answer), &all); err != nil {
		t.Fatal(err)
	}
	got := "\n"
	for _, e := range all.Entries {
		got += fmt.Sprintf("%s|%s|%s|%s|%s %d %d|%s\n", e.Caller(), e.Request, e.Action, e.VM, e.Outcome, e.Status, e.Count, e.Error)
	}
	const want = `
otto|POST /v1/vms/db/stop|stop VM db|db|refused 409 0|it is off already
(host token)|POST /v1/vms/db/start|start VM db|db|done 200 2|
otto|DELETE /v1/vms/db|delete VM db|db|failed 500 0|the disk is on fire
(unknown)|POST /v1/vms/db/start|start VM db|db|denied 401 0|
vera|GET /v1/audit|||denied 403 0|
otto|POST /v1/vms|create VM new|new|done 200 0|
otto|PATCH /v1/host/settings|change settings (host b): mtu, token||done 200 0|
otto|PATCH /v1/host/settings|change settings||refused 400 0|
(unknown)|POST /v1/session|log in||denied 403 0|
(host password)|POST /v1/session|log in||done 200 0|
(host password)|POST /v1/users|add user anna as viewer||done 200 0|
`
	if got != want {
		t.Errorf("the audit log:%swant:%s", got, want)
	}
	for len(lines) > 0 {
		answer += <-lines
	}
	if strings.Contains(answer, "SECRET") || !strings.Contains(answer, "audit: otto from 192.0.2.1: stop VM db: refused") {
		t.Errorf("a secret is recorded, or a log line is missing: %s", answer)
	}
	for query, n := range map[string]int{"user=+Vera": 1, "vm=db&last=3": 3, "since=2999-01-01T00:00:00Z": 0, "last=-1": -1, "since=noon": -1} {
		status, answer := v.do("GET", "/v1/audit?"+query, "", otto...)
		if (status == 400) != (n < 0) || strings.Count(answer, `"outcome"`) != max(n, 0) {
			t.Errorf("%s: status %d, %s", query, status, answer)
		}
	}
}

// TestAuditOfStreams has a console that is open, and a download that breaks off.
func TestAuditOfStreams(t *testing.T) {
	log, lines := openAudit(t)
	here, guest := pipe(t)
	f := &fake{guest: func() (net.Conn, error) { return here, nil }, content: make([]byte, 4096), cut: true}
	addr, _ := serveConfig(t, Config{Token: token, Operations: opstest.Table(f), Audit: log})
	c := api.Dial(api.Config{Address: addr, Token: token})
	defer c.Close()
	expect := func(want string) {
		t.Helper()
		select {
		case line := <-lines:
			if !strings.HasSuffix(line, want) {
				t.Fatalf("%s, want %s", line, want)
			}
		case <-deadline(t).Done():
			t.Fatalf("never %s", want)
		}
	}
	console, err := c.OpenConsole(deadline(t), "db")
	if err != nil {
		t.Fatal(err)
	}
	expect("open the console of VM db: started")
	console.Close()
	guest.Close()
	expect("open the console of VM db: done")
	if disk, _, err := c.ExportDisk(deadline(t), "db", "root"); err == nil {
		defer disk.Close()
	}
	expect("export disk root of VM db: started")
	expect("export disk root of VM db: failed")
}

func TestAuditOfAStartThatNobodyAwaited(t *testing.T) {
	for _, c := range []struct {
		status int
		leaves bool
		want   string
	}{
		{http.StatusInternalServerError, false, api.AuditFailed},
		{http.StatusInternalServerError, true, api.AuditStarted},
		{http.StatusGatewayTimeout, false, api.AuditStarted},
		{http.StatusConflict, true, api.AuditRefused},
	} {
		log, _ := openAudit(t)
		ctx, leave := context.WithCancel(t.Context())
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/vms/db/start", nil)
		audited(log, httptest.NewRecorder(), r, operationOf(r), caller{via: api.ViaToken}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if c.leaves {
				leave()
			}
			api.WriteError(w, api.Errorf(c.status, "no"))
		}))
		leave()
		if got := log.List(api.AuditQuery{}); len(got) != 1 || got[0].Outcome != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
