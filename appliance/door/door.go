package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/connlimit"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

const (
	// maxConnections is how many each port takes at once. A browser has six.
	maxConnections = 128
	// maxInside is how many of them reach process 1 at once. Each open log is one.
	maxInside = 32
	// maxHeader and maxBody are in bytes. gokrazy's forms have a few hundred.
	maxHeader, maxBody = 16 << 10, 64 << 10
	// patience is how long a client may take to send a request, or to take a part of an answer. An emulated host's handshake takes seconds.
	patience = 30 * time.Second
)

type config struct {
	Password   func() string // empty: nobody gets in
	Plain      func() bool   // says whether plain HTTP is served
	SecurePort string
	Dial       func(context.Context) (net.Conn, error) // to gokrazy
	Log        func(format string, args ...any)
	Patience   time.Duration // 0: patience
}

// door is the handler of both ports.
type door struct {
	config
	inside *httputil.ReverseProxy

	mu       sync.Mutex
	password string
	check    *login.Token // of that password
}

// quiet takes what package http says of clients that go away or speak no TLS: strangers could fill the log with it.
var quiet = log.New(io.Discard, "", 0)

func newDoor(c config) *door {
	if c.Patience == 0 {
		c.Patience = patience
	}
	return &door{config: c, inside: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", "gokrazy" // Host stays: the page's links and its check of origins go by it
			r.Out.Header.Del("Authorization")
		},
		Transport: &http.Transport{
			DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return c.Dial(ctx) },
			MaxConnsPerHost: maxInside, DisableKeepAlives: true,
		},
		ErrorLog: quiet,
	}}
}

// serve answers on l until that fails; with TLS unless cert is nil.
func (d *door) serve(l net.Listener, cert certificate) error {
	s := &http.Server{
		Handler: d, ReadTimeout: d.Patience, WriteTimeout: d.Patience, IdleTimeout: d.Patience, MaxHeaderBytes: maxHeader, ErrorLog: quiet,
	}
	l = connlimit.Listen(l, maxConnections)
	if cert != nil {
		l = tls.NewListener(l, &tls.Config{GetCertificate: cert, MinVersion: tls.VersionTLS12})
	}
	return s.Serve(l)
}

// ServeHTTP implements http.Handler.
func (d *door) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Frame-Options", "DENY") // another site could lay its own buttons over the one that switches the host off
	switch {
	case !private(r):
		http.Error(w, "this page is served only at the host's private addresses", http.StatusForbidden)
	case r.TLS == nil && !d.Plain():
		d.redirect(w, r)
	case d.admit(w, r):
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			d.Log("user gokrazy at %s asks for %s %.100q", r.RemoteAddr, r.Method, r.URL.Path)
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		if stopsDoor(r) {
			http.Error(w, "this program serves the page, so nobody could start it again: restart it instead", http.StatusConflict)
			return
		}
		d.inside.ServeHTTP(&paced{w, d.Patience}, r)
	}
}

// stopsDoor says that a request would stop this program. The request keeps its body.
func stopsDoor(r *http.Request) bool {
	if r.URL.Path != "/stop" {
		return false
	}
	var read bytes.Buffer
	form := r.Clone(r.Context())
	form.Body = io.NopCloser(io.TeeReader(r.Body, &read))
	program := form.FormValue("path")
	r.Body = io.NopCloser(io.MultiReader(&read, r.Body))
	return program == "/user/door"
}

// private says that a request has come to an address that the Internet doesn't reach.
func private(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok {
		return false
	}
	a := local.AddrPort().Addr().Unmap()
	return a.IsPrivate() || a.IsLoopback() || a.IsLinkLocalUnicast() || sharedSpace.Contains(a)
}

// sharedSpace are the addresses of RFC 6598, which gokrazy counts as private, too.
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")

// redirect sends a client to the same place with TLS.
func (d *door) redirect(w http.ResponseWriter, r *http.Request) {
	host := strings.Trim(r.Host, "[]")
	if name, _, err := net.SplitHostPort(r.Host); err == nil {
		host = name
	}
	if host == "" {
		http.Error(w, "ask by https", http.StatusBadRequest)
		return
	}
	to := url.URL{Scheme: "https", Host: strings.TrimSuffix(net.JoinHostPort(host, d.SecurePort), ":443"), Path: r.URL.Path, RawQuery: r.URL.RawQuery}
	status := http.StatusFound
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		status = http.StatusTemporaryRedirect // the client repeats method and body
	}
	http.Redirect(w, r, to.String(), status)
}

// admit checks user and password, and answers if they aren't right.
func (d *door) admit(w http.ResponseWriter, r *http.Request) bool {
	user, given, _ := r.BasicAuth()
	if user != "gokrazy" {
		given = "" // which is never right
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	_, right, wait := d.checker().Check(time.Now(), from.Addr(), given)
	switch {
	case wait > 0:
		late := login.WaitError{For: wait}
		w.Header().Set("Retry-After", strconv.Itoa(late.Seconds()))
		http.Error(w, late.Error(), http.StatusTooManyRequests)
	case !right:
		w.Header().Set("WWW-Authenticate", `Basic realm="gokrazy"`)
		http.Error(w, "log in as user gokrazy, with the host's password", http.StatusUnauthorized)
	}
	return right
}

// checker is that of the password as it is now.
func (d *door) checker() *login.Token {
	password := d.Password()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.check == nil || password != d.password {
		d.password, d.check = password, login.NewToken(password)
	}
	return d.check
}

// paced gives each write its own time limit: a log is sent for as long as somebody looks at it.
type paced struct {
	http.ResponseWriter
	limit time.Duration
}

func (p *paced) Write(b []byte) (int, error) {
	if err := http.NewResponseController(p.ResponseWriter).SetWriteDeadline(time.Now().Add(p.limit)); err != nil {
		return 0, err
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap lets the proxy flush.
func (p *paced) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// certificate chooses the certificate for a connection.
type certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
