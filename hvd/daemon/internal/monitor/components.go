package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/volume"
)

const (
	// componentsCall asks the partner for its own components.
	componentsCall = "components"
	// componentsLimit bounds that call, and componentsLast is for how long its answer counts.
	componentsLimit = 5 * time.Second
	componentsLast  = 20 * time.Second
	// leastPause is the shortest poll of the probes, whatever Config.Poll is.
	leastPause = 200 * time.Millisecond
	// spacePolls is after how many polls the volume's free space is read again.
	spacePolls = 10
	// secretPolls spaces out the logins with the partner's names, since a NAS logs each one.
	secretPolls = 200
	// volumeProbeLimit bounds a probe of the volume.
	volumeProbeLimit = 30 * time.Second
)

// components caches what the status needs and can't wait for. Each source has its own goroutine,
// so that a hung /perm, target or partner holds up only its own facts.
type components struct {
	monitor *Monitor
	reading chan struct{} // full while switchedOff reads the volume
	loads   loads

	mu         sync.Mutex // guards what follows; slices and maps are replaced, never changed
	checked    []api.Component
	faults     map[string]string // by portal
	refused    string            // see probeSecret
	size, free uint64
	lags       status.Lags
	reported   []api.Component
	reportedAt time.Time
	session    *time.Time // link.State.Since of the session that brought the report
}

func newComponents(monitor *Monitor) *components {
	c := &components{monitor: monitor, reading: make(chan struct{}, 1)}
	link.Serve(monitor.cfg.Link, componentsCall, func(ctx context.Context, _ struct{}) ([]api.Component, error) {
		f := status.Facts{Host: monitor.Host(ctx)}
		c.fill(&f)
		return f.Own(), nil
	})
	link.Serve(monitor.cfg.Link, loadCall, c.loads.serve)
	return c
}

// run refreshes the cache until ctx ends.
func (c *components) run(ctx context.Context) {
	var all sync.WaitGroup
	// A probe returns the number of polls until its next run.
	for _, probe := range []func(context.Context) int{c.check, c.probePortals, c.probeSpace, c.probeSecret, c.probeLoads, c.askPartner} {
		all.Go(func() {
			for supervise.Sleep(ctx, time.Duration(probe(ctx))*max(c.monitor.cfg.Poll, leastPause)) {
			}
		})
	}
	all.Wait()
}

func (c *components) check(context.Context) int {
	checked := checkup.Components(c.monitor.facts())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checked = checked
	return 1
}

// probePortals finds a dead path that isn't in use.
func (c *components) probePortals(ctx context.Context) int {
	if c.monitor.cfg.Volume.State().Line != "ok" { // A failure would outlast the outage.
		return 1
	}
	blocks, err := c.monitor.cfg.Volume.Blocks()
	if err != nil {
		return 1
	}
	ctx, cancel := context.WithTimeout(ctx, volumeProbeLimit)
	defer cancel()
	faults := c.monitor.cfg.Storage.PortalFaults(ctx, blocks)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = faults
	return 1
}

func (c *components) probeSpace(ctx context.Context) int {
	v, err := c.monitor.cfg.Volume.Volume()
	if err != nil {
		return 1
	}
	ctx, cancel := context.WithTimeout(ctx, volumeProbeLimit)
	defer cancel()
	// After a failure, the last figures stay.
	if h, err := volume.Inspect(ctx, v.Blocks()); err == nil && h.Err == nil {
		blocks, blockSize := v.Blocks().Capacity()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.size, c.free = blocks*uint64(blockSize), h.Free
	}
	return spacePolls
}

// probeSecret finds a CHAP secret with which a failover couldn't log in.
func (c *components) probeSecret(ctx context.Context) int {
	blocks, err := c.monitor.cfg.Volume.Blocks()
	if err != nil || c.monitor.cfg.Volume.State().Line != "ok" || c.monitor.cfg.Link.Partner() == "" {
		return 1
	}
	ctx, cancel := context.WithTimeout(ctx, volumeProbeLimit)
	defer cancel()
	name := c.monitor.cfg.Storage.RefusedName(ctx, blocks, false)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refused = name
	if name != "" {
		return spacePolls
	}
	return secretPolls
}

func (c *components) askPartner(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, componentsLimit)
	defer cancel()
	session, peer := c.monitor.cfg.Link.State().Since, c.monitor.cfg.Link.Partner()
	if report, err := link.Call[[]api.Component](ctx, c.monitor.cfg.Link, componentsCall, struct{}{}); err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.reported, c.reportedAt, c.session = status.Accept(peer, report), time.Now(), session
	}
	return 1
}

// fill adds the cached facts.
func (c *components) fill(f *status.Facts) {
	session, cfg := c.monitor.cfg.Link.State(), c.monitor.cfg.Loaded.Config()
	alerts, none := c.monitor.alerter.Components()
	c.mu.Lock()
	defer c.mu.Unlock()
	f.Probes = status.Probes{Checked: c.checked, VolumeBytes: c.size, FreeBytes: c.free, RefusedName: c.refused}
	f.Probes.Alerts, f.Probes.NoAlerts = alerts, none
	if v := cfg.Volume; v != nil && !v.IsMirror() {
		for _, portal := range []string{v.Portal, v.Portal2} {
			if portal != "" {
				f.Probes.Portals = append(f.Probes.Portals, status.Portal{Address: portal, Fault: c.faults[portal]})
			}
		}
	}
	if len(c.reported) > 0 && c.reported[0].Host == f.Host.Peer { // It may be a former partner's.
		f.Reported, f.Current = c.reported, c.session == session.Since && time.Since(c.reportedAt) < componentsLast
	}
}

// sampleLags updates and returns the record of lagging secondaries and slowed guests.
func (c *components) sampleLags(f status.Facts) status.Lags {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lags = c.lags.After(f)
	return c.lags
}
