// Package v020 has the calls between the hosts that come from release 0.2.0. A call of that release
// holds only one frame, so long lists are read in pages, and it has no calls by operation ID.
package v020

import (
	"context"
	"crypto/sha256"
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

// CallShutDown passes a Shutdown to the partner, which answers with an api.Shutdown. Later releases
// still use it to shut the pair down.
const CallShutDown = "shut down"

// Shutdown is what a user wants of one host.
type Shutdown struct {
	Pair  bool `json:"pair,omitempty"`
	Force bool `json:"force,omitempty"`
}

// maxPages is more than a full journal or audit log takes.
const maxPages = 200

// These are the arguments and results of the paged calls. Each call uses some of the fields.
type (
	window struct {
		api.AuditQuery
		From   int64     `json:"from,omitempty"` // the previous page's Next, or an offset in users
		Until  time.Time `json:"until,omitzero"` // keeps new events from shifting the pages
		Skip   int       `json:"skip,omitempty"`
		Unless string    `json:"unless,omitempty"`
	}
	page struct {
		history.Reply
		VMs     int              `json:"vms,omitempty"`    // how many queried VMs the reply covers
		Events  []api.Event      `json:"events,omitempty"` // newest first
		More    bool             `json:"more,omitempty"`
		Entries []api.AuditEntry `json:"entries,omitempty"`
		Next    int64            `json:"next,omitempty"`
		SHA256  string           `json:"sha256,omitempty"` // of all users
		Data    []byte           `json:"data,omitempty"`
	}
)

// Host has the functions that serve a partner of release 0.2.0.
type Host struct {
	Configure func(context.Context, ops.SettingsRequest) (api.Settings, error)
	History   func(history.Query) history.Reply
	Events    func() []api.Event
	Audit     func(api.AuditQuery) (entries []api.AuditEntry, numbers []uint64)
	Users     func() []byte
}

// Serve answers the partner's calls.
func Serve(l *link.Link, h Host) {
	link.Serve(l, "settings", h.Configure)
	link.Serve(l, "history", func(_ context.Context, q history.Query) (page, error) {
		q.VMs = q.VMs[:min(len(q.VMs), 1)] // The history of one VM always fits.
		return page{Reply: h.History(q), VMs: 1}, nil
	})
	link.Serve(l, "read events", func(_ context.Context, r window) (page, error) {
		list := slices.DeleteFunc(h.Events(), func(e api.Event) bool { return e.At.Before(r.Since) || !r.Until.IsZero() && e.At.After(r.Until) })
		slices.Reverse(list)
		first, rest := cutPage(list[min(max(r.Skip, 0), len(list)):])
		return page{Events: first, More: len(rest) > 0}, nil
	})
	link.Serve(l, "read audit log", func(_ context.Context, r window) (p page, _ error) {
		entries, ids := h.Audit(r.AuditQuery)
		first, _ := slices.BinarySearch(ids, uint64(r.From))
		p.Entries, entries = cutPage(entries[first:])
		if len(entries) > 0 {
			p.Next = int64(ids[first+len(p.Entries)])
		}
		return p, nil
	})
	link.Serve(l, "read users", func(_ context.Context, r window) (p page, _ error) {
		file, from := h.Users(), int(r.From)
		p.SHA256 = Hash(file)
		if p.SHA256 != r.Unless && from >= 0 && from < len(file) {
			p.Data = file[from:min(len(file), from+link.MaxPart*2/3)] // Base64 adds a third.
		}
		return p, nil
	})
}

// cutPage splits off what fits into a frame.
func cutPage[T any](list []T) (first, rest []T) {
	room := link.MaxPart - 100
	for i, v := range list {
		b, _ := json.Marshal(v) // It was stored as JSON.
		if room -= len(b) + 1; room < 0 {
			return list[:i], list[i:]
		}
	}
	return list, nil
}

// readPages repeats a call until take, which advances r, needs no more.
func readPages(ctx context.Context, l *link.Link, name string, r *window, take func(page) (more bool)) error {
	for range maxPages {
		if p, err := link.Call[page](ctx, l, name, r); err != nil || !take(p) {
			return err
		}
	}
	return fmt.Errorf("%s: host %s has too many", name, l.Partner())
}

// Events reads the partner's events, oldest first.
func Events(ctx context.Context, l *link.Link, since time.Time) (list []api.Event, err error) {
	r := window{AuditQuery: api.AuditQuery{Since: since}}
	err = readPages(ctx, l, "read events", &r, func(p page) bool {
		list = append(list, p.Events...)
		if len(list) > 0 {
			r.Until, r.Skip = list[0].At, len(list)
		}
		return p.More
	})
	slices.Reverse(list)
	return list, err
}

// Audit reads the partner's audit log.
func Audit(ctx context.Context, l *link.Link, q api.AuditQuery) (list []api.AuditEntry, err error) {
	r := window{AuditQuery: q}
	err = readPages(ctx, l, "read audit log", &r, func(p page) bool {
		list, r.From = append(list, p.Entries...), p.Next
		return p.Next != 0
	})
	return list, err
}

// Users reads the partner's file of users, or returns nil if its Hash is unless.
func Users(ctx context.Context, l *link.Link, unless string) (file []byte, err error) {
	r := window{Unless: unless}
	err = readPages(ctx, l, "read users", &r, func(p page) bool {
		file = append(file, p.Data...)
		if len(p.Data) == 0 { // The file is unchanged, or it shrank between two pages.
			file = nil
		}
		r.From = int64(len(file))
		return p.SHA256 != unless && p.SHA256 != Hash(file)
	})
	return file, err
}

// History reads the partner's history, a few VMs at a time.
func History(ctx context.Context, l *link.Link, q history.Query) (all history.Reply, err error) {
	for p := (page{}); len(q.VMs) > 0 && err == nil; q.VMs = q.VMs[min(max(p.VMs, 1), len(q.VMs)):] {
		p, err = link.Call[page](ctx, l, "history", q)
		all.Records, all.Generation = all.Records+p.Records, p.Generation
	}
	return all, err
}

// Operations returns the forwarded operations in the form that such a partner understands.
func Operations(l *link.Link, partnerAPI func(vm string) (*api.Client, error)) ops.Table {
	t := ops.Table{}
	ops.RegisterActions(t, func(ctx context.Context, vm, action string) (api.Outcome, error) {
		return act(ctx, l, partnerAPI, vm, action)
	})
	ops.RegisterSettings(t, func(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
		if b, _ := json.Marshal(r); len(b) > link.MaxPart {
			return api.Settings{}, api.Errorf(http.StatusRequestEntityTooLarge, "the change is too large to pass on to host %s: ask that host", r.Host)
		}
		return link.Call[api.Settings](ctx, l, "settings", r)
	})
	ops.ShutDownHost.Register(t, func(ctx context.Context, _ string, r api.ShutdownRequest) (api.Shutdown, error) {
		return link.Call[api.Shutdown](ctx, l, CallShutDown, Shutdown{Force: r.Force})
	})
	return t
}

// act asks the partner's API, and uses the hosts' session only if that wasn't reached.
func act(ctx context.Context, l *link.Link, partnerAPI func(string) (*api.Client, error), vm, action string) (o api.Outcome, err error) {
	other, err := partnerAPI(vm)
	if err == nil {
		defer other.Close()
		var asked atomic.Bool
		o, err = other.Act(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { asked.Store(true) }}), vm, action)
		if _, refused := errors.AsType[*api.Error](err); err == nil || refused || ctx.Err() != nil {
			return o, err
		} else if asked.Load() {
			return o, l.AnswerLost(vm)
		}
	}
	if line := map[string]string{"shutdown": "was told to shut down", "stop": "is switched off"}[action]; line != "" {
		return api.Outcome{Line: line, VM: api.VM{Name: vm}}, l.Order(ctx, vm, action)
	}
	return o, err
}

// Hash identifies a file of users or accounts, in all releases.
func Hash(file []byte) string { return fmt.Sprintf("%x", sha256.Sum256(file)) }
