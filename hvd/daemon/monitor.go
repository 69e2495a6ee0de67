package daemon

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
)

// monitorEvery is how often the status is sampled for alerts and history.
const monitorEvery = 5 * time.Second

// monitorPause is monitorEvery, or less for a daemon that polls more often than by default.
func (d *core) monitorPause() time.Duration { return min(monitorEvery, 10*d.opt.Poll) }

// listing is a result of VMs.
type listing struct {
	at  time.Time
	vms []api.VM
	err error
}

// VMs implements ops.ListVMs, and keeps the result for the monitor.
func (d *core) VMs(ctx context.Context) ([]api.VM, error) {
	vms, err := d.Definitions.VMs(ctx)
	if ctx.Err() == nil { // else the VMs would seem not to answer
		d.listed.Store(&listing{time.Now(), slices.Clone(vms), err})
	}
	return vms, err
}

// recentVMs returns a listing of the last half of a pause; nil if ctx has ended. A request to each
// VM's process would be most of what monitoring costs, and the link makes these every 2 s anyway.
func (d *core) recentVMs(ctx context.Context) *listing {
	if l := d.listed.Load(); l == nil || time.Since(l.at) > d.monitorPause()/2 {
		_, _ = d.VMs(ctx) // the listing has the error
	}
	if ctx.Err() != nil {
		return nil
	}
	return d.listed.Load()
}

// monitor passes the status to the observers until ctx ends. An observer must not block.
func (d *instance) monitor(ctx context.Context, observers ...func(api.Status)) {
	for supervise.Sleep(ctx, d.monitorPause()) {
		l := d.recentVMs(ctx)
		if l == nil {
			return
		}
		s := d.statusOf(ctx, l.vms, l.err)
		d.meter.sampled = l.at
		for _, observe := range observers {
			observe(s)
		}
	}
}

// idOf is the UUID of a VM, or empty.
func (d *core) idOf(name string) string {
	v := d.fleet.Find(name)
	if v == nil {
		return ""
	}
	def, _ := v.Definition()
	return strings.ToLower(def.UUID)
}
