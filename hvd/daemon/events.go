package daemon

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
	"github.com/duet-ft/duet/hvd/daemon/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

const (
	// readEvents is the call by which a host reads its partner's events, newest first.
	readEvents = "read events"
	// maxEventPages is more than a full journal takes.
	maxEventPages = 64
	// eventsLimit leaves time to answer with this host's own events.
	eventsLimit = 4 * time.Second
)

// eventRange selects a page. Until keeps new events from shifting the pages after the first.
type eventRange struct {
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	Skip  int       `json:"skip,omitempty"`
}

type eventPage struct {
	Events []api.Event `json:"events"`
	More   bool        `json:"more,omitempty"`
}

// Events implements ops.ListEvents.
func (d *core) Events(ctx context.Context, since time.Time, vm string, pair bool) []api.Event {
	d.fleet.Collect(ctx)
	partner, list := d.link.Partner(), d.report.Events()
	for i, e := range list {
		list[i] = eventtext.Explain(e, partner)
	}
	if pair {
		list = append(list, d.partnerEvents(ctx, since)...)
		slices.SortStableFunc(list, func(a, b api.Event) int { return a.At.Compare(b.At) })
	}
	return slices.DeleteFunc(list, func(e api.Event) bool { return e.At.Before(since) || vm != "" && e.VM != vm })
}

func (d *core) registerEvents() {
	ops.ListEvents.Register(d.ops, d.Events)
	ops.ListOutages.Register(d.ops, d.Outages)
	link.Serve(d.link, readEvents, func(_ context.Context, r eventRange) (page eventPage, _ error) {
		room := link.MaxCall - 100
		for _, e := range slices.Backward(d.report.Events()) {
			if e.At.Before(r.Since) || !r.Until.IsZero() && e.At.After(r.Until) {
				continue
			}
			if r.Skip--; r.Skip >= 0 {
				continue
			}
			b, _ := json.Marshal(e) // the journal has stored it as JSON
			if room -= len(b) + 1; room < 0 {
				page.More = len(page.Events) > 0
				break
			}
			page.Events = append(page.Events, e)
		}
		return page, nil
	})
}

// partnerEvents returns the partner's events since a time, oldest first. Of a partner that is slow
// it returns the newest, and of one that is down or has an older release none.
func (d *core) partnerEvents(ctx context.Context, since time.Time) (list []api.Event) {
	ctx, cancel := context.WithTimeout(ctx, eventsLimit)
	defer cancel()
	ask := eventRange{Since: since}
	for range maxEventPages {
		page, err := link.Call[eventPage](ctx, d.link, readEvents, ask)
		if list = append(list, page.Events...); err != nil || !page.More || len(list) == 0 {
			break
		}
		ask.Until, ask.Skip = list[0].At, len(list)
	}
	slices.Reverse(list)
	for i, e := range list {
		e.Host = d.link.Partner()
		list[i] = eventtext.Explain(e, d.name)
	}
	return list
}
