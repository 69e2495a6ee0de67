package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func TestAudit(t *testing.T) {
	at, asked := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC), &text{}
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("vm") == "older" {
			api.NotFound(w, r)
			return
		}
		asked.Write([]byte(r.URL.String()))
		answerJSON(w, api.AuditLog{Missing: "the entries of host b are missing", Entries: []api.AuditEntry{
			{At: at, Host: "a", User: "anna", Address: "192.0.2.7", Action: "stop VM db", Outcome: "refused", Error: "it is\toff\x1b"},
			{At: at, Host: "a", Address: "192.0.2.8", Request: "GET /v1/vms", Outcome: "denied", Count: 7, Until: new(at.Add(time.Minute))},
		}})
	}))
	defer s.Close()
	var out, notes bytes.Buffer
	line := "--host " + s.Listener.Addr().String() + " audit "
	err := run(t.Context(), strings.Fields(line+"db --user anna --lines 5 --since 2026-01-02"), nil, &out, &notes)
	const want = `TIME                 HOST  USER       FROM       REQUEST      OUTCOME
2026-01-02 15:04:05  a     anna       192.0.2.7  stop VM db   refused: it is off
2026-01-02 15:04:05  a     (unknown)  192.0.2.8  GET /v1/vms  denied, 7 times until 15:05:05
`
	if err != nil || out.String() != want || notes.String() != "the entries of host b are missing\n" {
		t.Errorf("%v\n%s%s", err, &out, &notes)
	}
	if got := asked.String(); got != "/v1/audit?last=5&since=2026-01-02T00%3A00%3A00Z&user=anna&vm=db" {
		t.Errorf("asked for %s", got)
	}
	if _, err := duet(t, "", strings.Fields(line+"older")...); err == nil || !strings.Contains(err.Error(), "has no audit log") {
		t.Errorf("an older host: %v", err)
	}
}
