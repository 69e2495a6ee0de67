package page_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

func (h *hosts) PlanSpool(_ context.Context, p api.SpoolPlan) (api.Job, error) {
	if p.Bytes > 0 && !p.PoolHasRoom {
		return api.Job{}, api.Refusef(http.StatusConflict, api.ReasonPoolUnchecked, "the target never gives space back")
	}
	h.clinic.note("spool %s", text(p))
	h.clinic.change(func(f *status.Facts) { f.Spool = &api.Spool{PlannedBytes: p.Bytes, Bytes: p.Bytes} })
	return api.Job{ID: "s", Kind: api.JobSpool, State: api.JobRunning}, nil
}

func TestPlanSpool(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	c.change(func(f *status.Facts) { f.Spool = &api.Spool{} })
	_, b := withHosts(t, c, `{}`)
	b.logIn()
	b.open("#/storage")
	b.see("#space", "No backup spool is planned")
	b.press("#volume-actions", "Plan backup spool")
	b.write("dialog [name=size]", "2")
	b.press("dialog", "Plan")
	b.see("body", "The target never gives space back.")
	b.tick()
	b.finish("Write the spool", `spool {"bytes":2147483648,"pool_has_room":true}`)
	b.see("#space", "The backup spool has 2.0 GiB")
	b.picture("spool")
	b.press("#volume-actions", "Plan backup spool")
	b.write("dialog [name=size]", "0")
	b.finish("Plan", `spool {"bytes":0}`)
}
