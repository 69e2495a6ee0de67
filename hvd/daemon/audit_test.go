package daemon

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
)

// TestRequestsToBothHostsAreAudited asks one host for the entries of both.
func TestRequestsToBothHostsAreAudited(t *testing.T) {
	a, b := pairOf(t)
	d := a.startInstance(t)
	b.start(t)
	onA, onB, ctx := inSession(t, a), inSession(t, b), deadline(t)
	anna, err := onA.AddUser(ctx, api.User{Name: "anna", Role: api.RoleOperator})
	if err != nil || onB.RemoveUser(ctx, "bert") == nil {
		t.Fatalf("%+v, %v", anna, err)
	}
	a.eventually(t, "both entries", func() bool { // A slow partner counts as missing.
		log, _ := onA.Audit(ctx, api.AuditQuery{})
		text := log.Missing
		for _, e := range log.Entries {
			text += fmt.Sprintf("%s: %s %s; ", e.Host, e.Action, e.Outcome)
		}
		return text == "a: add user anna as operator done; b: remove user bert refused; "
	})
	events, err := onA.Events(ctx)
	events = slices.DeleteFunc(events, func(e api.Event) bool { return e.Kind != api.EventUser })
	if err != nil || len(events) != 1 || events[0].What != "user anna was added, as operator" {
		t.Errorf("only the new user should be an event, and no request: %+v, %v", events, err)
	}
	if paged, err := v020.Audit(ctx, d.link, api.AuditQuery{}); err != nil || len(paged) != 1 {
		t.Errorf("in the pages of 0.2.0: %d entries, %v", len(paged), err)
	}
	if file, err := v020.Users(ctx, d.link, ""); err != nil || !strings.Contains(string(file), "anna") {
		t.Errorf("the users in the pages of 0.2.0: %s, %v", file, err)
	}
}
