package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
)

// verdicts remembers since when each VM has had its verdict.
type verdicts struct {
	mu     sync.Mutex
	trends status.Trends
	at     time.Time // when the VMs of the newest status were listed
}

// sampleVerdicts notes a sample's verdicts. Only if the events lack one does it ask the VMs'
// processes again, which would else be most of what monitoring costs.
func (m *Monitor) sampleVerdicts(ctx context.Context, s api.Status, at time.Time) {
	m.verdicts.mu.Lock()
	missing := m.missingEvents(s, at)
	m.verdicts.mu.Unlock()
	if len(missing) > 0 {
		m.recordVerdicts(ctx)
	}
}

// recordVerdicts collects the processes' events, and adds the verdicts that these don't show. The
// events are collected after the status, so that they cover all that it has seen.
func (m *Monitor) recordVerdicts(ctx context.Context) status.Trends {
	asked := time.Now()
	vms, err := m.cfg.VMs.VMs(ctx)
	s := m.statusOf(ctx, vms, err)
	m.cfg.Fleet.Collect(ctx)
	m.verdicts.mu.Lock()
	defer m.verdicts.mu.Unlock()
	if err == nil && ctx.Err() == nil { // Once cancelled, all processes would seem silent.
		m.cfg.Report.Keep(m.missingEvents(s, asked)...)
	}
	return m.verdicts.trends
}

// missingEvents ignores a status that a newer one has overtaken. The caller holds the lock.
func (m *Monitor) missingEvents(s api.Status, at time.Time) []api.Event {
	v := &m.verdicts
	if at.Before(v.at) {
		return nil
	}
	v.trends, v.at = v.trends.After(s, at.UTC()), at
	return v.trends.Record(s, at, m.cfg.Report.Events())
}
