package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

// Status implements ops.GetStatus.
func (d *instance) Status(ctx context.Context) api.Status {
	vms, err := d.VMs(ctx)
	return d.statusOf(ctx, vms, err)
}

// statusOf is Status for what VMs has returned.
func (d *instance) statusOf(ctx context.Context, vms []api.VM, err error) api.Status {
	f := status.Facts{Now: time.Now().UTC(), Host: d.Host(ctx), VMs: vms, WriteErrors: d.writeErrors.get()}
	f.Outdated = d.ledger.Verdict().Outdated
	if err != nil {
		f.Unknown = api.OneLine(err.Error())
	}
	if link := d.link.State(); link.Partner != nil {
		p := *link.Partner
		p.Unfit, p.UnfitReason = link.Fitness.Why, api.Reason(link.Fitness.Reason)
		d.power.describePartner(&p)
		f.Partner = &p
	}
	d.components.fill(&f)
	f.Mirror = d.mirrorStatus(ctx)
	f.Probes.Unlike = d.configurer.unlike()
	f.Off, f.Backups = d.switchedOff(vms), d.backups.Facts()
	f.Lags, f.Slowed = d.components.sampleLags(f)
	f.Probes.Loads = d.components.loads.of(f.Host)
	return status.Of(f)
}

// ownersWait is how long the status waits for the volume.
const ownersWait = 250 * time.Millisecond

// switchedOff asks the volume which VMs are off, of those whose processes don't know yet. There are
// such VMs only for seconds after a stop or the host's boot. One round runs at a time.
func (d *instance) switchedOff(vms []api.VM) map[string]bool {
	unread := slices.DeleteFunc(slices.Clone(vms), func(v api.VM) bool { return !status.Unread(v) })
	v, err := d.volume.Volume()
	if len(unread) == 0 || err != nil {
		return nil
	}
	timeout := time.After(ownersWait)
	select {
	case d.components.reading <- struct{}{}:
	case <-timeout:
		return nil
	}
	done := make(chan map[string]bool, 1)
	go func() {
		defer func() { <-d.components.reading }()
		ctx, cancel := context.WithTimeout(context.Background(), volumeProbeLimit)
		defer cancel()
		off := map[string]bool{}
		for _, vm := range unread {
			if member := d.fleet.Find(vm.Name); member != nil {
				def, _ := member.Definition()
				block, err := define.Block(ctx, v, def)
				off[vm.Name] = err == nil && block.Off()
			}
		}
		done <- off
	}()
	select {
	case off := <-done:
		return off
	case <-timeout:
		return nil
	}
}
