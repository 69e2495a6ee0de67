package server

import (
	"context"
	"crypto/ed25519"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// access decides who asks, and whether that one may.
type access struct {
	open    bool // no token is asked for
	partner func() ed25519.PublicKey
	people  *sessions
	cfg     Config

	mu    sync.Mutex
	token string
	check *login.Token // of token
}

func newAccess(cfg Config) *access {
	return &access{open: cfg.Token == "", partner: cfg.Partner, people: newSessions(cfg), cfg: cfg}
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

// caller is who makes a request.
type caller struct {
	api.User
	via string // api.ViaToken or api.ViaWebUI; empty for the partner and on a local listener
}

// addressOf returns the client's address. A local socket has none.
func addressOf(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	return from.Addr().Unmap()
}

// serve authenticates a request, checks the caller's role, and passes the request on to next with
// the user in its context.
func (a *access) serve(w http.ResponseWriter, r *http.Request, op *ops.Op, next http.Handler) {
	var who caller
	relaysCopy := op == ops.ExportDisk.Op && r.URL.Query().Get("copy") != ""
	switch {
	case (op.Relayed() || op.Partner || relaysCopy) && r.Method != http.MethodHead && byPartner(r, a.partner):
		r = r.WithContext(FromPartner(r.Context()))
	case !a.open:
		var err *api.Error
		if who, err = a.authenticate(w, r, op); err == nil && who.Role != api.RoleOperator && op.Role != api.RoleViewer {
			err = api.Errorf(http.StatusForbidden, "user %s is a viewer, and this needs an operator", who.Name)
		}
		if err != nil {
			deny(a.cfg.Audit, w, r, op, who, err)
			return
		}
		r = r.WithContext(context.WithValue(r.Context(), userKey{}, who.User))
	}
	r = r.WithContext(context.WithValue(r.Context(), requestKey{}, loginRequest(r)))
	defer a.endAtRemoval(r)()
	if r.Method != http.MethodPut { // an image may have any size
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	}
	audited(a.cfg.Audit, w, r, op, who, next)
}

// authenticate checks a request's session or token. It sets the headers that go with an error.
func (a *access) authenticate(w http.ResponseWriter, r *http.Request, op *ops.Op) (caller, *api.Error) {
	if user, ok := a.people.user(r, op); ok {
		return caller{user, api.ViaWebUI}, nil
	}
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		given = ""
	}
	user, right, wait := a.tokens().Check(time.Now(), addressOf(r), strings.TrimSpace(given))
	switch seconds := (login.WaitError{For: wait}).Seconds(); {
	case wait > 0:
		w.Header().Set("Retry-After", strconv.Itoa(seconds))
		return caller{}, api.Errorf(http.StatusTooManyRequests, "too many wrong tokens from here: try again in %d s", seconds)
	case !right:
		w.Header().Set("WWW-Authenticate", "Bearer")
		return caller{}, api.Errorf(http.StatusUnauthorized, "wrong or missing token: it is the one in the host's host.json, or the one on its screen, or a user's")
	}
	return caller{user, api.ViaToken}, nil
}

// endAtRemoval closes a request's connection if its user is removed before done returns: a console,
// or a disk's download, can last for days.
func (a *access) endAtRemoval(r *http.Request) (done func()) {
	user := userOf(r.Context())
	conn, ok := r.Context().Value(connKey{}).(net.Conn)
	if !ok || user.Name == "" || r.Method == http.MethodDelete { // users who remove themselves get an answer
		return func() {}
	}
	// The request's own context ends when a client stops sending, but a console goes on then.
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if a.cfg.Users.AwaitRemoval(ctx, user) {
			conn.Close()
		}
	})
	return func() {
		cancel()
		watcher.Wait() // a late watcher would close the connection under the next request
	}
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

// shown is a response as the one who has asked may see it.
func shown(ctx context.Context, response any) any {
	switch v := response.(type) {
	case api.Status:
		if user := userOf(ctx); user.Name != "" {
			v.User = &user
		}
		v.Host = shown(ctx, v.Host).(api.Host)
		return v
	case api.Host:
		if ByViewer(ctx) {
			v.Code, v.CodeUntil = "", nil
		}
		return v
	}
	return response
}
