package server

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// maxErrorBody is how much of an error response is kept for the audit log, in bytes.
const maxErrorBody = 8 << 10

func (c Config) listAudit(ctx context.Context, since time.Time, vm, user string, last int) api.AuditLog {
	q := api.AuditQuery{Since: since, VM: strings.TrimSpace(vm), User: strings.ToLower(strings.TrimSpace(user)), Last: last}
	switch {
	case c.PairAudit != nil:
		return c.PairAudit(ctx, q)
	case c.Audit != nil:
		return api.AuditLog{Entries: c.Audit.List(q)}
	}
	return api.AuditLog{Entries: []api.AuditEntry{}}
}

// entryOf describes a request for the audit log. It leaves the query out, which might hold a secret.
func entryOf(r *http.Request, op *ops.Op, who caller) api.AuditEntry {
	e := api.AuditEntry{At: time.Now(), User: who.Name, Via: who.via, Address: addressOf(r).String()}
	e.Request = fmt.Sprintf("%.10s %.100s", r.Method, r.URL.EscapedPath())
	names, values := strings.Split(op.Route, "/"), strings.Split(r.URL.Path, "/")
	if op.Audit == "" || op.Audit == op.Route || len(names) != len(values) {
		return e
	}
	var words []string
	for i, name := range names {
		if value := fmt.Sprintf("%.40s", values[i]); strings.HasPrefix(name, "{") {
			if words = append(words, name, value); names[i-1] == "vms" {
				e.VM = value
			}
		}
	}
	if op.Audit != ops.Unrecorded {
		e.Action = strings.NewReplacer(words...).Replace(op.Audit)
		if host := r.URL.Query().Get("host"); host != "" && op.Runs == ops.AtNamedHost {
			e.Action += fmt.Sprintf(" (host %.40s)", host)
		}
	}
	return e
}

// auditResult adds the names that only a response has.
func auditResult(e *api.AuditEntry, op *ops.Op, response any) {
	switch vm, _ := response.(api.VM); op {
	case ops.CreateVM.Op:
		e.VM, e.Action = vm.Name, "create VM "+vm.Name
	case ops.RenameVM.Op:
		e.Action += " to " + vm.Name
	}
}

// deny answers a request that the caller may not make, and records it.
func deny(log *audit.Log, w http.ResponseWriter, r *http.Request, op *ops.Op, who caller, err *api.Error) {
	// The web UI and duet login find out like this that they have to log in.
	probe := who.via == "" && r.Header.Get("Authorization") == "" && op.Viewing()
	if log != nil && !probe {
		e := entryOf(r, op, who)
		e.Status, e.Reason = err.Status, err.Reason
		log.Deny(e)
	}
	api.WriteError(w, err)
}

// audited has next serve a request, and records that unless it only views.
func audited(log *audit.Log, w http.ResponseWriter, r *http.Request, op *ops.Op, who caller, next http.Handler) {
	dryRun := strings.Contains(op.Query, "dry_run") && queryFlag(r, "dry_run")
	if log == nil || who.via == "" || op.Viewing() || op.Audit == ops.Unrecorded || dryRun { // the partner has recorded its own
		next.ServeHTTP(w, r)
		return
	}
	e, kind := entryOf(r, op, who), audit.Change
	hasBody := r.ContentLength < 0 || r.ContentLength > int64(len("{}"))
	switch {
	case hasBody, op == ops.OpenImport.Op: // which gets its request by the WebSocket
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
