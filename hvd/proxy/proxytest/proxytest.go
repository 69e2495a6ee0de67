// Package proxytest checks that a client uses the pair's proxy.
package proxytest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/proxy"
)

// outside is on no LAN. Its port is invalid, so a client that ignores the proxy sends nothing.
const outside = "203.0.113.9:99999"

// Expect fails unless request asks the proxy for the host, with the proxy's login. The proxy refuses.
func Expect(t *testing.T, request func(host string) error) {
	t.Helper()
	var asked atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Host == outside && r.Header.Get("Proxy-Authorization") == "Basic bWU6aHVzaA==")
		w.WriteHeader(http.StatusForbidden)
	}))
	defer s.Close()
	config := filepath.Join(t.TempDir(), "host.json")
	if err := os.WriteFile(proxy.Path(config), fmt.Appendf(nil, `{"url": %q, "user": "me", "password": "hush"}`, s.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	proxy.Use(config) // the file goes with the test, and the proxy with it
	if err := request(outside); err == nil || !asked.Load() {
		t.Errorf("the proxy was asked: %t; error: %v", asked.Load(), err)
	}
}
