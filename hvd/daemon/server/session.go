package server

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/login"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	// cookieName is the cookie that carries a session's name. The prefix has browsers insist that it came over TLS, for
	// this host and all its paths (RFC 6265bis, section 4.1.3.2).
	cookieName = "__Host-duet"
	// pageHeader must come with all but viewing: no other site can have a browser send it, as this one
	// answers no preflight requests (Fetch standard, "CORS-preflight").
	pageHeader = "Duet-Page"
	// maxLogin bounds the body of a login, in bytes.
	maxLogin = 4 << 10
)

// sessions are those of the web UI.
type sessions struct {
	door  *login.Door
	audit *audit.Log
}

func newSessions(cfg Config) *sessions {
	if cfg.Sessions != nil {
		return &sessions{cfg.Sessions, cfg.Audit}
	}
	password := cfg.Password
	if password == nil {
		password = func() string { return "" }
	}
	door := login.New(password)
	door.Users = cfg.Users
	return &sessions{door, cfg.Audit}
}

// user says who has logged in at the page that a request comes from.
func (s *sessions) user(r *http.Request, op *ops.Op) (api.User, bool) {
	// A browser can add no header to a WebSocket, so socket checks its Origin instead.
	isSocket := strings.Contains(op.Upgrade, "websocket") && r.Header.Get("Upgrade") == "websocket"
	if r.Header.Get(pageHeader) == "" && !op.Viewing() && !isSocket {
		return api.User{}, false
	}
	return s.door.Inside(time.Now(), session(r))
}

// session is the name of a request's session, or empty.
func session(r *http.Request) string {
	c, err := r.Cookie(cookieName)
	if err != nil {
		return ""
	}
	return c.Value
}

func loginRequest(r *http.Request) login.Request {
	return login.Request{Now: time.Now(), From: addressOf(r), Session: session(r), Browser: r.Header.Get("Sec-Fetch-Site") != ""}
}

func newCookie() http.Cookie {
	return http.Cookie{Name: cookieName, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}
}

// renew gives the browser that has changed the password a new session: the change ends the others.
func (s *sessions) renew(w http.ResponseWriter, r *http.Request, password string) {
	if _, valid := s.door.Inside(time.Now(), session(r)); valid || session(r) == "" {
		return
	}
	cookie := newCookie()
	if cookie.Value, _ = s.door.Enter(time.Now(), addressOf(r), password); cookie.Value != "" {
		http.SetCookie(w, &cookie)
	}
}

func (s *sessions) serve(w http.ResponseWriter, r *http.Request) {
	cookie := newCookie()
	switch {
	case r.Header.Get(pageHeader) == "":
		api.WriteError(w, api.Errorf(http.StatusForbidden, "sessions are for the web UI; programs use the token"))
		return
	case r.Method == http.MethodDelete:
		s.door.Leave(session(r))
		cookie.MaxAge = -1
	case r.Method == http.MethodPost:
		name, err := s.enter(w, r)
		if errors.Is(err, login.ErrCodeNeeded) { // a step of a correct login
			answer(w, nil, err)
			return
		}
		if err != nil {
			deny(s.audit, w, r, ops.LogIn.Op, caller{}, asError(err))
			return
		}
		s.recordLogin(r, name)
		cookie.Value = name
	default:
		api.WriteError(w, api.Errorf(http.StatusMethodNotAllowed, "a session is made by POST and ended by DELETE"))
		return
	}
	http.SetCookie(w, &cookie)
	answer(w, struct{}{}, nil)
}

// enter checks a login's password, and returns the name of the new session.
func (s *sessions) enter(w http.ResponseWriter, r *http.Request) (string, error) {
	var body ops.LoginRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxLogin)).Decode(&body); err != nil {
		return "", api.Errorf(http.StatusBadRequest, `the body must be {"password": "..."}: %v`, err)
	}
	name, err := s.door.EnterAs(r.Context(), loginRequest(r), body.Name, body.Password, body.Code)
	var wait login.WaitError
	switch {
	case errors.As(err, &wait):
		w.Header().Set("Retry-After", strconv.Itoa(wait.Seconds()))
		return "", api.Errorf(http.StatusTooManyRequests, "%v", err)
	case errors.Is(err, login.ErrNone):
		return "", api.Errorf(http.StatusServiceUnavailable, "%v", err)
	case errors.As(err, new(*api.Error)):
		return "", err
	case err != nil:
		return "", api.Errorf(http.StatusForbidden, "%v", err)
	}
	return name, nil
}

func (s *sessions) recordLogin(r *http.Request, name string) {
	if s.audit == nil {
		return
	}
	user, _ := s.door.Inside(time.Now(), name)
	e := entryOf(r, ops.LogIn.Op, caller{user, api.ViaWebUI})
	end := s.audit.Begin(e, audit.Read)
	e.Outcome, e.Status = api.AuditDone, http.StatusOK
	end(e)
}
