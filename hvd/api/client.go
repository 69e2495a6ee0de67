package api

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// ServerName is the name that programs ask a host for, at whatever address: they get the certificate of its key, and
// browsers another one.
const ServerName = "duet"

// connectTimeout and handshakeTimeout bound a connection's beginning, beside the context of the request: a host that is off must
// not take as long as a host that works.
const (
	connectTimeout   = 5 * time.Second
	handshakeTimeout = 10 * time.Second
)

// Config says which host to talk to.
type Config struct {
	// Address is "host:port", or that of the host's page, as its screen shows it; Port is added when it is missing.
	Address string
	// Token is the one of the host's host.json.
	Token string
	// Fingerprint pins the host's key: 64 hex digits, see Fingerprint. When it is empty any key is accepted, so whoever
	// is in between learns the token: for networks that are trusted.
	Fingerprint string
	// Certificate, if not nil, is shown to the host: a partner's is a credential, see hvd/daemon/server.
	Certificate *tls.Certificate
	// DialContext connects to the host; nil means net.Dialer's.
	DialContext func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client talks to one host. Its methods may be called concurrently, wait as long as their context says, and fail with
// one line: an *Error when it's the host's.
type Client struct {
	cfg  Config
	tls  *tls.Config
	http *http.Client

	session *http.Cookie // see OpenSession
}

// ErrOtherHost says that the host's key isn't the one of Config.Fingerprint.
var ErrOtherHost = errors.New("this is another host")

// Fingerprint is what a client pins of a host's key: SHA-256 over the certificate's SubjectPublicKeyInfo (RFC 5280,
// section 4.1.2.7; RFC 8410), in hex.
func Fingerprint(key ed25519.PublicKey) string {
	spki, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		panic(err) // of an Ed25519 key it never fails
	}
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}

// Dial makes a client. It doesn't connect: the first request does.
func Dial(cfg Config) *Client {
	cfg.Address = strings.TrimSpace(cfg.Address)
	for _, scheme := range []string{"https://", "http://"} { // people copy it from a browser, which has been sent on to https
		if n := len(scheme); len(cfg.Address) > n && strings.EqualFold(cfg.Address[:n], scheme) {
			cfg.Address = cfg.Address[n:]
		}
	}
	cfg.Address, _, _ = strings.Cut(cfg.Address, "/")
	if _, _, err := net.SplitHostPort(cfg.Address); err != nil {
		cfg.Address = net.JoinHostPort(strings.Trim(cfg.Address, "[]"), strconv.Itoa(Port))
	}
	if cfg.DialContext == nil {
		cfg.DialContext = (&net.Dialer{Timeout: connectTimeout}).DialContext
	}
	c := &Client{cfg: cfg}
	c.tls = &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: ServerName,
		NextProtos: []string{"http/1.1"},
		// No authority signs a host's certificate: its key is compared instead.
		InsecureSkipVerify: true,
		VerifyConnection:   c.verify,
	}
	if cfg.Certificate != nil {
		c.tls.Certificates = []tls.Certificate{*cfg.Certificate}
	}
	c.http = &http.Client{
		Transport: &http.Transport{
			DialContext:         DialAnswered(cfg.DialContext),
			TLSClientConfig:     c.tls,
			TLSHandshakeTimeout: handshakeTimeout,
			MaxIdleConns:        4,
			MaxConnsPerHost:     16,
			IdleConnTimeout:     time.Minute,
			// An image is sent when the host has taken the request.
			ExpectContinueTimeout: handshakeTimeout,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return c
}

// Close closes the connections that are idle.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func (c *Client) verify(s tls.ConnectionState) error {
	if c.cfg.Fingerprint == "" {
		return nil
	}
	if got := fingerprintOf(s); !strings.EqualFold(got, c.cfg.Fingerprint) {
		return fmt.Errorf("%w: its key's fingerprint is %s (that of its certificate is for browsers)", ErrOtherHost, got)
	}
	return nil
}

func fingerprintOf(s tls.ConnectionState) string {
	sum := sha256.Sum256(s.PeerCertificates[0].RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// HostFingerprint connects to the host and returns the fingerprint of its key. It sends no request.
func (c *Client) HostFingerprint(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout+handshakeTimeout)
	defer cancel()
	raw, err := c.cfg.DialContext(ctx, "tcp", c.cfg.Address)
	if err != nil {
		return "", c.failure(err)
	}
	conn := tls.Client(raw, c.tls)
	defer conn.Close()
	if err := conn.HandshakeContext(ctx); err != nil {
		return "", c.failure(err)
	}
	return fingerprintOf(conn.ConnectionState()), nil
}

// Through returns a client whose requests go through rt, which can pass each one to the RoundTrip
// of any Client. Streams still go to c's host.
func (c *Client) Through(rt http.RoundTripper) *Client {
	routed := *c
	routed.http = &http.Client{Transport: rt, CheckRedirect: c.http.CheckRedirect}
	return &routed
}

// RoundTrip implements http.RoundTripper: it sends another Client's request to c's host, with c's
// token.
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host, r.Host = c.cfg.Address, ""
	c.authorize(r)
	return c.http.Transport.RoundTrip(r)
}

// OpenSession logs in with the host's password, as the web UI does, and returns a client that uses
// the session. A wrong password is refused with status 403.
func (c *Client) OpenSession(ctx context.Context, password string) (*Client, error) {
	return c.OpenUserSession(ctx, "", password, "")
}

// OpenUserSession is OpenSession with a user's name and password. The error has status 401 if the
// code of a second factor is missing.
func (c *Client) OpenUserSession(ctx context.Context, name, password, code string) (*Client, error) {
	body, err := json.Marshal(map[string]string{"name": name, "password": password, "code": code})
	if err != nil {
		return nil, err
	}
	r, err := c.request(ctx, http.MethodPost, "/v1/session", body)
	if err != nil {
		return nil, err
	}
	r.Header.Set(pageHeader, "1")
	a, err := c.http.Do(r)
	if err != nil {
		return nil, c.failure(err)
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK || len(a.Cookies()) == 0 {
		return nil, ReadError(a)
	}
	inside := *c
	inside.session = a.Cookies()[0]
	return &inside, nil
}

// CloseSession ends the session of a client from OpenSession.
func (c *Client) CloseSession(ctx context.Context) error {
	return c.call(ctx, http.MethodDelete, "/v1/session", nil, nil)
}

// pageHeader must come with a session's requests.
const pageHeader = "Duet-Page"

func (c *Client) authorize(r *http.Request) {
	r.Header.Del("Authorization")
	if c.cfg.Token != "" {
		r.Header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	if c.session != nil {
		r.Header.Set(pageHeader, "1")
		r.AddCookie(c.session)
	}
}

// Host returns the host's own state.
func (c *Client) Host(ctx context.Context) (h Host, err error) {
	return h, c.call(ctx, http.MethodGet, "/v1/host", nil, &h)
}

// Drain has all VMs leave the host, and keeps every copy off it. It returns at once.
func (c *Client) Drain(ctx context.Context) (h Host, err error) {
	return h, c.call(ctx, http.MethodPost, "/v1/host/drain", nil, &h)
}

// ForceDrain is Drain, also if the partner is less fit than this host.
func (c *Client) ForceDrain(ctx context.Context) (h Host, err error) {
	return h, c.call(ctx, http.MethodPost, "/v1/host/drain?force=1", nil, &h)
}

// Undrain lets VMs come to the host again.
func (c *Client) Undrain(ctx context.Context) (h Host, err error) {
	return h, c.call(ctx, http.MethodPost, "/v1/host/undrain", nil, &h)
}

// Pair has the host pair with the one that shows code. It returns once both have each other's key.
func (c *Client) Pair(ctx context.Context, code string) (Host, error) {
	return post[Host](ctx, c, "/v1/host/pair", map[string]string{"code": code})
}

// ShowCode has the host show a new pairing code, which is in the answer.
func (c *Client) ShowCode(ctx context.Context) (h Host, err error) {
	return h, c.call(ctx, http.MethodPost, "/v1/host/pair", []byte("{}"), &h)
}

// Unpair has the host forget its partner.
func (c *Client) Unpair(ctx context.Context) (h Host, err error) {
	return h, c.call(ctx, http.MethodPost, "/v1/host/unpair", nil, &h)
}

// Check returns the host's check of itself.
func (c *Client) Check(ctx context.Context) (list []Finding, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/host/check", nil, &list)
}

// VMs returns the VMs, sorted by name.
func (c *Client) VMs(ctx context.Context) (list []VM, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/vms", nil, &list)
}

// VM returns one VM.
func (c *Client) VM(ctx context.Context, name string) (v VM, err error) {
	return v, c.call(ctx, http.MethodGet, vmPath(name), nil, &v)
}

// Create makes a VM of its definition: whatever encodes as one (volume.Definition), or its JSON as json.RawMessage.
func (c *Client) Create(ctx context.Context, definition any) (v VM, err error) {
	body, err := json.Marshal(definition)
	if err != nil {
		return v, fmt.Errorf("VM definition: %w", err)
	}
	return v, c.call(ctx, http.MethodPost, "/v1/vms", body, &v)
}

// Delete removes a VM that is stopped, and its disks.
func (c *Client) Delete(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, vmPath(name), nil, nil)
}

// Start starts a VM that is stopped.
func (c *Client) Start(ctx context.Context, name string) error { return c.act(ctx, name, "start") }

// Stop switches a VM off, now.
func (c *Client) Stop(ctx context.Context, name string) error { return c.act(ctx, name, "stop") }

// Shutdown presses a VM's power button.
func (c *Client) Shutdown(ctx context.Context, name string) error {
	return c.act(ctx, name, "shutdown")
}

// ForceStart starts a VM here although it was the peer's, which the caller knows to be off.
func (c *Client) ForceStart(ctx context.Context, name string) error {
	return c.act(ctx, name, "force-start")
}

// Switchover has a VM that runs here, protected, go on at the other host: with nothing lost, and protected all the while.
func (c *Client) Switchover(ctx context.Context, name string) error {
	return c.act(ctx, name, "switchover")
}

// Unprotect has a VM run without a secondary until Protect is called. It returns when the volume says so; both hosts follow
// within seconds.
func (c *Client) Unprotect(ctx context.Context, name string) (v VM, err error) {
	return v, c.call(ctx, http.MethodPost, vmPath(name)+"/unprotect", nil, &v)
}

// Protect lets a VM have a secondary again.
func (c *Client) Protect(ctx context.Context, name string) (v VM, err error) {
	return v, c.call(ctx, http.MethodPost, vmPath(name)+"/protect", nil, &v)
}

// TestFailover drops the copy of a VM that runs here, protected: the other one takes over as if this host had died.
func (c *Client) TestFailover(ctx context.Context, name string) error {
	return c.act(ctx, name, "test-failover")
}

// Console returns a VM's last console output, as the guest wrote it.
func (c *Client) Console(ctx context.Context, name string) (text []byte, err error) {
	return text, c.call(ctx, http.MethodGet, vmPath(name)+"/console", nil, &text)
}

// Events returns what happened on the host and to its VMs, oldest first.
func (c *Client) Events(ctx context.Context) (list []Event, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/events", nil, &list)
}

// EventsSince returns what happened since a time, to a VM if one is named; the zero time is the beginning.
func (c *Client) EventsSince(ctx context.Context, since time.Time, vm string) (list []Event, err error) {
	q := url.Values{}
	if !since.IsZero() {
		q.Set("since", since.UTC().Format(time.RFC3339Nano))
	}
	if vm != "" {
		q.Set("vm", vm)
	}
	return list, c.call(ctx, http.MethodGet, "/v1/events?"+q.Encode(), nil, &list)
}

func (c *Client) act(ctx context.Context, name, what string) error {
	return c.call(ctx, http.MethodPost, vmPath(name)+"/"+what, nil, nil)
}

func vmPath(name string) string { return "/v1/vms/" + url.PathEscape(name) }

// request makes a request with the token.
func (c *Client) request(ctx context.Context, method, path string, body []byte) (*http.Request, error) {
	address := strings.ReplaceAll(c.cfg.Address, "%", "%25") // a link-local one has a zone (RFC 6874, section 2)
	r, err := http.NewRequestWithContext(ctx, method, "https://"+address+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("host %s: not an address", c.cfg.Address)
	}
	c.authorize(r)
	if len(body) > 0 {
		r.Header.Set("Content-Type", "application/json")
	}
	return r, nil
}

// do sends a request. An answer that is no success becomes the error.
func (c *Client) do(r *http.Request) (*http.Response, error) {
	a, err := c.http.Do(r)
	if err != nil {
		return nil, c.failure(err)
	}
	if a.StatusCode/100 != 2 {
		defer a.Body.Close()
		return nil, ReadError(a)
	}
	return a, nil
}

// open is request and do.
func (c *Client) open(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	r, err := c.request(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	return c.do(r)
}

// post is call with a value as JSON.
func post[Out any](ctx context.Context, c *Client, path string, in any) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, fmt.Errorf("request: %w", err)
	}
	return out, c.call(ctx, http.MethodPost, path, body, &out)
}

// upload puts size bytes, or -1 if that isn't known.
func upload[Out any](ctx context.Context, c *Client, path string, body io.ReadCloser, size int64, h http.Header) (out Out, err error) {
	r, err := c.request(ctx, http.MethodPut, path, nil)
	if err != nil {
		return out, err
	}
	r.Body, r.ContentLength, r.GetBody = body, size, nil
	maps.Copy(r.Header, h)
	a, err := c.do(r)
	if err != nil {
		return out, err
	}
	defer a.Body.Close()
	if err := json.NewDecoder(io.LimitReader(a.Body, MaxBody)).Decode(&out); err != nil {
		return out, c.failure(fmt.Errorf("it has taken the upload, and its answer broke off: %w", err))
	}
	return out, nil
}

// call makes a request and decodes its answer's JSON into out; into a *[]byte goes the body as it is.
func (c *Client) call(ctx context.Context, method, path string, body []byte, out any) error {
	a, err := c.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	b, err := io.ReadAll(io.LimitReader(a.Body, MaxBody+1))
	switch {
	case err != nil:
		return c.failure(err)
	case len(b) > MaxBody:
		return fmt.Errorf("host %s: answer of more than %d bytes", c.cfg.Address, MaxBody)
	case out == nil:
		return nil
	}
	if text, ok := out.(*[]byte); ok {
		*text = b
		return nil
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("host %s: unexpected answer: %w", c.cfg.Address, err)
	}
	return nil
}

// failure names the host instead of the request.
func (c *Client) failure(err error) error {
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	if late := net.Error(nil); errors.As(err, &late) && late.Timeout() {
		return fmt.Errorf("host %s doesn't answer in time: %w", c.cfg.Address, err)
	}
	return fmt.Errorf("host %s: %w", c.cfg.Address, err)
}
