package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	callEvents  = "events"
	callOutages = "outages" // Release 0.3.0 doesn't know it.
	// eventsLimit leaves time to answer with this host's own events.
	eventsLimit = 4 * time.Second
)

// Events implements ops.ListEvents.
func (m *Monitor) Events(ctx context.Context, since time.Time, vm string, pair bool) []api.Event {
	m.recordVerdicts(ctx)
	partner, list := m.cfg.Link.Partner(), m.cfg.Report.Events()
	for i, e := range list {
		list[i] = eventtext.Explain(e, partner)
	}
	if pair {
		ctx, cancel := context.WithTimeout(ctx, eventsLimit)
		defer cancel()
		// A partner that doesn't answer adds none.
		theirs, _ := link.CallOr(ctx, m.cfg.Link, callEvents, since, v020.Events)
		for _, e := range theirs {
			e.Host = partner
			list = append(list, eventtext.Explain(e, m.name))
		}
		slices.SortStableFunc(list, func(a, b api.Event) int { return a.At.Compare(b.At) })
		eventtext.MarkRepeats(list)
	}
	return slices.DeleteFunc(list, func(e api.Event) bool { return e.At.Before(since) || vm != "" && e.VM != vm })
}

func (m *Monitor) registerEvents(t ops.Table) {
	ops.ListEvents.Register(t, m.Events)
	ops.ListOutages.Register(t, m.Outages)
	link.Serve(m.cfg.Link, callOutages, func(ctx context.Context, _ struct{}) ([]api.Outage, error) {
		m.recordVerdicts(ctx)
		return link.Latest(m.OwnOutages()), nil
	})
	link.Serve(m.cfg.Link, callEvents, func(_ context.Context, since time.Time) ([]api.Event, error) {
		return slices.DeleteFunc(m.cfg.Report.Events(), func(e api.Event) bool { return e.At.Before(since) }), nil
	})
}

// Outages implements ops.ListOutages. An outage is only in the events of the host that ran the VM,
// so it adds the partner's. If that doesn't answer, its last report counts.
func (m *Monitor) Outages(ctx context.Context) []api.Outage {
	trends := m.recordVerdicts(ctx)
	ctx, cancel := context.WithTimeout(ctx, eventsLimit)
	defer cancel()
	theirs, err := link.Call[[]api.Outage](ctx, m.cfg.Link, callOutages, struct{}{})
	if err == nil {
		m.cfg.Link.LearnOutages(theirs)
	}
	return eventtext.Join(m.OwnOutages(), trends.Close(m.cfg.Link.State().Outages))
}

// OwnOutages implements link.Host.
func (m *Monitor) OwnOutages() []api.Outage {
	return eventtext.Outages(m.cfg.Report.Events(), m.cfg.Link.Partner())
}
