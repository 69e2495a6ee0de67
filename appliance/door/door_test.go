package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// house is a door before a server that plays gokrazy.
type house struct {
	plain, secure string // addresses
	password      atomic.Value
	allowPlain    atomic.Bool
	reached       atomic.Int64
}

func newHouse(t *testing.T, patience time.Duration, inside http.HandlerFunc) *house {
	t.Helper()
	h := &house{}
	h.password.Store("secret")
	gokrazy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.reached.Add(1); inside(w, r) }))
	t.Cleanup(gokrazy.Close)
	cert, err := hostkey.BrowserCertificate(hostkey.New())
	if err != nil {
		t.Fatal(err)
	}
	var both [2]net.Listener
	for i := range both {
		if both[i], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { both[i].Close() })
	}
	h.plain, h.secure = both[0].Addr().String(), both[1].Addr().String()
	_, port, _ := net.SplitHostPort(h.secure)
	d := newDoor(config{
		Password: func() string { return h.password.Load().(string) }, Plain: h.allowPlain.Load, SecurePort: port, Log: func(string, ...any) {}, Patience: patience,
		Dial: func(context.Context) (net.Conn, error) { return net.Dial("tcp", gokrazy.Listener.Addr().String()) },
	})
	go d.serve(both[0], nil)
	go d.serve(both[1], givenOr(&cert, t.TempDir()))
	return h
}

func echo(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.Method, " ", r.Host, r.URL.Path, " ", r.FormValue("path"), r.Header.Get("Authorization"))
}

var anyCertificate = &tls.Config{InsecureSkipVerify: true}

// ask sends a request from an address of this computer, and follows redirects.
func ask(t *testing.T, from, method, at, user, password string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, at, strings.NewReader("path=/user/hvd"))
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth(user, password)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	c := http.Client{Transport: &http.Transport{TLSClientConfig: anyCertificate, DialContext: dialer.DialContext, DisableKeepAlives: true}}
	a, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	body, err := io.ReadAll(a.Body)
	if err != nil {
		t.Fatal(err)
	}
	return a, string(body)
}

const here, neighbour = "127.0.0.1", "127.0.0.2"

func TestPlainLeadsToTLS(t *testing.T) {
	h := newHouse(t, 0, echo)
	for method, want := range map[string]string{"GET": "GET " + h.secure + "/restart ", "POST": "POST " + h.secure + "/restart /user/hvd"} {
		a, body := ask(t, here, method, "http://"+h.plain+"/restart", "gokrazy", "secret")
		if body != want || a.TLS == nil || a.Header.Get("X-Frame-Options") != "DENY" {
			t.Errorf("%s: %q, want %q; %v", method, body, want, a.Header)
		}
	}
	h.allowPlain.Store(true)
	if a, body := ask(t, here, "GET", "http://"+h.plain+"/", "gokrazy", "secret"); a.TLS != nil || body != "GET "+h.plain+"/ " {
		t.Errorf("with plain_http: %q", body)
	}
	if a, _ := ask(t, here, "GET", "http://"+h.plain+"/", "gokrazy", "wrong"); a.StatusCode != http.StatusUnauthorized {
		t.Errorf("with plain_http and a wrong password: %s", a.Status)
	}
}

func TestDoorStays(t *testing.T) {
	h := newHouse(t, 0, echo)
	if _, body := ask(t, here, "POST", "https://"+h.secure+"/stop", "gokrazy", "secret"); !strings.HasSuffix(body, "/stop /user/hvd") {
		t.Errorf("another program is stopped: %q", body)
	}
	c := http.Client{Transport: &http.Transport{TLSClientConfig: anyCertificate, DisableKeepAlives: true}}
	a, err := c.PostForm("https://gokrazy:secret@"+h.secure+"/stop", url.Values{"path": {"/user/door"}})
	if err != nil {
		t.Fatal(err)
	}
	if a.Body.Close(); a.StatusCode != http.StatusConflict || h.reached.Load() != 1 {
		t.Errorf("the door is stopped: %s", a.Status)
	}
}

func TestPassword(t *testing.T) {
	h := newHouse(t, 0, echo)
	status := func(from, user, password string) int {
		a, _ := ask(t, from, "GET", "https://"+h.secure+"/", user, password)
		return a.StatusCode
	}
	if got := status(here, "root", "secret"); got != http.StatusUnauthorized {
		t.Errorf("another user: %d", got)
	}
	for n := range login.Tries {
		if got := status(here, "gokrazy", fmt.Sprint("guess", n)); got != http.StatusUnauthorized {
			t.Fatalf("guess %d: %d", n, got)
		}
	}
	refused := false
	for n := 0; n < login.Tries && !refused; n++ { // a slow computer has got a try back meanwhile
		refused = status(here, "gokrazy", fmt.Sprint("more", n)) == http.StatusTooManyRequests
	}
	if !refused || h.reached.Load() != 0 {
		t.Errorf("guesses are slowed down: %v; %d have reached gokrazy", refused, h.reached.Load())
	}
	if got := status(neighbour, "gokrazy", "secret"); got != http.StatusOK {
		t.Errorf("another computer: %d", got)
	}
	h.password.Store("")
	if got := status(neighbour, "gokrazy", ""); got != http.StatusUnauthorized {
		t.Errorf("a host without a password: %d", got)
	}
}

// TestSilentConnections: none of them reaches process 1, and another computer gets in.
func TestSilentConnections(t *testing.T) {
	h := newHouse(t, time.Hour, echo)
	for range 4 * maxConnections {
		conn, err := net.Dial("tcp", h.secure)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	if a, _ := ask(t, neighbour, "GET", "https://"+h.secure+"/", "gokrazy", "secret"); a.StatusCode != http.StatusOK || h.reached.Load() != 1 {
		t.Errorf("%s, and gokrazy was asked %d times", a.Status, h.reached.Load())
	}
}

func TestSilenceEnds(t *testing.T) {
	h := newHouse(t, 100*time.Millisecond, echo)
	for _, at := range []string{h.plain, h.secure} {
		conn, err := net.Dial("tcp", at)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.ReadAll(conn); err != nil { // it returns when the door has closed the connection
			t.Error(err)
		}
	}
}

// TestLog: a log goes on for longer than any time limit, until its reader reads no more.
func TestLog(t *testing.T) {
	const patience = 2 * time.Second
	ended := make(chan struct{})
	h := newHouse(t, patience, func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		w.Header().Set("Content-Type", "text/event-stream")
		http.NewResponseController(w).Flush()
		select {
		case <-time.After(patience * 3 / 2):
		case <-r.Context().Done():
			return
		}
		for err := error(nil); err == nil; {
			_, err = fmt.Fprintln(w, strings.Repeat("x", 1<<10))
		}
	})
	r, _ := http.NewRequestWithContext(t.Context(), "GET", "https://"+h.secure+"/log", nil)
	r.SetBasicAuth("gokrazy", "secret")
	a, err := (&http.Transport{TLSClientConfig: anyCertificate}).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if _, err := bufio.NewReader(a.Body).ReadString('\n'); err != nil {
		t.Errorf("the first line after a silence: %v", err)
	}
	<-ended
}

func TestOnlyPrivate(t *testing.T) {
	for address, want := range map[string]bool{"10.1.2.3": true, "fe80::1": true, "fd00::1": true, "100.64.0.1": true, "192.0.2.1": false, "2001:db8::1": false} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(address)})
		if got := private((&http.Request{}).WithContext(ctx)); got != want {
			t.Errorf("%s: %v", address, got)
		}
	}
}

// FuzzRedirect: whatever a client sends, it is led to TLS at the name that it has asked for, or refused.
func FuzzRedirect(f *testing.F) {
	f.Add("GET /status?path=/user/hvd HTTP/1.1\r\nHost: a.example:80\r\n\r\n")
	f.Add("POST //elsewhere.example/ HTTP/1.1\r\nHost: [fd00::1]\r\n\r\n")
	f.Add("GET / HTTP/1.0\r\n\r\n")
	f.Fuzz(func(t *testing.T, request string) {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(request)))
		if err != nil {
			return
		}
		w := httptest.NewRecorder()
		newDoor(config{SecurePort: "443"}).redirect(w, r)
		to := w.Header().Get("Location")
		if w.Code != http.StatusBadRequest && !strings.HasPrefix(to, "https://") || strings.ContainsAny(to, "\r\n") {
			t.Fatalf("%d, to %q", w.Code, to)
		}
		if u, err := url.Parse(to); err == nil && (u.User != nil || !strings.Contains(r.Host, u.Hostname())) {
			t.Fatalf("host %q is led to %q", r.Host, to)
		}
	})
}

func TestCertificateChangesAtOnce(t *testing.T) {
	dir, own := t.TempDir(), new(tls.Certificate)
	choose := givenOr(own, dir)
	if got, _ := choose(nil); got != own {
		t.Error("without a file it isn't the host's own")
	}
	given, err := hostkey.BrowserCertificate(hostkey.New())
	key, keyErr := x509.MarshalPKCS8PrivateKey(given.PrivateKey)
	if err := errors.Join(err, keyErr,
		os.WriteFile(filepath.Join(dir, hostkey.CertificateFile), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: given.Certificate[0]}), 0o600),
		os.WriteFile(filepath.Join(dir, hostkey.CertificateKeyFile), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	if got, _ := choose(nil); got == own {
		t.Error("the owner's isn't used")
	}
}
