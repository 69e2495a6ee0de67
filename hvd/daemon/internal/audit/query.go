package audit

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
)

// Page is a part of the entries that a query selects.
type Page struct {
	Entries []api.AuditEntry `json:"entries"`
	// Next continues the query; 0: there are no more.
	Next uint64 `json:"next,omitempty"`
}

// List returns the entries that a query selects, in the order in which they were made.
func (l *Log) List(q api.AuditQuery) []api.AuditEntry {
	list := []api.AuditEntry{}
	for _, r := range l.selected(q) {
		list = append(list, r.AuditEntry)
	}
	return list
}

// Page is List in parts of about limit bytes of JSON. from is 0, or Next of the part before.
func (l *Log) Page(q api.AuditQuery, from uint64, limit int) (p Page) {
	for _, r := range l.selected(q) {
		if r.ID < from {
			continue
		}
		text, _ := json.Marshal(r.AuditEntry) // put has done that before
		if limit -= len(text) + len(","); limit < 0 {
			p.Next = r.ID
			break
		}
		p.Entries = append(p.Entries, r.AuditEntry)
	}
	return p
}

func (l *Log) selected(q api.AuditQuery) (list []record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range slices.Concat(l.requests.records, l.denied.records) {
		last := cmp.Or(r.Until, &r.At)
		if !last.Before(q.Since) && cmp.Or(q.VM, r.VM) == r.VM && cmp.Or(q.User, r.User) == r.User {
			list = append(list, *r)
		}
	}
	slices.SortFunc(list, func(a, b record) int { return cmp.Compare(a.ID, b.ID) })
	return newest(list, q)
}

// Merge joins what a query has selected on each host, oldest first.
func Merge(q api.AuditQuery, byHost map[string][]api.AuditEntry) []api.AuditEntry {
	all := []api.AuditEntry{}
	for host, list := range byHost {
		for _, e := range list {
			e.Host = host
			all = append(all, clean(e))
		}
	}
	slices.SortStableFunc(all, func(a, b api.AuditEntry) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Host, b.Host)) })
	return newest(all, q)
}

func newest[T any](list []T, q api.AuditQuery) []T {
	if q.Last > 0 && q.Last < len(list) {
		return list[len(list)-q.Last:]
	}
	return list
}
