package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
)

const (
	callAudit = "audit log"
	// auditLimit leaves time to answer with this host's own entries.
	auditLimit = 8 * time.Second
)

// openAudit opens the log in a directory of its own, which backups of any release leave out.
func openAudit(o Options) *audit.Log {
	return audit.Open(filepath.Join(filepath.Dir(o.Events), "audit"), func(line string) { o.Log(api.OneLine(line)) })
}

func (l *lasting) closeAudit() {
	if l.audit != nil {
		l.audit.Close()
	}
}

func (d *core) serveAuditCalls() {
	link.Serve(d.link, callAudit, func(_ context.Context, q api.AuditQuery) ([]api.AuditEntry, error) {
		return d.audit.List(q), nil
	})
}

func (d *core) auditOfPair(ctx context.Context, q api.AuditQuery) (both api.AuditLog) {
	byHost := map[string][]api.AuditEntry{}
	if partner := d.link.Partner(); partner != "" {
		ctx, cancel := context.WithTimeout(ctx, auditLimit)
		defer cancel()
		if theirs, err := callOr(ctx, d.link, callAudit, q, audit020); err == nil {
			byHost[partner] = theirs
		} else {
			if ctx.Err() != nil || !d.link.State().Up() {
				err = errors.New("it doesn't answer")
			}
			both.Missing = api.OneLine(fmt.Sprintf("the entries of host %s are missing: %v", partner, err))
		}
	}
	byHost[d.name] = d.audit.List(q)
	both.Entries = audit.Merge(q, byHost)
	return both
}
