package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	callEvents = "events"
	// eventsLimit leaves time to answer with this host's own events.
	eventsLimit = 4 * time.Second
)

// Events implements ops.ListEvents.
func (d *core) Events(ctx context.Context, since time.Time, vm string, pair bool) []api.Event {
	d.fleet.Collect(ctx)
	partner, list := d.link.Partner(), d.report.Events()
	for i, e := range list {
		list[i] = eventtext.Explain(e, partner)
	}
	if pair {
		ctx, cancel := context.WithTimeout(ctx, eventsLimit)
		defer cancel()
		theirs, _ := callOr(ctx, d.link, callEvents, since, events020) // none if it doesn't answer
		for _, e := range theirs {
			e.Host = partner
			list = append(list, eventtext.Explain(e, d.name))
		}
		slices.SortStableFunc(list, func(a, b api.Event) int { return a.At.Compare(b.At) })
	}
	return slices.DeleteFunc(list, func(e api.Event) bool { return e.At.Before(since) || vm != "" && e.VM != vm })
}

func (d *core) registerEvents() {
	ops.ListEvents.Register(d.ops, d.Events)
	ops.ListOutages.Register(d.ops, d.Outages)
	link.Serve(d.link, callEvents, func(_ context.Context, since time.Time) ([]api.Event, error) {
		return slices.DeleteFunc(d.report.Events(), func(e api.Event) bool { return e.At.Before(since) }), nil
	})
}
