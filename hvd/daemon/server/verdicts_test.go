package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// TestVerdicts makes each request of the golden file as each kind of caller. This test wrote the
// file on 0.2.0. Don't change its lines; add the one that it prints for a new route.
func TestVerdicts(t *testing.T) {
	golden, err := os.ReadFile("testdata/verdicts.txt")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for line := range strings.Lines(string(golden)) {
		if words := strings.Fields(line); words[0] != "#" {
			line = verdicts(t, words[0], words[1])
		}
		got.WriteString(line)
	}
	for _, r := range allRoutes() {
		if !strings.Contains(got.String(), "\n"+r[0]+" "+r[1]+" ") {
			got.WriteString(verdicts(t, r[0], r[1]))
		}
	}
	if d := cmp.Diff(string(golden), got.String()); d != "" {
		t.Errorf("(-was +is):\n%s", d)
	}
}

// verdicts says who may make a request, and what the audit log then has of an operator.
func verdicts(t *testing.T, method, target string) string {
	log, partner := audit.Open(t.TempDir(), func(string) {}), public(hostkey.New())
	defer log.Close()
	cfg := Config{
		Operations: opstest.Table(&fake{}), Token: token, Users: twoUsers(t), Sessions: login.New(func() string { return "abcd" }),
		Partner: func() ed25519.PublicKey { return partner }, Services: t.TempDir(), Log: func(string) {},
	}
	cfg.Sessions.Users = cfg.Users
	local, recorded := cfg, cfg
	local.Token, recorded.Audit = "", log
	ask := func(h http.Handler, key ed25519.PublicKey, header ...string) string {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, target, nil)
		for ; len(header) > 0; header = header[2:] {
			r.Header.Set(header[0], header[1])
		}
		if key != nil {
			r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{PublicKey: key}}}
		}
		func() {
			defer func() { _ = recover() }() // the fake has no guests: a request that gets there has passed
			h.ServeHTTP(w, r)
		}()
		if w.Code == http.StatusUnauthorized || w.Code == http.StatusForbidden {
			return fmt.Sprint(" ", w.Code)
		}
		return " ok"
	}
	h := Handler(cfg)
	line := method + " " + target + " |" + ask(h, nil) + ask(h, public(hostkey.New())) + ask(h, partner) + ask(Handler(local), nil) + " |"
	for _, secret := range []string{"wrong", viewerToken, token} {
		line += ask(h, nil, "Authorization", "Bearer "+secret)
	}
	line += ask(Handler(recorded), nil, "Authorization", "Bearer "+operatorToken)
	for _, secret := range []string{viewerToken, operatorToken, "abcd"} {
		name, err := cfg.Sessions.Enter(time.Now(), addressOf(httptest.NewRequest("GET", "/", nil)), secret)
		if err != nil {
			t.Fatal(err)
		}
		cookie := cookieName + "=" + name
		line += " |" + ask(h, nil, "Cookie", cookie) + ask(h, nil, "Cookie", cookie, "Upgrade", "websocket") + ask(h, nil, "Cookie", cookie, pageHeader, "1")
	}
	for _, e := range log.List(api.AuditQuery{}) {
		line += fmt.Sprintf(" | %q %q", e.VM, e.Action)
	}
	return line + "\n"
}
