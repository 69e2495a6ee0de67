package daemon

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/users/audit"
)

// TestAuditOfPair asks one host for the entries of both, of which the partner's need many frames.
func TestAuditOfPair(t *testing.T) {
	const stored = 3000
	a, b := pairOf(t)
	log := audit.Open(filepath.Join(b.dir, "audit"), func(string) {})
	for i := range stored {
		log.Begin(api.AuditEntry{At: time.Unix(int64(i), 0), Request: fmt.Sprint("POST /", i)}, audit.Unique)
	}
	log.Close()
	d := a.startInstance(t)
	endB := b.start(t)
	onA, onB, ctx := inSession(t, a), inSession(t, b), deadline(t)
	anna, err := onA.AddUser(ctx, api.User{Name: "anna", Role: api.RoleOperator})
	if err != nil || onB.RemoveUser(ctx, "bert") == nil {
		t.Fatalf("%+v, %v", anna, err)
	}
	read := func(q api.AuditQuery) (log api.AuditLog, text string) {
		log, _ = onA.Audit(ctx, q)
		for _, e := range log.Entries[max(0, len(log.Entries)-3):] {
			text += fmt.Sprintf("%s: %s %s; ", e.Host, e.Action, e.Outcome)
		}
		return log, text
	}
	const want = "b:  started; a: add user anna as operator done; b: remove user bert refused; "
	for q, n := range map[api.AuditQuery]int{{}: stored + 2, {Last: 3}: 3, {Since: time.Unix(stored-5, 0)}: 7} {
		a.eventually(t, fmt.Sprintf("%d entries", n), func() bool { // a slow partner counts as missing
			log, text := read(q)
			return len(log.Entries) == n && log.Missing == "" && text == want
		})
	}
	events, err := onA.Events(ctx)
	events = slices.DeleteFunc(events, func(e api.Event) bool { return e.Kind != api.EventUser })
	if err != nil || len(events) != 1 || events[0].What != "user anna was added, as operator" {
		t.Errorf("only the new user should be an event, and no request: %+v, %v", events, err)
	}
	if paged, err := v020.Audit(ctx, d.link, api.AuditQuery{}); err != nil || len(paged) != stored+1 {
		t.Errorf("in the pages of 0.2.0: %d entries, %v", len(paged), err)
	}
	endB()
	if log, text := read(api.AuditQuery{}); len(log.Entries) != 1 || !strings.HasPrefix(log.Missing, "the entries of host b are missing: ") {
		t.Errorf("without the partner: %s%s", text, log.Missing)
	}
}
