package server

import (
	"context"
	"crypto/ed25519"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
)

// viewable are the routes that a viewer may ask for. All others are an operator's, so a new route is, too, until it stands here.
// A definition is missing since it may have passwords for cloud-init.
var viewable = routesOf(
	"GET /v1/status", "GET /v1/host", "GET /v1/host/check", "GET /v1/vms", "GET /v1/vms/{name}", "GET /v1/events", "GET /v1/outages",
	"GET /v1/volume", "GET /v1/disks", "GET /v1/update", "GET /v1/clock", "GET /v1/clock/check", "GET /v1/logs", "GET /v1/logs/panics",
	"GET /v1/logs/check", "GET /v1/install", "GET /v1/netboot", "GET /v1/hosttest", "GET /v1/openapi.json",
	"GET /v1/alerts", "GET /v1/vms/{name}/history", "GET /v1/vms/{name}/cost", "GET /metrics",
)

// sockets are the routes that the page opens as a WebSocket. A browser can add no header to these, so socket checks their Origin.
var sockets = routesOf("GET /v1/vms/{name}/console", "GET /v1/vms/{name}/screen", "GET /v1/import")

// routesOf returns a test of whether a request has one of the patterns of http.ServeMux.
func routesOf(patterns ...string) func(*http.Request) bool {
	patternOf := matcher(patterns)
	return func(r *http.Request) bool { return slices.Contains(patterns, patternOf(r)) }
}

// matcher returns what finds a request's pattern among these, as http.ServeMux.Handler does.
func matcher(patterns []string) func(*http.Request) string {
	mux := http.NewServeMux()
	for _, p := range patterns {
		mux.Handle(p, http.NotFoundHandler())
	}
	return func(r *http.Request) string {
		_, pattern := mux.Handler(r)
		return pattern
	}
}

// access decides who asks, and whether that one may.
type access struct {
	open    bool // no token is asked for
	partner func() ed25519.PublicKey
	people  *sessions
	audit   *audit
	cfg     Config

	mu    sync.Mutex
	token string
	check *login.Token // of token
}

func newAccess(cfg Config) *access {
	return &access{open: cfg.Token == "", partner: cfg.Partner, people: newSessions(cfg), audit: &audit{tell: cfg.Asked}, cfg: cfg}
}

// tokens returns the check of the host's present token, and of its users'.
func (a *access) tokens() *login.Token {
	token, _ := a.cfg.current()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.check == nil || token != a.token {
		a.token, a.check = token, login.NewToken(token)
		a.check.Users = a.cfg.Users
	}
	return a.check
}

// admit returns the request with who makes it. If that is nobody, or one who may not, it answers the request and returns nil.
func (a *access) admit(w http.ResponseWriter, r *http.Request) *http.Request {
	switch {
	case byPartner(r, a.partner): // which has told who asked
		return r.WithContext(FromPartner(r.Context()))
	case a.open:
		return r
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // a local socket's has none
	who := asker{from: from.Addr().Unmap()}
	if who.User, who.page = a.people.user(r); !who.page {
		var ok bool
		if who.User, ok = a.bearer(w, r, who.from); !ok {
			return nil
		}
	}
	if !viewable(r) {
		if who.Role != api.RoleOperator {
			api.WriteError(w, api.Errorf(http.StatusForbidden, "user %s is a viewer, and this takes an operator", who.Name))
			return nil
		}
		a.audit.note(time.Now(), who, r)
	}
	return r.WithContext(context.WithValue(r.Context(), userKey{}, who.User))
}

// bearer checks a request's token, and answers the request if that fails.
func (a *access) bearer(w http.ResponseWriter, r *http.Request, from netip.Addr) (api.User, bool) {
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		given = ""
	}
	user, right, wait := a.tokens().Check(time.Now(), from, strings.TrimSpace(given))
	switch seconds := (login.WaitError{For: wait}).Seconds(); {
	case wait > 0:
		w.Header().Set("Retry-After", strconv.Itoa(seconds))
		api.WriteError(w, api.Errorf(http.StatusTooManyRequests, "too many wrong tokens from here: try again in %d s", seconds))
	case !right:
		w.Header().Set("WWW-Authenticate", "Bearer")
		api.WriteError(w, api.Errorf(http.StatusUnauthorized, "wrong or missing token: it is the one in the host's host.json, or the one on its screen, or a user's"))
	}
	return user, right
}

// endAtRemoval closes a request's connection if its user is removed before done is called: a console, or a disk's download, can last for days.
func (a *access) endAtRemoval(r *http.Request) (done func()) {
	user := userOf(r.Context())
	conn, ok := r.Context().Value(connKey{}).(net.Conn)
	if !ok || user.Name == "" || r.Method == http.MethodDelete { // users who remove themselves get an answer
		return func() {}
	}
	ctx, done := context.WithCancel(context.Background()) // the request's own ends when a client stops sending, and a console goes on then
	go func() {
		if a.cfg.Users.AwaitRemoval(ctx, user) {
			conn.Close()
		}
	}()
	return done
}

type (
	userKey struct{}
	connKey struct{}
)

// userOf is who has asked. It has no name if that is the host's owner, its partner, or one of its programs.
func userOf(ctx context.Context) api.User {
	user, _ := ctx.Value(userKey{}).(api.User)
	return user
}

// ByViewer says that a viewer has asked. A viewer isn't told the pairing code: with that, any computer could become the host's partner.
func ByViewer(ctx context.Context) bool { return userOf(ctx).Role == api.RoleViewer }

// shown is the host as the one who has asked may see it.
func shown(ctx context.Context, h api.Host) api.Host {
	if ByViewer(ctx) {
		h.Code, h.CodeUntil = "", nil
	}
	return h
}
