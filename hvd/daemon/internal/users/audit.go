package users

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
)

const (
	callAudit = "audit log"
	// auditLimit leaves time to answer with this host's own entries.
	auditLimit = 8 * time.Second
)

// AuditOfPair returns both hosts' entries, or this host's and why the partner's are missing.
func (s *Service) AuditOfPair(ctx context.Context, q api.AuditQuery) (both api.AuditLog) {
	byHost := map[string][]api.AuditEntry{}
	if partner := s.link.Partner(); partner != "" {
		ctx, cancel := context.WithTimeout(ctx, auditLimit)
		defer cancel()
		if theirs, err := link.CallOr(ctx, s.link, callAudit, q, v020.Audit); err == nil {
			byHost[partner] = theirs
		} else {
			if ctx.Err() != nil || !s.link.State().Up() {
				err = errors.New("it doesn't answer")
			}
			both.Missing = api.OneLine(fmt.Sprintf("the entries of host %s are missing: %v", partner, err))
		}
	}
	byHost[s.name] = s.audit.List(q)
	both.Entries = audit.Merge(q, byHost)
	return both
}
