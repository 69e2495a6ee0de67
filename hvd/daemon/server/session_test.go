package server

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

// visitor is a browser that keeps the session's cookie.
type visitor struct {
	t      *testing.T
	h      http.Handler
	cookie *http.Cookie
}

func (v *visitor) do(method, path, body string, headers ...string) (status int, answer string) {
	v.t.Helper()
	r := httptest.NewRequest(method, "https://192.0.2.10:7443"+path, strings.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if v.cookie != nil {
		r.AddCookie(v.cookie)
	}
	w := httptest.NewRecorder()
	v.h.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		v.cookie = c
	}
	return w.Code, w.Body.String()
}

func TestSession(t *testing.T) {
	f, password := &fake{}, "abcd"
	f.guest = func() (net.Conn, error) {
		here, there := net.Pipe()
		t.Cleanup(func() { there.Close() })
		return here, nil
	}
	v := &visitor{t: t, h: Handler(Config{Operations: opstest.Table(f), Token: token, Password: func() string { return password }})}
	if status, _ := v.do("GET", "/v1/status", ""); status != http.StatusUnauthorized {
		t.Errorf("without a session: status %d", status)
	}
	for _, c := range []struct {
		body, header string
		status       int
		line         string
	}{
		{`{"password": "wrong"}`, pageHeader, 403, "wrong password"},
		{`{"password": `, pageHeader, 400, "the body must be"},
		{`{"password": "abcd"}`, "X-Other", 403, "sessions are for the web UI"},
	} {
		if status, answer := v.do("POST", "/v1/session", c.body, c.header, "1"); status != c.status || !strings.Contains(answer, c.line) || v.cookie != nil {
			t.Errorf("%s: status %d, %s, cookie %v", c.body, status, answer, v.cookie)
		}
	}
	if status, answer := v.do("POST", "/v1/session", `{"password": "abcd"}`, pageHeader, "1"); status != http.StatusOK {
		t.Fatalf("login: status %d, %s", status, answer)
	}
	c := v.cookie
	if c.Name != "__Host-duet" || !c.Secure || !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Path != "/" || c.Domain != "" {
		t.Errorf("the cookie is %v", c)
	}
	if status, answer := v.do("GET", "/v1/status", ""); status != http.StatusOK || !strings.Contains(answer, "All is well") {
		t.Errorf("with a session: status %d, %s", status, answer)
	}

	// Another site can have the browser send the cookie, at worst, and never the header.
	for _, method := range []string{"POST", "PUT", "DELETE", "PATCH"} {
		if status, _ := v.do(method, "/v1/vms/db/start", "", "Origin", "https://evil.example", "Content-Type", "text/plain"); status != http.StatusUnauthorized {
			t.Errorf("%s of another site: status %d", method, status)
		}
	}
	if status, answer := v.do("OPTIONS", "/v1/vms/db/start", "", "Origin", "https://evil.example", "Access-Control-Request-Headers", pageHeader); status != http.StatusUnauthorized {
		t.Errorf("a preflight request: status %d, %s", status, answer)
	}
	if len(f.asked) != 0 {
		t.Fatalf("another site had the host do %q", f.asked)
	}
	if status, _ := v.do("GET", "/v1/vms/db/console", "", "Origin", "https://evil.example", "Connection", "Upgrade", "Upgrade", "websocket",
		"Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "MDEyMzQ1Njc4OWFiY2RlZg=="); status != http.StatusForbidden {
		t.Errorf("a console for another site: status %d", status)
	}
	f.asked = nil
	if status, _ := v.do("POST", "/v1/vms/db/start", "", pageHeader, "1"); status != http.StatusOK || len(f.asked) != 1 {
		t.Errorf("the page's own request: status %d, %q", status, f.asked)
	}

	if status, _ := v.do("DELETE", "/v1/session", "", pageHeader, "1"); status != http.StatusOK || v.cookie.MaxAge >= 0 {
		t.Errorf("log out: status %d, cookie %v", status, v.cookie)
	}
	v.cookie = c
	if status, _ := v.do("GET", "/v1/status", ""); status != http.StatusUnauthorized {
		t.Errorf("after the log-out: status %d", status)
	}
}

func TestGuessing(t *testing.T) {
	password := ""
	log, _ := openAudit(t)
	v := &visitor{t: t, h: Handler(Config{Operations: opstest.Table(&fake{}), Token: token, Password: func() string { return password }, Audit: log})}
	if status, answer := v.do("POST", "/v1/session", `{"password": ""}`, pageHeader, "1"); status != http.StatusServiceUnavailable || !strings.Contains(answer, "has no password") {
		t.Errorf("without a password: status %d, %s", status, answer)
	}
	password = "abcd"
	for range login.Tries {
		v.do("POST", "/v1/session", `{"password": "guess"}`, pageHeader, "1")
	}
	if e := log.List(api.AuditQuery{Last: 1})[0]; e.Count != login.Tries || e.Address != "192.0.2.1" || e.Outcome != api.AuditDenied {
		t.Errorf("the audit log has %+v", e)
	}
	if status, answer := v.do("POST", "/v1/session", `{"password": "abcd"}`, pageHeader, "1"); status != http.StatusTooManyRequests || !strings.Contains(answer, "try again in") {
		t.Errorf("after %d guesses: status %d, %s", login.Tries, status, answer)
	}
}

// TestPlain has a browser that wasn't told of TLS.
func TestPlain(t *testing.T) {
	addr, _ := serve(t, &fake{}, token)
	c := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	a, err := c.Get("http://" + addr + "/x")
	if err != nil {
		t.Fatal(err)
	}
	a.Body.Close()
	if a.StatusCode != http.StatusTemporaryRedirect || a.Header.Get("Location") != "https://"+addr+"/" {
		t.Errorf("status %d, to %s", a.StatusCode, a.Header.Get("Location"))
	}
	for _, text := range []string{"GARBAGE\r\n\r\n", strings.Repeat("\x00", 100), strings.Repeat("A", 1<<20)} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		go io.WriteString(conn, text)
		if b, _ := io.ReadAll(conn); strings.Contains(string(b), "Location") {
			t.Errorf("%.10q is answered with %s", text, b)
		}
		conn.Close()
	}
}
