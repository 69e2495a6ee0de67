package daemon

import (
	"context"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/disks"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// callStopReading has the partner release a stopped VM that it backs up, as a user starts it.
const callStopReading = "stop reading"

func newSnapshots(d *core) *disks.Snapshots {
	link.Serve(d.link, callStopReading, func(_ context.Context, vm string) (struct{}, error) {
		d.StopReading(vm)
		return struct{}{}, nil
	})
	s := &disks.Snapshots{Disks: d.Jobs, Read: d.ReadVMToVolume, Admit: d.Admit}
	s.Register(d.ops)
	return s
}

// stopPartnerReading needs no answer: the VM's arbiter block says whether it is free.
func (d *core) stopPartnerReading(ctx context.Context, vm string) {
	_, _ = link.Call[struct{}](ctx, d.link, callStopReading, vm)
}

// releaseStays is false while an update is on trial: the host may return to a release that can't
// read definitions of version 6.
func (d *core) releaseStays() bool {
	u := d.update.Load()
	return u == nil || u.Phase != api.UpdateTrial
}

// extentsAllowed reports whether this host and its partner, if there is one, read definitions of
// version 6 for good.
func (d *core) extentsAllowed() bool {
	return d.releaseStays() && hostcfg.PartnerAbilities(d.opt.Config, d.config().Peer, hostcfg.Abilities{Extents: true}).Extents
}

// publishDisks has both hosts follow a change of a VM's disks now. A host that misses it does so
// when it next reads the volume.
func (d *core) publishDisks(ctx context.Context, vm string) {
	d.link.Reread(ctx, vm) // first, as a secondary should know of a growth before the guest does
	_ = d.Reread(ctx, vm)
}
