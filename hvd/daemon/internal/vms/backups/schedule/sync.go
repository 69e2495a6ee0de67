package schedule

import (
	"cmp"
	"strings"
	"time"
)

const (
	// maxCause bounds the text of a failure, and maxCauses all of a Report, in bytes. Escaped, they
	// fit into a call to the partner.
	maxCause  = 400
	maxCauses = 4 << 10
	// maxUnpruned is short, since every VM may have one.
	maxUnpruned = 160
)

// Record is what both hosts know of a VM's backups. They copy it from each other, so that either
// has the same Summary, and neither polls the destination. It may be out of date: a host lists the
// VM's backups before it makes one.
type Record struct {
	Version uint64    `json:"v,omitempty"`   // the higher one wins
	Last    time.Time `json:"last,omitzero"` // of the newest intact backup
	From    time.Time `json:"from,omitzero"` // earlier scheduled times don't count
	// Failures counts the scheduled attempts since the last backup; Cause is that of the latest.
	Failures int    `json:"failures,omitempty"`
	Cause    string `json:"cause,omitempty"`
	Damaged  string `json:"damaged,omitempty"`  // the ID of a backup, until there is a newer one
	Unpruned string `json:"unpruned,omitempty"` // why the last pruning has failed
}

// compare leaves Cause out, which a Report may lack.
func (r Record) compare(o Record) int {
	return cmp.Or(cmp.Compare(r.Version, o.Version), r.Last.Compare(o.Last), r.From.Compare(o.From),
		cmp.Compare(r.Failures, o.Failures), cmp.Compare(r.Damaged, o.Damaged), cmp.Compare(min(1, len(r.Unpruned)), min(1, len(o.Unpruned))))
}

func (r *Record) change(do func(r *Record)) {
	before := *r
	do(r)
	if r.compare(before) != 0 {
		r.Version++
		// UTC drops the monotonic readings, which would hide a clock step from comparisons.
		r.Last, r.From, r.Cause = r.Last.UTC(), r.From.UTC(), cut(r.Cause, maxCause)
	}
}

func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n-3], "") + "..."
}

// Report is what a host sends to its partner.
type Report struct {
	Host        string            `json:"host"`
	Destination string            `json:"destination,omitempty"`
	Scheduled   bool              `json:"scheduled,omitempty"`
	Drained     bool              `json:"drained,omitempty"`
	Records     map[string]Record `json:"records,omitempty"` // by UUID
}

// Report returns the next report for the partner.
func (c *Core) Report() Report {
	f, room := c.facts, maxCauses
	report := Report{Host: f.Host, Destination: f.Destination, Scheduled: !c.next.IsZero(), Drained: f.Drained, Records: map[string]Record{}}
	for _, vm := range f.VMs {
		r := c.vms[vm.UUID].Record
		if room -= len(r.Cause); room < 0 { // a Summary's first cause matters most
			r.Cause = ""
		}
		if room -= len(r.Unpruned); room < 0 && r.Unpruned != "" {
			r.Unpruned = "..."
		}
		report.Records[vm.UUID] = r
	}
	return report
}

// Hear merges the partner's report, and returns the names of the VMs whose backups have changed.
func (c *Core) Hear(report Report) (changed []string) {
	c.Miss()
	if report.Destination != c.facts.Destination {
		return nil
	}
	c.partner = &report
	for uuid, r := range report.Records {
		w := c.vms[uuid]
		if w == nil || cmp.Or(r.compare(w.Record), len(r.Cause)-len(w.Cause)) <= 0 {
			continue
		}
		if !r.Last.Equal(w.Last) {
			w.owedSince = c.now.Up
		}
		if !r.Last.Equal(w.Last) || r.Damaged != w.Damaged {
			changed = append(changed, w.Name)
		}
		r.Failures, r.Cause, r.Damaged = max(r.Failures, 0), cut(r.Cause, maxCause), cut(r.Damaged, maxCause)
		r.Unpruned = cut(r.Unpruned, maxUnpruned)
		w.Record = r
	}
	return changed
}

// Miss records that the partner's report is unavailable.
func (c *Core) Miss() { c.partner = nil }
