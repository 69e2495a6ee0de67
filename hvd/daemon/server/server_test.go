package server

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops/opstest"
	"github.com/duet-ft/duet/hvd/hostkey"
)

// serve runs a server until the test ends.
func serve(t *testing.T, f *fake, token string) (addr string, key ed25519.PrivateKey) {
	t.Helper()
	return serveBackend(t, f, f.services, token)
}

func serveBackend(t *testing.T, b any, services, token string) (addr string, key ed25519.PrivateKey) {
	t.Helper()
	return serveConfig(t, Config{Token: token, Operations: opstest.Table(b), Services: services})
}

func serveConfig(t *testing.T, cfg Config) (addr string, key ed25519.PrivateKey) {
	t.Helper()
	key = hostkey.New()
	cert, err := hostkey.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	cfg.Certificate, cfg.Log = cert, func(line string) { t.Log(line) }
	go func() { done <- Serve(ctx, l, cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	return l.Addr().String(), key
}

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestResources(t *testing.T) {
	f := &fake{}
	addr, key := serve(t, f, token)
	c := api.Dial(api.Config{Address: addr, Token: token, Fingerprint: api.Fingerprint(public(key))})
	defer c.Close()
	ctx := deadline(t)
	if h, err := c.Host(ctx); err != nil || h.Name != "a" {
		t.Errorf("Host: %+v, %v", h, err)
	}
	if list, err := c.VMs(ctx); err != nil || len(list) != 1 {
		t.Errorf("VMs: %+v, %v", list, err)
	}
	if v, err := c.VM(ctx, "db"); err != nil || v.Role != "primary" {
		t.Errorf("VM: %+v, %v", v, err)
	}
	if v, err := c.Create(ctx, map[string]string{"name": "new"}); err != nil || v.Name != "new" {
		t.Errorf("Create: %+v, %v", v, err)
	}
	if def, err := c.Definition(ctx, "db"); err != nil || string(def) != `{"name":"db"}` {
		t.Errorf("Definition: %s, %v", def, err)
	}
	if def, err := c.Redefine(ctx, "db", []byte("{\n}")); err != nil || string(def) != `{"name":"db","memory_mib":4096}` {
		t.Errorf("Redefine: %s, %v", def, err)
	}
	if text, err := c.Console(ctx, "db"); err != nil || string(text) != "login: " {
		t.Errorf("Console: %q, %v", text, err)
	}
	for _, act := range []func(context.Context, string) error{c.Start, c.Shutdown, c.ForceStart} {
		if err := act(ctx, "db"); err != nil {
			t.Error(err)
		}
	}
	if list, err := c.Events(ctx); err != nil || list == nil || len(list) != 0 {
		t.Errorf("Events: %#v, %v", list, err)
	}
	for _, bad := range []struct {
		err    error
		status int
		line   string
	}{
		{second(c.VM(ctx, "a/b c")), 404, `there is no VM "a/b c"`},
		{c.Stop(ctx, "db"), 409, "it is off already"},
		{c.Delete(ctx, "db"), 500, "the disk is on fire"},
		{second(c.Protect(ctx, "db")), 503, "no volume"},
		{second(c.Pair(ctx, " ")), 400, "the pairing code is empty: the other host's screen shows it"}, // and none is shown here
		{second(c.EventsSince(ctx, time.Date(12345, 1, 1, 0, 0, 0, 0, time.UTC), "")), 400, `since="12345-01-01T00:00:00Z": expected a time such as 2026-01-02T15:04:05Z`},
	} {
		var e *api.Error
		if !errors.As(bad.err, &e) || e.Status != bad.status || e.Line != bad.line {
			t.Errorf("error %#v, want status %d, %q", bad.err, bad.status, bad.line)
		}
	}
	want := `create {"name":"new"}|definition db|redefine db {` + "\n" + `}|GET db /console|POST db /start|POST db /shutdown|POST db /force-start|POST db /stop|delete db|protect db true`
	if got := strings.Join(f.asked, "|"); got != want {
		t.Errorf("the backend was asked for\n%s, want\n%s", got, want)
	}
}

func second[T any](_ T, err error) error { return err }

func TestAuthorization(t *testing.T) {
	f := &fake{guest: func() (net.Conn, error) { return nil, errors.New("reached") }}
	addr, key := serve(t, f, token)
	ctx := deadline(t)
	for _, wrong := range []string{"", "s3cre", "s3crets", "S3CRET", strings.Repeat("x", 5000)} {
		c := api.Dial(api.Config{Address: addr, Token: wrong})
		var e *api.Error
		for _, err := range []error{second(c.Host(ctx)), c.Start(ctx, "db"), second(c.Vsock(ctx, "db", 1)), second(c.Create(ctx, 1))} {
			if !errors.As(err, &e) || e.Status != http.StatusUnauthorized {
				t.Errorf("token %.10q: %v", wrong, err)
			}
		}
		c.Close()
	}
	if len(f.asked) != 0 {
		t.Errorf("the backend was asked without a token: %q", f.asked)
	}
	other := api.Dial(api.Config{Address: addr, Token: token, Fingerprint: api.Fingerprint(public(hostkey.New()))})
	defer other.Close()
	for _, err := range []error{second(other.Host(ctx)), second(other.Vsock(ctx, "db", 1))} {
		if err == nil || !strings.Contains(err.Error(), api.Fingerprint(public(key))) {
			t.Errorf("another fingerprint: %v, want the host's in the error", err)
		}
	}
	r, err := http.NewRequestWithContext(ctx, "GET", "http://x/v1/host", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Basic "+token)
	w := &recorder{head: http.Header{}}
	Handler(Config{Token: token, Operations: opstest.Table(f)}).ServeHTTP(w, r)
	if w.status != http.StatusUnauthorized {
		t.Errorf("another scheme: status %d", w.status)
	}
}

type recorder struct {
	head   http.Header
	status int
	body   bytes.Buffer
}

func (r *recorder) Header() http.Header         { return r.head }
func (r *recorder) WriteHeader(status int)      { r.status = status }
func (r *recorder) Write(p []byte) (int, error) { return r.body.Write(p) }

func TestBadRequests(t *testing.T) {
	h := Handler(Config{Operations: opstest.Table(&fake{})})
	for _, c := range []struct {
		method, path, body string
		status             int
		line               string
	}{
		{"GET", "/v1/", "", 404, "there is no GET /v1/"},
		{"GET", "/nothing.js", "", 404, "there is no /nothing.js here: the web UI is at /, and the API below /v1"},
		{"POST", "/", "", 405, "/ can only be read"},
		{"PUT", "/v1/host", "", 404, "there is no PUT /v1/host"},
		{"POST", "/v1/vms/db/explode", "", 404, `a VM can be told to force-start, shutdown, start, stop, switchover, test-failover, and not to "explode"`},
		{"GET", "/v1/vms/db/vsock/x", "", 400, `vsock port "x": expected 0 to 4294967295`},
		{"GET", "/v1/vms/db/vsock/4294967296", "", 400, `vsock port "4294967296": expected 0 to 4294967295`},
		{"GET", "/v1/vms/db/vsock/1", "", 426, "this is a stream: ask with Connection: Upgrade and Upgrade: vsock"},
		{"POST", "/v1/vms", strings.Repeat("x", maxBody+1), 400, "request: http: request body too large"},
	} {
		r, err := http.NewRequest(c.method, "http://x"+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		w := &recorder{head: http.Header{}}
		h.ServeHTTP(w, r)
		var e struct{ Error string }
		if err := json.Unmarshal(w.body.Bytes(), &e); err != nil || w.status != c.status || e.Error != c.line {
			t.Errorf("%s %s: status %d, %q (%v), want %d, %q", c.method, c.path, w.status, e.Error, err, c.status, c.line)
		}
	}
}

// pipe is a connection of Unix sockets, so that it can be closed half.
func pipe(t *testing.T) (a, b net.Conn) {
	t.Helper()
	l, err := net.Listen("unix", t.TempDir()+"/s")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if a, err = net.Dial("unix", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

func TestStream(t *testing.T) {
	here, guest := pipe(t)
	f := &fake{guest: func() (net.Conn, error) { return here, nil }}
	addr, _ := serve(t, f, token)
	ctx, cancel := context.WithCancel(deadline(t))
	conn, err := api.Dial(api.Config{Address: addr, Token: token}).Vsock(ctx, "db", 1024)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cancel() // bounds only the way to the stream
	big := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	go func() {
		b, _ := io.ReadAll(guest)
		guest.Write(b)
		guest.Write([]byte("end"))
		guest.Close()
	}()
	if _, err := conn.Write(big); err != nil {
		t.Fatal(err)
	}
	// The guest sees the end of what comes, and answers only then.
	if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	if err != nil || !bytes.Equal(got, append(big, "end"...)) {
		t.Errorf("%d bytes came back (%v), want %d", len(got), err, len(big)+3)
	}
	if len(f.asked) != 1 || f.asked[0] != "vsock db 1024" {
		t.Errorf("the backend was asked for %q", f.asked)
	}
}

// TestConsoleStream upgrades the resource that also has the last output.
func TestConsoleStream(t *testing.T) {
	here, guest := pipe(t)
	f := &fake{guest: func() (net.Conn, error) { return here, nil }}
	addr, _ := serve(t, f, token)
	conn, err := api.Dial(api.Config{Address: addr, Token: token}).OpenConsole(deadline(t), "db")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "ls")
	b := make([]byte, 2)
	if _, err := io.ReadFull(guest, b); err != nil || string(b) != "ls" {
		t.Errorf("the guest got %q (%v)", b, err)
	}
	guest.Close()
	if b, err := io.ReadAll(conn); err != nil || len(b) != 0 {
		t.Errorf("after the guest's end: %q, %v", b, err)
	}
	if len(f.asked) != 1 || f.asked[0] != "console db" {
		t.Errorf("the backend was asked for %q", f.asked)
	}
	r, err := http.NewRequest("GET", "http://x/v1/vms/db/console", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Upgrade", "vsock")
	r.Header.Set("Connection", "upgrade")
	w := &recorder{head: http.Header{}}
	Handler(Config{Operations: opstest.Table(f)}).ServeHTTP(w, r)
	if w.status != http.StatusUpgradeRequired {
		t.Errorf("another protocol: status %d", w.status)
	}
}

// TestStreamOfBytesTooEarly sends bytes for the guest in one piece with the request.
func TestStreamOfBytesTooEarly(t *testing.T) {
	here, guest := pipe(t)
	addr, _ := serve(t, &fake{guest: func() (net.Conn, error) { return here, nil }}, "")
	conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET /v1/vms/db/vsock/5 HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: vsock\r\n\r\nearly")
	b := make([]byte, 5)
	guest.SetDeadline(time.Now().Add(5 * time.Minute))
	if _, err := io.ReadFull(guest, b); err != nil || string(b) != "early" {
		t.Errorf("the guest got %q (%v)", b, err)
	}
}

func TestStreamEndsWithServer(t *testing.T) {
	here, guest := pipe(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cert, err := hostkey.Certificate(hostkey.New())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	f := &fake{guest: func() (net.Conn, error) { return here, nil }}
	go Serve(ctx, l, Config{Certificate: cert, Operations: opstest.Table(f), Log: func(string) {}})
	conn, err := api.Dial(api.Config{Address: l.Addr().String()}).Vsock(deadline(t), "db", 1)
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	for _, c := range []net.Conn{conn, guest} {
		c.SetDeadline(time.Now().Add(5 * time.Minute))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the server's end: %v", err)
		}
	}
}

func TestStreamRefused(t *testing.T) {
	f := &fake{guest: func() (net.Conn, error) { return nil, api.Errorf(502, "nothing listens") }}
	addr, _ := serve(t, f, "")
	_, err := api.Dial(api.Config{Address: addr}).Vsock(deadline(t), "db", 1)
	var e *api.Error
	if !errors.As(err, &e) || e.Status != 502 || e.Line != "nothing listens" {
		t.Errorf("error %v", err)
	}
}

// TestTooManyConnections fills the server, for which a machine needs many addresses, and finds room again once one is closed.
func TestTooManyConnections(t *testing.T) {
	addr, _ := serve(t, &fake{}, "")
	var open []net.Conn
	defer func() {
		for _, c := range open {
			c.Close()
		}
	}()
	hold := func(from byte, n int) {
		t.Helper()
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, from)}}
		for range n { // that say nothing: on a busy machine handshakes would outlast headerTimeout
			c, err := d.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, c)
		}
	}
	for from := range byte(3) { // as a machine with an IPv4 address and two of IPv6
		hold(2+from, MaxConnections)
		if c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true}); err != nil {
			t.Fatalf("%d addresses have locked the others out: %v", from+1, err)
		} else {
			c.Close()
		}
	}
	for from := range byte(20) {
		hold(5+from, 20)
	}
	if c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true}); err == nil {
		c.Close()
		t.Fatalf("connection %d was served", MaxConnections+1)
	}
	open[0].Close()
	ctx := deadline(t)
	c := api.Dial(api.Config{Address: addr})
	defer c.Close()
	for {
		_, err := c.Host(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("no room after a connection was closed: %v", err)
		}
	}
}
