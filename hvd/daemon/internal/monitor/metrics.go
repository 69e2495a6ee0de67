package monitor

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/cost"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/exporter"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/historyfile"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/writebehind"
)

// These are the calls between the hosts about metrics.
const (
	callHistory = "whole history"
	callCost    = "cost"
)

// meter keeps the VMs' history, and answers scrapes.
type meter struct {
	monitor *Monitor
	store   history.Store
	born    int64 // lets the partner notice a restart of this daemon

	mu       sync.Mutex
	file     *writebehind.Writer
	latest   exporter.Facts // replaced, never changed
	observed time.Time
	ids      []string           // of the VMs that are defined
	vms      map[string]metered // by UUID
}

// metered is what is known of a VM as of the latest status.
type metered struct {
	reading history.Reading
	load    history.Sample
}

func newMeter(monitor *Monitor, t ops.Table) *meter {
	m := &meter{monitor: monitor, born: time.Now().UnixNano()}
	ops.GetMetrics.Register(t, exporter.New(m.facts).ServeHTTP)
	ops.GetHistory.Register(t, m.History)
	ops.GetCost.Register(t, m.Cost)
	link.Serve(monitor.cfg.Link, callHistory, func(_ context.Context, q history.Query) (history.Reply, error) { return m.share(q), nil })
	link.Serve(monitor.cfg.Link, callCost, func(ctx context.Context, name string) (api.Cost, error) {
		if v, err := monitor.cfg.VMs.VM(ctx, name); err == nil && v.Live {
			return m.costHere(v), nil
		}
		return cost.None("%.40s isn't running", name), nil
	})
	return m
}

func (m *meter) share(q history.Query) history.Reply {
	return history.Reply{Generation: m.born + int64(m.store.Loads()), Records: string(m.store.Share(q, time.Now()))}
}

// run keeps the history on disk, and up to date with the partner's, until ctx ends.
func (m *meter) run(ctx context.Context) {
	m.mu.Lock()
	m.file = historyfile.Open(m.monitor.cfg.HistoryDir, &m.store, func(err error) {
		line := "the VMs' history is saved again"
		if err != nil {
			line = "the VMs' history can't be read or saved: " + api.OneLine(err.Error())
		}
		m.monitor.cfg.Report.Log(line)
	})
	m.mu.Unlock()
	defer m.close()

	var puller history.Puller
	for supervise.Sleep(ctx, m.monitor.pause()) {
		m.mu.Lock()
		ids := m.ids
		m.mu.Unlock()
		// An error is a partner that is down. What it has is fetched when that ends.
		_ = puller.Pull(&m.store, ids, time.Now(), func(q history.Query) (history.Reply, error) {
			ctx, cancel := context.WithTimeout(ctx, link.SlowCall)
			defer cancel()
			return link.CallOr(ctx, m.monitor.cfg.Link, callHistory, q, v020.History)
		})
	}
}

// close saves the history for the last time. It waits no more than a moment for the disk.
func (m *meter) close() {
	m.mu.Lock()
	file := m.file
	m.mu.Unlock()
	if file != nil {
		file.Close()
	}
}

// observe adds a status, whose VMs were listed at now.
func (m *meter) observe(s api.Status, now time.Time) {
	arrivals := history.Arrivals(s, m.monitor.cfg.Report.Events())
	var ids []string
	named := map[string]string{}
	for _, v := range s.VMs {
		if id := m.monitor.cfg.Fleet.UUID(v.Name); id != "" {
			ids, named[v.Name] = append(ids, id), id
		}
	}
	m.store.Define(ids)

	m.mu.Lock()
	defer m.mu.Unlock()
	moves, vms := map[exporter.Arrival]int{}, make(map[string]metered, len(ids))
	maps.Copy(moves, m.latest.Moves)
	maps.DeleteFunc(moves, func(a exporter.Arrival, _ int) bool { return named[a.VM] == "" })
	for _, v := range s.VMs {
		id, reading := named[v.Name], history.Reading{At: now, VM: v.VM}
		if id == "" {
			continue
		}
		load, ok := history.Between(m.vms[id].reading, reading)
		if ok {
			m.store.Add(id, load)
		}
		vms[id] = metered{reading, load}
		for _, move := range arrivals[v.Name] {
			if m.store.Move(id, move) {
				moves[exporter.Arrival{VM: v.Name, Kind: move.Kind}]++
			}
		}
	}
	m.latest, m.observed, m.ids, m.vms = exporter.Facts{Status: s, Moves: moves}, now, ids, vms
}

// facts are those of the monitor's latest status, so that a scrape asks no VM's process.
func (m *meter) facts(ctx context.Context) exporter.Facts {
	m.mu.Lock()
	f, stale := m.latest, time.Since(m.observed) > 3*sampleEvery
	m.mu.Unlock()
	if stale {
		f.Status = m.monitor.Status(ctx)
	}
	return f
}

func (m *meter) History(ctx context.Context, name, span string) (api.History, error) {
	id := m.monitor.cfg.Fleet.UUID(name)
	if id == "" {
		if _, err := m.monitor.cfg.VMs.VM(ctx, name); err != nil {
			return api.History{}, err
		}
	}
	h, err := m.store.History(id, strings.ToLower(strings.TrimSpace(cmp.Or(span, api.SpanHour))), time.Now())
	if err != nil { // The span is unknown.
		return h, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	return h, nil
}

func (m *meter) Cost(ctx context.Context, name string) (api.Cost, error) {
	v, err := m.monitor.cfg.VMs.VM(ctx, name)
	switch {
	case err != nil:
		return api.Cost{}, err
	case v.Live:
		return m.costHere(v), nil
	case v.Silent:
		return cost.None("the process of %s doesn't answer", name), nil
	case v.Owner == api.OwnerNobody || m.monitor.cfg.Link.Partner() == "":
		return cost.None("%s isn't running", name), nil
	}
	ctx, cancel := context.WithTimeout(ctx, link.SlowCall)
	defer cancel()
	c, err := link.Call[api.Cost](ctx, m.monitor.cfg.Link, callCost, name)
	if err != nil {
		return cost.None("%s doesn't run on this host, and %s", name, api.OneLine(err.Error())), nil
	}
	return c, nil
}

func (m *meter) costHere(v api.VM) api.Cost {
	id := m.monitor.cfg.Fleet.UUID(v.Name)
	m.mu.Lock()
	load := m.vms[id].load
	m.mu.Unlock()
	return cost.Of(v, load, m.monitor.cfg.Link.Partner())
}
