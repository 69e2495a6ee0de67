package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

// TestTypedRequests sends what people type behind curl -d, and what programs of any release send.
func TestTypedRequests(t *testing.T) {
	h := Handler(Config{Operations: opstest.Table(&fake{}), Log: func(string) {}})
	for body, want := range map[string]string{
		`{"size_bytes": 4096}`:              `"doing":"add 4096"`,
		`{"size_bytes": 4096, "later": 1}`:  `"doing":"add 4096"`,
		`{"size_bytes": "20G"}`:             `"doing":"add 21474836480"`,
		`{"size_bytes": "20GB"}`:            `"doing":"add 21474836480"`,
		`{"size_bytes": 4096,}`:             "request: line 1, column 20: there is a comma before the closing bracket: remove it",
		`{"size_bytes": true}`:              "size_bytes is true, and must be a whole number, without quotes, for example 21474836480",
		"\xff\xfe{\x00}\x00":                `"doing":"add 0"`,
		strings.Repeat(" ", maxBody) + "{}": "request: http: request body too large",
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/vms/db/disks/root", strings.NewReader(body)))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%.60q: %d %s, want %q", body, w.Code, w.Body, want)
		}
	}
}
