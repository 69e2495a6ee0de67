package monitor

import (
	"context"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/usage"
)

const (
	// loadCall asks the partner for its load. Release 0.2.0 doesn't know it.
	loadCall = "host load"
	// loadPolls is the number of polls that a measurement covers.
	loadPolls = 2
)

// loads caches how busy both hosts are.
type loads struct {
	meter        usage.Meter // only probeLoads uses it
	own, partner atomic.Pointer[api.HostLoad]
}

func (l *loads) serve(context.Context, struct{}) (*api.HostLoad, error) { return l.own.Load(), nil }

func (c *components) probeLoads(ctx context.Context) int {
	c.loads.own.Store(new(c.loads.meter.Read()))
	ctx, cancel := context.WithTimeout(ctx, componentsLimit)
	defer cancel()
	theirs, _ := link.Call[*api.HostLoad](ctx, c.monitor.cfg.Link, loadCall, struct{}{})
	c.loads.partner.Store(theirs)
	return loadPolls
}

// of returns the known loads of a host and its partner.
func (l *loads) of(h api.Host) (list []api.HostLoad) {
	add := func(name string, load *api.HostLoad) {
		if load != nil {
			list = append(list, *load)
			list[len(list)-1].Host = name
		}
	}
	add(h.Name, l.own.Load())
	if h.Session == "ok" {
		add(h.Peer, l.partner.Load())
	}
	return list
}
