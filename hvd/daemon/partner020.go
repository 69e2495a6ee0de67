package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

// What only a partner of release 0.2.0 needs, in both directions. Its calls hold one frame, so it
// reads in pages, and it has no calls by the IDs of operations.

// maxPages is more than a full journal or audit log takes.
const maxPages = 200

// The arguments and results of its paged calls. Each uses some of the fields.
type (
	range020 struct {
		api.AuditQuery
		From   int64     `json:"from,omitempty"` // Next of the page before, or an offset into the users
		Until  time.Time `json:"until,omitzero"` // keeps new events from shifting the pages
		Skip   int       `json:"skip,omitempty"`
		Unless string    `json:"unless,omitempty"`
	}
	page020 struct {
		history.Reply
		VMs     int              `json:"vms,omitempty"`    // how many of the query's the history covers
		Events  []api.Event      `json:"events,omitempty"` // newest first
		More    bool             `json:"more,omitempty"`
		Entries []api.AuditEntry `json:"entries,omitempty"`
		Next    int64            `json:"next,omitempty"`
		SHA256  string           `json:"sha256,omitempty"` // of all users
		Data    []byte           `json:"data,omitempty"`
	}
)

// unknownCall reports whether the partner has done nothing, because it doesn't know a call.
func unknownCall(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Status == http.StatusNotImplemented
}

// callOr is link.Call, with another way for a partner that doesn't know the call.
func callOr[In, Out any](ctx context.Context, l *link.Link, name string, in In, older func(context.Context, *link.Link, In) (Out, error)) (Out, error) {
	if out, err := link.Call[Out](ctx, l, name, in); !unknownCall(err) {
		return out, err
	}
	return older(ctx, l, in)
}

func (d *instance) serve020() {
	link.Serve(d.link, "settings", d.configurer.configureHere)
	link.Serve(d.link, "history", func(_ context.Context, q history.Query) (page020, error) {
		q.VMs = q.VMs[:min(len(q.VMs), 1)] // one always fits
		return page020{Reply: d.meter.share(q), VMs: 1}, nil
	})
	link.Serve(d.link, "read events", func(_ context.Context, r range020) (page020, error) {
		list := slices.DeleteFunc(d.report.Events(), func(e api.Event) bool { return e.At.Before(r.Since) || !r.Until.IsZero() && e.At.After(r.Until) })
		slices.Reverse(list)
		page, rest := cutPage(list[min(max(r.Skip, 0), len(list)):])
		return page020{Events: page, More: len(rest) > 0}, nil
	})
	link.Serve(d.link, "read audit log", func(_ context.Context, r range020) (p page020, _ error) {
		entries, ids := d.audit.Numbered(r.AuditQuery)
		first, _ := slices.BinarySearch(ids, uint64(r.From))
		if p.Entries, entries = cutPage(entries[first:]); len(entries) > 0 {
			p.Next = int64(ids[first+len(p.Entries)])
		}
		return p, nil
	})
	link.Serve(d.link, "read users", func(_ context.Context, r range020) (p page020, _ error) {
		file, from := d.users.File(), int(r.From)
		if p.SHA256 = hashOf(file); p.SHA256 != r.Unless && from >= 0 && from < len(file) {
			p.Data = file[from:min(len(file), from+link.MaxPart*2/3)] // base64 adds a third
		}
		return p, nil
	})
}

// cutPage splits off what fits into a frame.
func cutPage[T any](list []T) (page, rest []T) {
	room := link.MaxPart - 100
	for i, v := range list {
		b, _ := json.Marshal(v) // it was stored as JSON
		if room -= len(b) + 1; room < 0 {
			return list[:i], list[i:]
		}
	}
	return list, nil
}

// readPages calls for pages until take, which moves r on, needs no more.
func readPages(ctx context.Context, l *link.Link, name string, r *range020, take func(page020) (more bool)) error {
	for range maxPages {
		if p, err := link.Call[page020](ctx, l, name, r); err != nil || !take(p) {
			return err
		}
	}
	return fmt.Errorf("%s: host %s has too many", name, l.Partner())
}

func events020(ctx context.Context, l *link.Link, since time.Time) (list []api.Event, err error) {
	r := range020{AuditQuery: api.AuditQuery{Since: since}}
	err = readPages(ctx, l, "read events", &r, func(p page020) bool {
		if list = append(list, p.Events...); len(list) > 0 {
			r.Until, r.Skip = list[0].At, len(list)
		}
		return p.More
	})
	slices.Reverse(list)
	return list, err
}

func audit020(ctx context.Context, l *link.Link, q api.AuditQuery) (list []api.AuditEntry, err error) {
	r := range020{AuditQuery: q}
	err = readPages(ctx, l, "read audit log", &r, func(p page020) bool {
		list, r.From = append(list, p.Entries...), p.Next
		return p.Next != 0
	})
	return list, err
}

func users020(ctx context.Context, l *link.Link, unless string) (file []byte, err error) {
	r := range020{Unless: unless}
	err = readPages(ctx, l, "read users", &r, func(p page020) bool {
		if file = append(file, p.Data...); len(p.Data) == 0 { // the same, or changed between two pages
			file = nil
		}
		r.From = int64(len(file))
		return p.SHA256 != unless && p.SHA256 != hashOf(file)
	})
	return file, err
}

func history020(ctx context.Context, l *link.Link, q history.Query) (all history.Reply, err error) {
	for p := (page020{}); len(q.VMs) > 0 && err == nil; q.VMs = q.VMs[min(max(p.VMs, 1), len(q.VMs)):] {
		p, err = link.Call[page020](ctx, l, "history", q)
		all.Records, all.Generation = all.Records+p.Records, p.Generation
	}
	return all, err
}

// operations020 has the partner carry out the operations that are forwarded.
func (d *core) operations020() ops.Table {
	t := ops.Table{}
	ops.RegisterActions(t, d.act020)
	ops.RegisterSettings(t, func(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
		if b, _ := json.Marshal(r); len(b) > link.MaxPart {
			return api.Settings{}, api.Errorf(http.StatusRequestEntityTooLarge, "the change is too large to pass on to host %s: ask that host", r.Host)
		}
		return link.Call[api.Settings](ctx, d.link, "settings", r)
	})
	ops.ShutDownHost.Register(t, func(ctx context.Context, _ string, r api.ShutdownRequest) (api.Shutdown, error) {
		return link.Call[api.Shutdown](ctx, d.link, shutdownCall, shutdownOrder{Force: r.Force})
	})
	return t
}

// act020 asks the partner's API, and gives an order only if that wasn't reached.
func (d *core) act020(ctx context.Context, vm, action string) (o api.Outcome, err error) {
	other, err := d.PartnerAPI(vm)
	if err == nil {
		defer other.Close()
		var asked atomic.Bool
		o, err = other.Act(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { asked.Store(true) }}), vm, action)
		if _, refused := errors.AsType[*api.Error](err); err == nil || refused || ctx.Err() != nil {
			return o, err
		} else if asked.Load() {
			return o, d.answerLost(vm)
		}
	}
	if line := map[string]string{"shutdown": "was told to shut down", "stop": "is switched off"}[action]; line != "" {
		return api.Outcome{Line: line, VM: api.VM{Name: vm}}, d.link.Order(ctx, vm, action)
	}
	return o, err
}
