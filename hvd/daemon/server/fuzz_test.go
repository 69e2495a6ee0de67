package server

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
)

// FuzzRequest gives the API any path, query and body. Without the token no request gets further than the page and the login; with it, each
// refusal is JSON.
func FuzzRequest(f *testing.F) {
	for _, seed := range [][3]string{
		{"GET", "/v1/events?since=2026-01-01T00:00:00Z&vm=db", ""},
		{"POST", "/v1/vms", `{"name": "db"}`},
		{"PATCH", "/v1/vms/db/definition", `{"memory_mib": 64}`},
		{"POST", "/v1/vms/db/disks", `{"name": "data", "size_bytes": 4096}`},
		{"POST", "/v1/host/pair", `{"code": "123456"}`},
		{"POST", "/v1/users", `{"name": "anna", "role": "viewer"}`},
		{"POST", "/v1/session", `{"password": "x"}`},
	} {
		f.Add(seed[0], seed[1], []byte(seed[2]))
	}
	f.Fuzz(func(t *testing.T, method, target string, body []byte) {
		for _, stream := range []string{"recording", "vsock", "console", "screen", "content", "import"} { // these wait for a guest or a disk
			if strings.Contains(target, stream) || strings.Contains(target, "%") {
				return
			}
		}
		for _, given := range []string{"", token} {
			r, err := http.NewRequestWithContext(t.Context(), method, "https://host"+target, bytes.NewReader(body))
			if err != nil {
				return
			}
			r.Header.Set("Authorization", "Bearer "+given)
			backend, w := &fake{services: "/nowhere"}, httptest.NewRecorder()
			Handler(Config{Token: token, Operations: opstest.Table(backend), Services: backend.services, Password: func() string { return "" }}).ServeHTTP(w, r)
			if given == "" && len(backend.asked) > 0 {
				t.Fatalf("without a token: %v", backend.asked)
			}
			if w.Code >= http.StatusBadRequest && method != http.MethodHead && strings.HasPrefix(r.URL.Path, "/v1/") && !json.Valid(w.Body.Bytes()) {
				t.Fatalf("%d: %s", w.Code, w.Body)
			}
		}
	})
}

// script is a connection whose client has sent everything already.
type script struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (s *script) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s *script) Write(p []byte) (int, error) { return s.out.Write(p) }

// FuzzPlain: a client that speaks no TLS gets a redirect with the three headers that are ours, or nothing.
func FuzzPlain(f *testing.F) {
	f.Add([]byte("GET / HTTP/1.1\r\nHost: a.example:7443\r\n\r\n"))
	f.Add([]byte("GET http://a%0d%0aX:1/ HTTP/1.1\r\n\r\n"))
	f.Add([]byte{22, 3, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		s := &script{in: bytes.NewReader(b)}
		if _, _ = (&polite{Conn: s}).Read(make([]byte, 16)); s.out.Len() == 0 {
			return
		}
		a, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(s.out.Bytes())), nil)
		if err != nil || bytes.Count(s.out.Bytes(), []byte("\n")) != 5 || !strings.HasPrefix(a.Header.Get("Location"), "https://") {
			t.Fatalf("%q: %v", s.out.Bytes(), err)
		}
	})
}
