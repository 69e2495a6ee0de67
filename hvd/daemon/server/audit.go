package server

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/audit"
)

// maxErrorBody is how much of an error response is kept for the audit log, in bytes.
const maxErrorBody = 8 << 10

func serveAudit(mux *http.ServeMux, cfg Config) {
	mux.HandleFunc("GET /v1/audit", within(readLimit, func(ctx context.Context, r *http.Request) (api.AuditLog, error) {
		q, err := auditQuery(r)
		switch {
		case err != nil:
			return api.AuditLog{}, err
		case cfg.PairAudit != nil:
			return cfg.PairAudit(ctx, q), nil
		case cfg.Audit != nil:
			return api.AuditLog{Entries: cfg.Audit.List(q)}, nil
		}
		return api.AuditLog{Entries: []api.AuditEntry{}}, nil
	}))
}

func auditQuery(r *http.Request) (q api.AuditQuery, err error) {
	values := r.URL.Query()
	if q.Since, q.VM, err = wanted(values); err != nil {
		return q, err
	}
	q.VM, q.User = strings.TrimSpace(q.VM), strings.ToLower(strings.TrimSpace(values.Get("user")))
	if q.Last, err = strconv.Atoi(cmp.Or(values.Get("last"), "0")); err != nil || q.Last < 0 {
		return q, api.Errorf(http.StatusBadRequest, "last=%.40q: expected a number of entries", values.Get("last"))
	}
	return q, nil
}

// entryOf describes a request for the audit log.
func entryOf(r *http.Request, who caller) api.AuditEntry {
	e := api.AuditEntry{At: time.Now(), User: who.Name, Via: who.via, Address: addressOf(r).String(), Request: requestLine(r)}
	if e.VM, e.Action = describe(r); e.Action == e.Request {
		e.Action = ""
	}
	return e
}

// deny answers a request that the caller may not make, and records it.
func deny(log *audit.Log, w http.ResponseWriter, r *http.Request, who caller, err *api.Error) {
	// The web UI and duet login find out like this that they have to log in.
	probe := who.via == "" && r.Header.Get("Authorization") == "" && viewable(r)
	if log != nil && !probe {
		e := entryOf(r, who)
		e.Status, e.Reason = err.Status, err.Reason
		log.Deny(e)
	}
	api.WriteError(w, err)
}

// audited has next serve a request, and records that if it needs an operator.
func audited(log *audit.Log, w http.ResponseWriter, r *http.Request, who caller, next http.Handler) {
	if log == nil || who.via == "" || viewable(r) || dryRun(r) { // the partner has recorded its own
		next.ServeHTTP(w, r)
		return
	}
	if _, deed := describe(r); deed == "" {
		next.ServeHTTP(w, r)
		return
	}
	e, kind := entryOf(r, who), audit.Change
	hasBody := r.ContentLength < 0 || r.ContentLength > int64(len("{}"))
	switch {
	case hasBody, r.URL.Path == "/v1/import": // which gets its request by the WebSocket
		kind = audit.Unique
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		kind = audit.Read
	}
	end, response := log.Begin(e, kind), &observed{ResponseWriter: w}
	aborted := true
	defer func() {
		response.conclude(&e, aborted)
		// A start, say, goes on when the caller stops waiting for it, or the host does.
		gaveUp := r.Context().Err() != nil || e.Status == http.StatusGatewayTimeout
		if hasBody {
			e.Error = ""
		} else if gaveUp && r.Method == http.MethodPost && e.Outcome == api.AuditFailed {
			e.Outcome = api.AuditStarted
		}
		end(e)
	}()
	next.ServeHTTP(response, r.WithContext(context.WithValue(r.Context(), entryKey{}, &e)))
	aborted = false
}

type entryKey struct{}

// auditEntry returns the request's entry, for a handler that knows more than the path shows. It
// must add no secret.
func auditEntry(ctx context.Context) *api.AuditEntry {
	e, _ := ctx.Value(entryKey{}).(*api.AuditEntry)
	return cmp.Or(e, &api.AuditEntry{})
}

// observed is a response that remembers its status, and its body if that is an error.
type observed struct {
	http.ResponseWriter
	status int
	body   []byte
}

// WriteHeader implements http.ResponseWriter.
func (o *observed) WriteHeader(status int) {
	if o.status == 0 && status >= http.StatusOK {
		o.status = status
	}
	o.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (o *observed) Write(p []byte) (int, error) {
	if o.status = cmp.Or(o.status, http.StatusOK); o.status >= http.StatusBadRequest {
		o.body = append(o.body, p[:min(len(p), maxErrorBody-len(o.body))]...)
	}
	return o.ResponseWriter.Write(p)
}

// Hijack implements http.Hijacker.
func (o *observed) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(o.ResponseWriter).Hijack()
	if err == nil {
		o.status = http.StatusSwitchingProtocols
	}
	return conn, buffered, err
}

// Unwrap is for http.ResponseController.
func (o *observed) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// conclude sets the entry's outcome, unless the handler has.
func (o *observed) conclude(e *api.AuditEntry, aborted bool) {
	switch e.Status = cmp.Or(o.status, http.StatusOK); {
	case aborted:
		e.Status, e.Outcome, e.Error = o.status, api.AuditFailed, "the response was interrupted"
	case e.Status < http.StatusMultipleChoices:
		e.Outcome = cmp.Or(e.Outcome, api.AuditDone)
	default:
		err := api.ReadError(&http.Response{StatusCode: e.Status, Body: io.NopCloser(bytes.NewReader(o.body))})
		e.Outcome, e.Reason, e.Error = api.AuditRefused, err.Reason, err.Line
		if e.Status >= http.StatusInternalServerError {
			e.Outcome = api.AuditFailed
		}
	}
}
