// Package monitor describes a host and its pair: the status, the health check, the text on the
// consoles, events and outages, alerts, metrics and history. It only reads from the other parts of
// the daemon. The pure packages below it decide what the facts mean.
package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/internal/system"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/hvd/volume"
)

// sampleEvery is how often the status is sampled for alerts and history.
const sampleEvery = 5 * time.Second

// Config is what a Monitor needs.
type Config struct {
	Version, Build, Guests string // as in api.Host
	ReleaseDate            string // as api.ReleaseDate
	HostJSON               string
	HistoryDir             string
	Poll                   time.Duration
	// NICs are the host's network interfaces, and Addresses those of its API.
	NICs      func() []checkup.NIC
	Addresses func() []string
	// Mirror returns its state, or nil without one.
	Mirror func(context.Context) *api.Mirror
	// Backups returns how recent they are.
	Backups func() status.Backups
	// Spool returns the state of the backup spool, or nil.
	Spool func() *api.Spool
	// Differences returns a warning if the hosts' settings differ.
	Differences func() []api.Component
	// Pairing returns the state of the search for a partner.
	Pairing func() partner.State

	Identity *system.Identity
	KVM      *system.KVM
	Programs *system.Programs
	Loaded   *settings.Loaded
	Store    *settings.Store
	Power    Power
	Fleet    Fleet
	VMs      VMs
	Volume   *storage.Session
	Storage  *storage.Service
	Link     *link.Link
	Report   *journal.Reporter
}

// Power is the part of package power that a Monitor reads.
type Power interface {
	Describe(*api.Host)
	DescribePartner(*api.Partner)
	Findings() []api.Finding
	Fitness() (wire.Fitness, []fitness.Counter)
}

// Fleet is the VMs' processes, as in package fleet.
type Fleet interface {
	Definitions() []volume.Definition
	UUID(vm string) string
	Collect(context.Context)
}

// VMs is the part of package vms that a Monitor reads.
type VMs interface {
	VM(ctx context.Context, name string) (api.VM, error)
	VMs(context.Context) ([]api.VM, error)
	Recent(ctx context.Context, age time.Duration) vms.Listing
	MaxCPUs() (most int, why string)
	SATA() string
}

// Monitor is one host's. Its methods may be called concurrently.
type Monitor struct {
	cfg        Config
	name       string
	components *components
	alerter    *alerter
	meter      *meter
	verdicts   verdicts
}

// New registers the operations and the partner's calls.
func New(cfg Config, t ops.Table) *Monitor {
	m := &Monitor{cfg: cfg, name: cfg.Identity.Name}
	m.components, m.alerter, m.meter = newComponents(m), newAlerter(m, t), newMeter(m, t)
	ops.GetStatus.Register(t, m.Status)
	ops.GetHost.Register(t, m.Host)
	ops.CheckHost.Register(t, m.Check)
	m.registerEvents(t)
	return m
}

// pause is sampleEvery, or less for a daemon that polls more often than by default.
func (m *Monitor) pause() time.Duration { return min(sampleEvery, 10*m.cfg.Poll) }

// Run samples the status until ctx ends. observe gets each sample, too, and must not block.
func (m *Monitor) Run(ctx context.Context, observe func(api.Status)) {
	var all sync.WaitGroup
	defer all.Wait()
	for _, run := range []func(context.Context){m.components.run, m.alerter.Run, m.meter.run} {
		all.Go(func() { run(ctx) })
	}
	for supervise.Sleep(ctx, m.pause()) {
		l := m.cfg.VMs.Recent(ctx, m.pause()/2)
		if ctx.Err() != nil {
			return
		}
		s := m.statusOf(ctx, l.VMs, l.Err)
		m.alerter.observe(s)
		m.meter.observe(s, l.At)
		observe(s)
		if l.Err == nil {
			m.sampleVerdicts(ctx, s, l.At)
		}
	}
}

// ReloadAlerts applies new settings of the alerts' channels.
func (m *Monitor) ReloadAlerts() { m.alerter.Reload() }

// SendAlerts waits, within a limit, until the alerts for the present status have been sent.
func (m *Monitor) SendAlerts(ctx context.Context) {
	m.alerter.Flush(ctx, func(ctx context.Context) { m.alerter.observe(m.Status(ctx)) })
}

// SaveHistory writes the history for the last time, before the host powers off.
func (m *Monitor) SaveHistory() { m.meter.close() }

// ShareHistory returns what the partner asks for.
func (m *Monitor) ShareHistory(q history.Query) history.Reply { return m.meter.share(q) }
