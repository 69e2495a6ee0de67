package audit

import (
	"cmp"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
)

// List returns the entries that a query selects, in the order in which they were made.
func (l *Log) List(q api.AuditQuery) []api.AuditEntry {
	list, _ := l.Numbered(q)
	return list
}

// Numbered is List with each entry's ID. IDs ascend, and survive the dropping of old entries.
func (l *Log) Numbered(q api.AuditQuery) (entries []api.AuditEntry, ids []uint64) {
	list, entries := []record{}, []api.AuditEntry{}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range slices.Concat(l.requests.records, l.denied.records) {
		last := cmp.Or(r.Until, &r.At)
		if !last.Before(q.Since) && cmp.Or(q.VM, r.VM) == r.VM && cmp.Or(q.User, r.User) == r.User {
			list = append(list, *r)
		}
	}
	slices.SortFunc(list, func(a, b record) int { return cmp.Compare(a.ID, b.ID) })
	for _, r := range newest(list, q) {
		entries, ids = append(entries, r.AuditEntry), append(ids, r.ID)
	}
	return entries, ids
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
