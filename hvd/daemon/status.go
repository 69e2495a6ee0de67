package daemon

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/status"
)

// Status implements server.Backend.
func (d *instance) Status(ctx context.Context) api.Status {
	vms, err := d.VMs(ctx)
	f := status.Facts{Now: time.Now().UTC(), Host: d.Host(ctx), VMs: vms}
	if err != nil {
		f.Unknown = api.OneLine(err.Error())
	}
	if link := d.link.State(); link.Partner != nil {
		p := *link.Partner
		p.Unfit, p.UnfitReason = link.Fitness.Why, api.Reason(link.Fitness.Reason)
		d.power.describePartner(&p)
		f.Partner = &p
	}
	return status.Of(f)
}
