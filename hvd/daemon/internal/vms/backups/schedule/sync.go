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
// has the same Summary. It may be out of date: a host lists the VM's backups before it makes one,
// and at least daily.
type Record struct {
	Version uint64    `json:"v,omitempty"`   // the higher one wins
	Last    time.Time `json:"last,omitzero"` // of the newest intact backup
	From    time.Time `json:"from,omitzero"` // earlier scheduled times don't count
	// Failures counts the scheduled attempts since the last backup; Cause is that of the latest.
	Failures int    `json:"failures,omitempty"`
	Cause    string `json:"cause,omitempty"`
	Damaged  string `json:"damaged,omitempty"`  // the ID of a backup, until there is a newer one
	Unpruned string `json:"unpruned,omitempty"` // why the last pruning has failed

	// Releases up to 0.3.0 neither send nor keep the fields below.

	Number     uint32 `json:"n,omitempty"`          // of the backup that Last is from
	Unverified string `json:"unverified,omitempty"` // why the last verification has failed
	// Age and FromAge belong to Last and From. They are set only in a Report.
	Age     Age `json:"age,omitzero"`
	FromAge Age `json:"from_age,omitzero"`
}

// compare leaves out the texts, which a Report may lack. Of two concurrent changes, damage wins,
// and then the newer backup. The dates only make both hosts choose alike, as those of release 0.3.0
// do.
func (r Record) compare(o Record) int {
	set := func(a, b string) int { return cmp.Compare(min(1, len(a)), min(1, len(b))) }
	order := 0
	if r.Number > 0 && o.Number > 0 {
		order = cmp.Or(set(r.Damaged, o.Damaged), cmp.Compare(r.Number, o.Number))
	}
	return cmp.Or(cmp.Compare(r.Version, o.Version), order, r.Last.Compare(o.Last), r.From.Compare(o.From),
		cmp.Compare(r.Failures, o.Failures), cmp.Compare(r.Damaged, o.Damaged), set(r.Unpruned, o.Unpruned), set(r.Unverified, o.Unverified))
}

// has reports whether the record's newest backup is b. A wrong clock may give two the same date.
func (r Record) has(b Backup) bool {
	return r.Last.Equal(b.Time) && (r.Number == b.Number || r.Number == 0 || b.Number == 0)
}

func (r Record) newest() Backup { return Backup{r.Last, r.Number} }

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

// Report is what a host sends to its partner, and saves for its own next start.
type Report struct {
	Host        string            `json:"host"`
	Destination string            `json:"destination,omitempty"`
	Scheduled   bool              `json:"scheduled,omitempty"`
	Drained     bool              `json:"drained,omitempty"`
	Records     map[string]Record `json:"records,omitempty"` // by UUID
	Suspects    Suspects          `json:"suspects,omitzero"`
}

// Report returns the next report for the partner.
func (c *Core) Report() Report {
	f, room := c.facts, maxCauses
	report := Report{Host: f.Host, Destination: f.Destination, Scheduled: !c.next.IsZero(), Drained: f.Drained, Records: map[string]Record{}}
	report.Suspects = c.suspects
	for _, vm := range f.VMs {
		w := c.vms[vm.UUID]
		r := w.Record
		r.Age = c.age(w.made)
		if !r.From.IsZero() {
			r.FromAge = c.age(w.excused)
		}
		if room -= len(r.Cause); room < 0 { // a Summary's first cause matters most
			r.Cause = ""
		}
		for _, text := range []*string{&r.Unverified, &r.Unpruned} {
			if room -= len(*text); room < 0 && *text != "" {
				*text = "..."
			}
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
	c.hearSuspects(report.Suspects)
	for uuid, r := range report.Records {
		w := c.vms[uuid]
		if w == nil {
			continue
		}
		before := w.Record
		c.merge(w, r)
		if !w.has(before.newest()) || before.Damaged != w.Damaged {
			changed = append(changed, w.Name)
		}
	}
	return changed
}

// merge takes a reported record if it is the better one, and what it knows of the ages in any case.
func (c *Core) merge(w *watched, r Record) {
	age, fromAge := r.Age, r.FromAge
	if cmp.Or(r.compare(w.Record), len(r.Cause)-len(w.Cause)) > 0 {
		if w.has(r.newest()) {
			r.Number = max(r.Number, w.Number)
		} else {
			w.made = stamp{up: c.now.Up}
		}
		if !r.From.Equal(w.From) {
			w.excused = stamp{up: c.now.Up}
		}
		r.Failures, r.Cause, r.Damaged = max(r.Failures, 0), cut(r.Cause, maxCause), cut(r.Damaged, maxCause)
		r.Unpruned, r.Unverified, r.Age, r.FromAge = cut(r.Unpruned, maxUnpruned), cut(r.Unverified, maxCause), Age{}, Age{}
		w.Record = r
	}
	if w.has(r.newest()) {
		w.made = c.refine(w.made, age)
	}
	if r.From.Equal(w.From) {
		w.excused = c.refine(w.excused, fromAge)
	}
}

// Miss records that the partner's report is unavailable.
func (c *Core) Miss() { c.partner = nil }

// Revision differs between two reports of a host if more than the ages do.
func (r Report) Revision() uint64 {
	n := r.Suspects.Version
	for _, record := range r.Records {
		n += record.Version
	}
	return n
}
