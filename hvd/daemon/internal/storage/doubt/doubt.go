// Package doubt records write errors that may have lost data, until the owner acknowledges them.
//
// # Place
//
// Pure: package storage keeps a Ledger on /perm and merges it with the partner's, so the alert
// survives a restart and the loss of a host. iscsi.Session.SharedErrors defines which errors count.
package doubt

import (
	"maps"
	"slices"
	"time"
)

// maxVMs bounds the names in an entry.
const maxVMs = 64

// Ledger has an entry for each host that has seen an error. Its methods return a new one.
type Ledger map[string]Entry

// Entry holds one host's errors. Only that host raises Last, so an acknowledgement never covers an
// error that the acknowledging host hasn't received.
type Entry struct {
	Last         int64     `json:"last"` // Unix time in ns, forced to increase
	Acknowledged int64     `json:"acknowledged"`
	Since        time.Time `json:"since"`
	VMs          []string  `json:"vms"` // that were writing
}

func (e Entry) open() bool { return e.Last > e.Acknowledged }

func union(a, b []string) []string {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
	return all[:min(len(all), maxVMs)]
}

// Raise adds an error that a host has seen.
func (l Ledger) Raise(host string, now time.Time, vms []string) Ledger {
	e := l[host]
	if !e.open() {
		e.Since, e.VMs = now.UTC(), nil
	}
	e.Last, e.VMs = max(e.Last+1, now.UnixNano()), union(e.VMs, vms)
	return l.Merge(Ledger{host: e})
}

// Acknowledge closes all entries.
func (l Ledger) Acknowledge() Ledger {
	next := Ledger{}
	for host, e := range l {
		e.Acknowledged = e.Last
		next[host] = e
	}
	return next
}

// Merge adds what the partner knows.
func (l Ledger) Merge(theirs Ledger) Ledger {
	next := Ledger{}
	maps.Copy(next, l)
	for host, e := range theirs {
		own := l[host]
		acknowledged := max(own.Acknowledged, e.Acknowledged)
		if own.Last >= e.Last {
			e = own
		}
		e.Acknowledged = acknowledged
		next[host] = e
	}
	return next
}

// Open returns the time of the first unacknowledged error, and the VMs of all such errors.
func (l Ledger) Open() (since time.Time, vms []string, ok bool) {
	for _, e := range l {
		if !e.open() {
			continue
		}
		if !ok || e.Since.Before(since) {
			since = e.Since
		}
		vms, ok = union(vms, e.VMs), true
	}
	return since, vms, ok
}
