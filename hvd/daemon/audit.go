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
	"github.com/duet-ft/duet/hvd/daemon/server"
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

// auditor connects the audit log to the servers and to the partner.
type auditor struct {
	d   *instance
	log *audit.Log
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

func newAuditor(d *instance) *auditor {
	a := &auditor{d, d.audit}
	link.Serve(d.link, readAudit, func(_ context.Context, r auditRange) (audit.Page, error) {
		return a.log.Page(r.AuditQuery, r.From, auditPage), nil
	})
	return a
}

// configure connects a server to the audit log.
func (a *auditor) configure(cfg *server.Config) {
	cfg.Audit, cfg.PairAudit = a.log, a.ofPair
	cfg.UserAdded = func(name, role string) { // a change of the pair, so it is an event too
		a.d.report.Emit(api.EventUser, api.ReasonUserAdded, "", "user", name, "role", role)
	}
}

func (a *auditor) ofPair(ctx context.Context, q api.AuditQuery) (both api.AuditLog) {
	byHost := map[string][]api.AuditEntry{}
	if partner := a.d.link.Partner(); partner != "" {
		var err error
		if byHost[partner], err = a.ofPartner(ctx, q); err != nil {
			both.Missing = api.OneLine(fmt.Sprintf("the entries of host %s are missing: %v", partner, err))
		}
	}
	byHost[a.d.name] = a.log.List(q)
	both.Entries = audit.Merge(q, byHost)
	return both
}

func (a *auditor) ofPartner(ctx context.Context, q api.AuditQuery) (list []api.AuditEntry, err error) {
	ctx, cancel := context.WithTimeout(ctx, auditLimit)
	defer cancel()
	ask := auditRange{AuditQuery: q}
	for range maxAuditPages {
		page, err := link.Call[audit.Page](ctx, a.d.link, readAudit, ask)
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
