package ops

import (
	"context"
	"errors"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
)

func TestOperationNeedsRoleAuditTextAndAction(t *testing.T) {
	for _, op := range []Op{
		{Audit: "do it", Action: admit.Always},
		{Role: "admin", Audit: "do it", Action: admit.Always},
		{Role: operator, Action: admit.Always},
		{Role: operator, Audit: "do it"},
	} {
		func() {
			before := len(All)
			defer func() {
				if recover() == nil || len(All) != before {
					t.Errorf("%+v was declared", op)
				}
			}()
			declare[Action]("vms", op)
		}()
	}
}

func TestRefusedOperationDoesNotRun(t *testing.T) {
	gate, table, runs := admit.NewGate(func() admit.Hosts { return admit.Hosts{} }), Table{}, 0
	run := func(context.Context, string) (api.Host, error) {
		runs++
		return api.Host{Name: "a"}, nil
	}
	UndrainHost.Register(table, run)
	table.Admit(gate)
	undrain, ctx := UndrainHost.From(table), t.Context()

	_, release := gate.Claim(ctx, admit.Request{Action: admit.Always}, admit.Claim{Condition: admit.StartDelayed})
	_, err := undrain(ctx, "")
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != api.ReasonBusy || runs != 0 {
		t.Errorf("%v, after %d runs", err, runs)
	}
	release()
	if h, err := undrain(ctx, ""); err != nil || h.Name != "a" || runs != 1 {
		t.Errorf("%+v, %v, after %d runs", h, err, runs)
	}
}
