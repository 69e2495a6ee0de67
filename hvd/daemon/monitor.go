package daemon

import (
	"context"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/supervise"
)

// monitorEvery is how often the status is sampled for alerts and history.
const monitorEvery = 5 * time.Second

// monitorPause is monitorEvery, or less for a daemon that polls more often than by default.
func (d *instance) monitorPause() time.Duration { return min(monitorEvery, 10*d.opt.Poll) }

// monitor passes the status to the observers until ctx ends. They share one sample, because it
// takes a request to each VM's process. An observer must not block.
func (d *instance) monitor(ctx context.Context, observers ...func(api.Status)) {
	for supervise.Sleep(ctx, d.monitorPause()) {
		s := d.Status(ctx)
		if ctx.Err() != nil { // the VMs would seem not to answer
			return
		}
		for _, observe := range observers {
			observe(s)
		}
	}
}
