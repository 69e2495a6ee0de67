package vms

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/reboot"
)

// agentLimit is how long a guest's agent may take to accept a reboot.
const agentLimit = 30 * time.Second

// registerReboot makes jobs of a reboot and of applying pending changes, so that the guest starts
// again even if its user has left.
func (p *PairJobs) registerReboot(t ops.Table) {
	await := func(ctx context.Context, vm string, wanted func(api.VMStatus) bool) (api.VMStatus, error) {
		for again := true; again; again = supervise.Sleep(ctx, time.Second) {
			for _, v := range p.vms.cfg.Status(ctx).VMs {
				if v.Name == vm && wanted(v) {
					return v, nil
				}
			}
		}
		return api.VMStatus{}, api.Errorf(http.StatusGatewayTimeout, "it takes too long")
	}
	act := func(ctx context.Context, vm, action string) (api.Outcome, error) {
		return ops.Actions[action].From(t)(ctx, vm)
	}
	ops.RebootVM.Register(t, func(ctx context.Context, vm string) (api.Job, error) {
		if _, err := p.vms.VM(ctx, vm); err != nil {
			return api.Job{}, err
		}
		return p.Start(ops.RebootVM.Job, vm, "", func(ctx context.Context, _ func(_, _ int64)) (string, error) {
			outcome, err := reboot.Host{
				Act: act, Await: await, Vsock: p.vms.Vsock, Timeout: agentLimit,
				NoAgent: func() { p.vms.cfg.Report.Log("VM " + vm + ": no agent answers, so it is shut down and started") },
			}.Reboot(ctx, vm)
			return "it " + outcome, err
		})
	})
	ops.ApplyChanges.Register(t, func(ctx context.Context, vm string) (api.Job, error) {
		if _, err := p.vms.cfg.Volume.Definition(ctx, vm); err != nil {
			return api.Job{}, err
		}
		return p.Start(api.JobApply, vm, "", func(ctx context.Context, _ func(_, _ int64)) (string, error) {
			def, err := p.vms.cfg.Volume.Definition(ctx, vm)
			if err != nil || def.Pending == nil {
				return "it has no pending changes, and is left as it is", err
			}
			if err := p.vms.admitChange(def, def.Next()); err != nil { // before the guest is down
				return "", err
			}
			outcome, err := reboot.Host{Act: act, Await: await}.Restart(ctx, vm)
			if now, _ := p.vms.cfg.Volume.Definition(ctx, vm); err == nil && now.Pending != nil {
				err = fmt.Errorf("VM %s still has pending changes: it %s", vm, outcome)
			}
			return "it " + outcome, err
		})
	})
}
