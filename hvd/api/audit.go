package api

import (
	"context"
	"net/http"
	"time"
)

// AuditEntry records a request that changes something or reads what is inside a VM.
type AuditEntry struct {
	At      time.Time `json:"at"`
	Host    string    `json:"host"`           // that received the request
	User    string    `json:"user,omitempty"` // empty: the host's own token or password
	Address string    `json:"address"`
	Request string    `json:"request"`          // method and path
	Action  string    `json:"action,omitempty"` // the same in words, such as "stop VM db"
	VM      string    `json:"vm,omitempty"`
	Outcome string    `json:"outcome"`          // Audit...
	Status  int       `json:"status,omitempty"` // of the HTTP response
	Error   string    `json:"error,omitempty"`
}

// The outcomes of a request.
const (
	AuditDone    = "done"
	AuditDenied  = "denied"  // the caller isn't authenticated, or its role doesn't permit it
	AuditRefused = "refused" // the request is invalid, or impossible now
	AuditFailed  = "failed"
	AuditStarted = "started" // it is still running, or the host went down before it ended
)

// Audit returns the audit log, oldest first.
func (c *Client) Audit(ctx context.Context) (list []AuditEntry, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/audit", nil, &list)
}
