// Package server is a host's API on the network: TLS, the token, limits, and the resources of hvd/api over a Backend.
//
// # Place
//
// hvd/daemon implements Backend and runs Serve on its listener.
//
// # A connection
//
//	accept (at most MaxConnections, and of an address no more than are left for others) -> TLS 1.3, or a redirect to https -> request: header in 10 s, at most 16 KiB
//	  -> not below /v1: a file of the page, for anybody
//	  -> a token, a session (session.go), or a partner's key (partner.go) -> its role permits it (access.go) -> the audit log (audit.go)
//	                                      -> resource, body at most 1 MiB -> answer
//	                                      -> or 101 and a raw stream to the guest, until both sides have ended
//	                                      -> or what another program of the host answers (service.go)
//
// HTTP/1.1 only: a stream takes over the connection.
package server

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/hvd/connlimit"
	"github.com/duet-ft/duet/hvd/daemon/internal/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/page"
	"github.com/duet-ft/duet/hvd/daemon/vmsock"
)

const (
	// MaxConnections is how many connections are served at once, streams to guests included; more are closed.
	MaxConnections = 256
	maxHeader      = 16 << 10
	maxBody        = 1 << 20

	headerTimeout = 10 * time.Second
	bodyTimeout   = 30 * time.Second
	writeTimeout  = 2 * time.Minute // from the end of the header on; includes the work
	idleTimeout   = 2 * time.Minute

	// How long the work may take.
	readLimit   = 10 * time.Second
	changeLimit = 90 * time.Second
	streamLimit = 20 * time.Second // until a stream is connected
)

// Backend is what the resources are about. Errors are *api.Error where the status matters; others become 500.
type Backend interface {
	// Status is how the pair is, in words.
	Status(ctx context.Context) api.Status
	Host(ctx context.Context) api.Host
	// Drain has all VMs leave the host and keeps them off, or ends that. With force, they also
	// go to a worse host.
	Drain(ctx context.Context, on, force bool) (api.Host, error)
	// Pair pairs the host with the one that shows code, and without a code shows one here.
	Pair(ctx context.Context, code string) (api.Host, error)
	// Unpair forgets the partner.
	Unpair(ctx context.Context) (api.Host, error)
	Check(ctx context.Context) []api.Finding
	VMs(ctx context.Context) ([]api.VM, error)
	VM(ctx context.Context, name string) (api.VM, error)
	Create(ctx context.Context, definition []byte) (api.VM, error)
	Delete(ctx context.Context, name string) error
	// Definition is a VM's definition, as Create takes it back.
	Definition(ctx context.Context, name string) (json.RawMessage, error)
	// Redefine changes it by a JSON merge patch (RFC 7396), and returns it as it is then.
	Redefine(ctx context.Context, name string, patch []byte) (json.RawMessage, error)
	// Protect lets a VM have a secondary, or has it run without one.
	Protect(ctx context.Context, name string, on bool) (api.VM, error)
	// Forward sends a request to the VM's process: path is what comes after the VM, such as "/start".
	Forward(ctx context.Context, name, method, path string) (vmsock.Reply, error)
	// Stream sends a GET to the VM's process; the answer's body comes for as long as ctx lasts.
	Stream(ctx context.Context, name, path string) (*http.Response, error)
	// Order has the partner do something to a VM that runs there.
	Order(ctx context.Context, name, action string) error
	Vsock(ctx context.Context, name string, port uint32) (net.Conn, error)
	// Console connects to the console of a guest that runs here; the stream is hvd/api/console's.
	Console(ctx context.Context, name string) (net.Conn, error)
	// Screen connects to the screen of a guest; the stream is hvd/screen's.
	Screen(ctx context.Context, name string) (net.Conn, error)
	Events(ctx context.Context) []api.Event
	// Outages are the times in which VMs were down or had no protection.
	Outages(ctx context.Context) []api.Outage
	Disks
}

// Actions are what a VM can be told by POST.
var Actions = []string{"start", "stop", "shutdown", "force-start", "switchover", "test-failover"}

// Config is how to serve.
type Config struct {
	// Certificate is that of the host's key, which programs pin: those that ask for api.ServerName. All others get the one
	// for browsers, if there is one.
	Certificate tls.Certificate
	Browsers    *tls.Certificate
	// Token is what clients must present; empty: none is asked for, so the listener must be a local one.
	Token string
	// Current returns Token and Browsers as of now, where they can change; it may be nil.
	Current func() (token string, browsers *tls.Certificate)
	// Sessions are those of the web UI, if they outlive the server; nil: it keeps its own.
	Sessions *login.Door
	// Settings changes the host's settings; nil: the host can't.
	Settings Settings
	// Password returns what people log in with at the host's page, as of now; empty: nobody can.
	Password func() string
	// Users have tokens and roles of their own; nil: there are none.
	Users *login.Users
	// UserAdded is told of each new user; it may be nil.
	UserAdded func(name, role string)
	// Audit records requests; nil: nothing does. PairAudit reads both hosts' logs; nil: only Audit.
	Audit     *audit.Log
	PairAudit func(context.Context, api.AuditQuery) api.AuditLog
	// Partner returns the public key of the host's partner, as of now, or nil. Whoever shows its certificate may do what a user can
	// do to a running VM; nil: there are no partners.
	Partner func() ed25519.PublicKey
	Backend Backend
	// PartnerEvents returns the partner's events since a time, oldest first; it may be nil.
	PartnerEvents func(ctx context.Context, since time.Time) []api.Event
	// Speed measures the link or the volume; nil: the host can't.
	Speed func(ctx context.Context, part string) (api.Finding, error)
	// Power switches hosts off; nil: the host can't.
	Power Power
	// Alerts and Metrics may be nil: then their routes don't exist.
	Alerts  Alerts
	Metrics Metrics
	// So may these.
	Jobs      Jobs
	Backups   Backups
	Snapshots Snapshots
	// Services is where the programs beside the daemon listen, see hvd/api/service.
	Services string
	// Log is told what goes wrong in the server itself, one line each.
	Log func(line string)
}

func (c Config) current() (token string, browsers *tls.Certificate) {
	if c.Current != nil {
		return c.Current()
	}
	return c.Token, c.Browsers
}

// Serve serves on l until ctx ends, then closes l and all connections, streams included.
func Serve(ctx context.Context, l net.Listener, cfg Config) error {
	open := connlimit.Listen(l, MaxConnections)
	s := &http.Server{
		Handler:           Handler(cfg),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          log.New(lineWriter(cfg.Log), "", 0),
		Protocols:         new(http.Protocols),
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	s.Protocols.SetHTTP1(true)
	tlsConfig := &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{"http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if _, browsers := cfg.current(); browsers != nil && hello.ServerName != api.ServerName {
				return browsers, nil
			}
			return &cfg.Certificate, nil
		},
	}
	askCertificate(tlsConfig)
	stop := context.AfterFunc(ctx, func() {
		s.Close()
		open.CloseAll()
	})
	defer stop()
	err := s.Serve(tls.NewListener(redirecting{open}, tlsConfig))
	if ctx.Err() != nil || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// lineWriter passes what package http logs on, without what any port scan causes.
type lineWriter func(line string)

func (w lineWriter) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	if !strings.Contains(line, "TLS handshake error") {
		w("api: " + api.OneLine(line))
	}
	return len(p), nil
}

// Handler serves the page, and the resources behind the token or a session.
func Handler(cfg Config) http.Handler {
	h := &handler{cfg.Backend, cfg.Log, cfg.PartnerEvents}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", within(readLimit, h.status))
	mux.HandleFunc("GET /v1/host", within(readLimit, h.host))
	mux.HandleFunc("POST /v1/host/drain", within(changeLimit, h.drain))
	mux.HandleFunc("POST /v1/host/undrain", within(changeLimit, h.undrain))
	mux.HandleFunc("POST /v1/host/pair", h.pair)
	mux.HandleFunc("POST /v1/host/unpair", within(changeLimit, h.unpair))
	mux.HandleFunc("GET /v1/host/check", within(readLimit, h.check))
	mux.HandleFunc("POST /v1/partner/vms/{name}/{action}", within(changeLimit, h.order))
	mux.HandleFunc("GET /v1/vms", within(readLimit, h.vms))
	mux.HandleFunc("POST /v1/vms", within(changeLimit, h.create))
	mux.HandleFunc("GET /v1/vms/{name}", within(readLimit, h.vm))
	mux.HandleFunc("DELETE /v1/vms/{name}", within(changeLimit, h.delete))
	mux.HandleFunc("GET /v1/vms/{name}/definition", within(readLimit, h.definition))
	mux.HandleFunc("PATCH /v1/vms/{name}/definition", within(changeLimit, h.redefine))
	mux.HandleFunc("GET /v1/vms/{name}/console", h.console)
	mux.HandleFunc("GET /v1/vms/{name}/screen", h.screen)
	mux.HandleFunc("GET /v1/vms/{name}/recording", h.recording)
	mux.HandleFunc("HEAD /v1/vms/{name}/recording", onlyGet)
	mux.HandleFunc("GET /v1/vms/{name}/vsock/{port}", h.vsock)
	mux.HandleFunc("POST /v1/vms/{name}/protect", within(changeLimit, h.protect))
	mux.HandleFunc("POST /v1/vms/{name}/unprotect", within(changeLimit, h.unprotect))
	mux.HandleFunc("POST /v1/vms/{name}/{action}", h.act)
	mux.HandleFunc("GET /v1/events", within(readLimit, h.events))
	mux.HandleFunc("GET /v1/outages", within(readLimit, func(ctx context.Context, _ *http.Request) ([]api.Outage, error) {
		return append([]api.Outage{}, h.b.Outages(ctx)...), nil // none is [], not null
	}))
	mux.HandleFunc("GET /v1/volume", within(changeLimit, h.volume))
	mux.HandleFunc("GET /v1/disks", within(readLimit, h.disks))
	const disk = " /v1/vms/{name}/disks/{disk}"
	mux.HandleFunc("POST"+disk, asked(func(ctx context.Context, vm, disk string, s api.DiskSize) (api.Disk, error) {
		return h.b.AddDisk(ctx, vm, disk, s.SizeBytes)
	}))
	mux.HandleFunc("POST"+disk+"/grow", asked(func(ctx context.Context, vm, disk string, s api.DiskSize) (api.Disk, error) {
		return h.b.GrowDisk(ctx, vm, disk, s.SizeBytes)
	}))
	mux.HandleFunc("POST"+disk+"/copy", asked(h.b.CopyDisk))
	mux.HandleFunc("POST"+disk+"/check", within(changeLimit, h.checkImage))
	mux.HandleFunc("DELETE"+disk, within(changeLimit, h.deleteDisk))
	mux.HandleFunc("GET"+disk+"/content", h.exportDisk)
	mux.HandleFunc("HEAD"+disk+"/content", onlyGet)
	mux.HandleFunc("PUT"+disk+"/content", h.importDisk)
	mux.HandleFunc("GET"+disk+"/sums", within(changeLimit, h.sums))
	mux.HandleFunc("PUT"+disk+"/rest", h.importRest)
	mux.HandleFunc("GET /v1/import", imports(h.b))
	serveSpeed(mux, cfg)
	serveUsers(mux, cfg)
	serveAudit(mux, cfg)
	servePower(mux, cfg)
	serveRename(mux, cfg)
	serveAlerts(mux, cfg.Alerts)
	serveMetrics(mux, cfg.Metrics)
	serveJobs(mux, cfg.Jobs)
	serveBackups(mux, cfg.Backups)
	serveSnapshots(mux, cfg.Snapshots)
	serveOpenAPI(mux)
	passOn(mux, cfg.Services, cfg.Log)
	mux.HandleFunc("/", api.NotFound)
	files, access := page.Handler(), newAccess(cfg)
	serveSettings(mux, cfg.Settings, access.people)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.URL.Path, "/v1/") && r.URL.Path != metricsPath:
			files.ServeHTTP(w, r)
			return
		case r.URL.Path == "/v1/session":
			access.people.serve(w, r)
			return
		}
		access.serve(w, r, mux)
	})
}

type handler struct {
	b             Backend
	log           func(line string)
	partnerEvents func(ctx context.Context, since time.Time) []api.Event
}

// within answers with what do returns, which may take as long as limit.
func within[T any](limit time.Duration, do func(ctx context.Context, r *http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), limit)
		defer cancel()
		v, err := do(ctx, r)
		answer(w, v, err)
	}
}

func (h *handler) status(ctx context.Context, _ *http.Request) (api.Status, error) {
	s := h.b.Status(ctx)
	if user := userOf(ctx); user.Name != "" {
		s.User = &user
	}
	s.Host = shown(ctx, s.Host)
	return s, nil
}

func (h *handler) host(ctx context.Context, _ *http.Request) (api.Host, error) {
	return shown(ctx, h.b.Host(ctx)), nil
}

func (h *handler) drain(ctx context.Context, r *http.Request) (api.Host, error) {
	return h.b.Drain(ctx, true, queryFlag(r, "force"))
}

func (h *handler) undrain(ctx context.Context, _ *http.Request) (api.Host, error) {
	return h.b.Drain(ctx, false, false)
}

func (h *handler) protect(ctx context.Context, r *http.Request) (api.VM, error) {
	return h.b.Protect(ctx, r.PathValue("name"), true)
}

func (h *handler) unprotect(ctx context.Context, r *http.Request) (api.VM, error) {
	return h.b.Protect(ctx, r.PathValue("name"), false)
}

func (h *handler) vms(ctx context.Context, _ *http.Request) ([]api.VM, error) {
	list, err := h.b.VMs(ctx)
	return append([]api.VM{}, list...), err // none is [], not null
}

func (h *handler) vm(ctx context.Context, r *http.Request) (api.VM, error) {
	return h.b.VM(ctx, r.PathValue("name"))
}

func (h *handler) events(ctx context.Context, r *http.Request) ([]api.Event, error) {
	since, vm, err := wanted(r.URL.Query())
	if err != nil {
		return nil, err
	}
	all, list := h.b.Events(ctx), []api.Event{}
	if queryFlag(r, "pair") && h.partnerEvents != nil {
		all = append(all, h.partnerEvents(ctx, since)...)
		slices.SortStableFunc(all, func(a, b api.Event) int { return a.At.Compare(b.At) })
	}
	for _, e := range all {
		if !e.At.Before(since) && (vm == "" || e.VM == vm) {
			list = append(list, e)
		}
	}
	return list, nil
}

// wanted is which events a query asks for.
func wanted(q url.Values) (since time.Time, vm string, err error) {
	if text := q.Get("since"); text != "" {
		if since, err = time.Parse(time.RFC3339Nano, text); err != nil {
			return since, "", api.Errorf(http.StatusBadRequest, "since=%.60q: expected a time such as 2026-01-02T15:04:05Z", text)
		}
	}
	return since, q.Get("vm"), nil
}

func (h *handler) delete(ctx context.Context, r *http.Request) (struct{}, error) {
	return struct{}{}, h.b.Delete(ctx, r.PathValue("name"))
}

func (h *handler) act(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), changeLimit)
	defer cancel()
	action := r.PathValue("action")
	if !slices.Contains(Actions, action) {
		api.WriteError(w, api.Errorf(http.StatusNotFound, "a VM can be told to %s, and not to %.40q", strings.Join(Actions, ", "), action))
		return
	}
	h.forward(ctx, w, r.PathValue("name"), http.MethodPost, "/"+action)
}

// console answers with the last output, or with a stream where one is asked for.
func (h *handler) console(w http.ResponseWriter, r *http.Request) {
	switch r.Header.Get("Upgrade") {
	case "":
	case "websocket":
		socket(w, r, h.b.Console)
		return
	default:
		stream(w, r, console.Protocol, func(ctx context.Context) (net.Conn, error) {
			return h.b.Console(ctx, r.PathValue("name"))
		})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), readLimit)
	defer cancel()
	h.forward(ctx, w, r.PathValue("name"), http.MethodGet, "/console")
}

// forward passes the answer of the VM's process on as it is.
func (h *handler) forward(ctx context.Context, w http.ResponseWriter, name, method, path string) {
	reply, err := h.b.Forward(ctx, name, method, path)
	if err != nil {
		answer(w, nil, err)
		return
	}
	if reply.Type != "" {
		w.Header().Set("Content-Type", reply.Type)
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(reply.Status)
	_, _ = w.Write(reply.Body) // a client that is gone misses nothing
}

// answer writes v, or the error if there is one.
func answer(w http.ResponseWriter, v any, err error) {
	if err != nil {
		api.WriteError(w, asError(err))
		return
	}
	api.WriteJSON(w, v)
}

func asError(err error) *api.Error {
	var e *api.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, vmsock.ErrDown):
		return api.Errorf(http.StatusServiceUnavailable, "%v", err)
	case errors.Is(err, context.DeadlineExceeded):
		return api.Errorf(http.StatusGatewayTimeout, "it takes too long; it may yet happen")
	}
	return api.Errorf(http.StatusInternalServerError, "%v", err)
}
