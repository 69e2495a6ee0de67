package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// AuditLog is the audit log of both hosts.
type AuditLog struct {
	Entries []AuditEntry `json:"entries"` // oldest first
	// Missing says why the partner's entries are absent, if they are.
	Missing string `json:"missing,omitempty"`
}

// AuditEntry records a login, a denied request, or a request that changes something or reads what
// is inside a VM.
type AuditEntry struct {
	At   time.Time `json:"at"`
	Host string    `json:"host"`           // that received the request
	User string    `json:"user,omitempty"` // empty for the host's own token or password
	// Via is ViaToken or ViaWebUI; empty: the caller wasn't authenticated.
	Via     string `json:"via,omitempty"`
	Address string `json:"address"`
	Request string `json:"request"`          // method and path
	Action  string `json:"action,omitempty"` // the same in words, such as "stop VM db"
	VM      string `json:"vm,omitempty"`
	// Outcome is AuditDone, AuditDenied, AuditRefused, AuditFailed or AuditStarted.
	Outcome string `json:"outcome"`
	Status  int    `json:"status,omitempty"` // of the HTTP response
	Reason  Reason `json:"reason,omitempty"` // of an error
	// Error is left out for a request with a body, because it might quote a secret.
	Error string `json:"error,omitempty"`
	// Count is set if the entry stands for several requests, the last of which came at Until.
	Count int        `json:"count,omitempty"`
	Until *time.Time `json:"until,omitempty"`
}

// Caller names who made the request, for people.
func (e AuditEntry) Caller() string {
	switch {
	case e.User != "":
		return e.User
	case e.Via == ViaToken:
		return "(host token)"
	case e.Via == ViaWebUI:
		return "(host password)"
	}
	return "(unknown)"
}

// How a caller was authenticated.
const (
	ViaToken = "token"
	ViaWebUI = "web-ui"
)

// The outcomes of a request.
const (
	AuditDone    = "done"
	AuditDenied  = "denied"  // the caller isn't authenticated, or its role doesn't permit it
	AuditRefused = "refused" // the request is invalid, or impossible now
	AuditFailed  = "failed"
	AuditStarted = "started" // it is still running, or nobody saw its end
)

// AuditQuery selects entries. The zero value selects all.
type AuditQuery struct {
	Since time.Time `json:"since,omitzero"`
	VM    string    `json:"vm,omitempty"`
	User  string    `json:"user,omitempty"`
	Last  int       `json:"last,omitempty"` // only so many of the newest
}

// Audit returns the audit log of both hosts.
func (c *Client) Audit(ctx context.Context, q AuditQuery) (log AuditLog, err error) {
	v := url.Values{"vm": {q.VM}, "user": {q.User}, "last": {strconv.Itoa(q.Last)}}
	if !q.Since.IsZero() {
		v.Set("since", q.Since.UTC().Format(time.RFC3339Nano))
	}
	return log, c.call(ctx, http.MethodGet, "/v1/audit?"+v.Encode(), nil, &log)
}
