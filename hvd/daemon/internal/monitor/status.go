package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

// Status implements ops.GetStatus.
func (m *Monitor) Status(ctx context.Context) api.Status {
	vms, err := m.cfg.VMs.VMs(ctx)
	return m.statusOf(ctx, vms, err)
}

// statusOf is Status for what VMs has returned.
func (m *Monitor) statusOf(ctx context.Context, vms []api.VM, err error) api.Status {
	f := status.Facts{Now: time.Now().UTC(), Host: m.Host(ctx), VMs: vms, WriteErrors: m.cfg.Storage.WriteErrors.Ledger()}
	loss := m.cfg.Storage.Ledger.Verdict()
	f.Outdated, f.Interrupted = loss.Outdated, slices.Concat(loss.Interrupted, loss.Resumes, loss.Stopped)
	if err != nil {
		f.Unknown = api.OneLine(err.Error())
	}
	if link := m.cfg.Link.State(); link.Partner != nil {
		p := *link.Partner
		p.Unfit, p.UnfitReason = link.Fitness.Why, api.Reason(link.Fitness.Reason)
		m.cfg.Power.DescribePartner(&p)
		f.Partner = &p
	}
	m.components.fill(&f)
	f.Mirror, f.Spool = m.cfg.Mirror(ctx), m.cfg.Spool()
	f.ReleaseDate = m.cfg.ReleaseDate
	f.Probes.Unlike = m.cfg.Differences()
	f.Off, f.Backups = m.switchedOff(vms), m.cfg.Backups()
	f.Lags = m.components.sampleLags(f)
	f.Probes.Loads = m.components.loads.of(f.Host)
	return status.Of(f)
}

// ownersWait is how long the status waits for the volume.
const ownersWait = 250 * time.Millisecond

// switchedOff reads from the volume which VMs are off, for those whose processes don't know it yet.
// There are such VMs only for seconds after a stop or a boot. Only one read runs at a time.
func (m *Monitor) switchedOff(vms []api.VM) map[string]bool {
	unread := slices.DeleteFunc(slices.Clone(vms), func(v api.VM) bool { return !status.Unread(v) })
	v, err := m.cfg.Volume.Volume()
	if len(unread) == 0 || err != nil {
		return nil
	}
	timeout := time.After(ownersWait)
	select {
	case m.components.reading <- struct{}{}:
	case <-timeout:
		return nil
	}
	done := make(chan map[string]bool, 1)
	go func() {
		defer func() { <-m.components.reading }()
		ctx, cancel := context.WithTimeout(context.Background(), volumeProbeLimit)
		defer cancel()
		off := map[string]bool{}
		for _, def := range m.cfg.Fleet.Definitions() {
			if slices.ContainsFunc(unread, func(vm api.VM) bool { return vm.Name == def.Name }) {
				block, err := define.Block(ctx, v, def)
				off[def.Name] = err == nil && block.Off()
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
