package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/audit"
	"github.com/duet-ft/duet/hvd/daemon/link"
)

const (
	// readAudit is the call by which a host reads its partner's audit log, a page at a time.
	readAudit = "read audit log"
	// A full log takes about 50 pages.
	auditPage, maxAuditPages = link.MaxCall - 100, 200
	// auditLimit leaves time to answer with this host's own entries.
	auditLimit = 8 * time.Second
)

type auditRange struct {
	api.AuditQuery
	From uint64 `json:"from,omitempty"`
}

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
	link.Serve(d.link, readAudit, func(_ context.Context, r auditRange) (audit.Page, error) {
		return d.audit.Page(r.AuditQuery, r.From, auditPage), nil
	})
}

func (d *core) auditOfPair(ctx context.Context, q api.AuditQuery) (both api.AuditLog) {
	byHost := map[string][]api.AuditEntry{}
	if partner := d.link.Partner(); partner != "" {
		var err error
		if byHost[partner], err = d.auditOfPartner(ctx, q); err != nil {
			both.Missing = api.OneLine(fmt.Sprintf("the entries of host %s are missing: %v", partner, err))
		}
	}
	byHost[d.name] = d.audit.List(q)
	both.Entries = audit.Merge(q, byHost)
	return both
}

func (d *core) auditOfPartner(ctx context.Context, q api.AuditQuery) (list []api.AuditEntry, err error) {
	ctx, cancel := context.WithTimeout(ctx, auditLimit)
	defer cancel()
	ask := auditRange{AuditQuery: q}
	for range maxAuditPages {
		page, err := link.Call[audit.Page](ctx, d.link, readAudit, ask)
		var refusal *api.Error
		switch list = append(list, page.Entries...); {
		case ctx.Err() != nil, errors.As(err, &refusal) && refusal.Reason == api.ReasonPartnerDown:
			return nil, errors.New("it doesn't answer")
		case err != nil:
			return nil, err
		case page.Next == 0:
			return list, nil
		}
		ask.From = page.Next
	}
	return nil, errors.New("there are too many")
}
