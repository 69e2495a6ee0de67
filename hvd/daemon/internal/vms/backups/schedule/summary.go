package schedule

import (
	"cmp"
	"slices"
	"time"
)

const (
	// missedAfter is how many attempts must fail until a backup counts as missed. A failover or an
	// update costs one.
	missedAfter = 3
	// lateAfter is how long a VM may be due, whatever the reason.
	lateAfter = 24 * time.Hour
)

// Summary is the state of the pair's backups. Its lists have VMs in the order of Facts.VMs.
type Summary struct {
	Next time.Time            // the next scheduled time; zero: there is no schedule
	Last map[string]time.Time // of the newest intact backup, by the VM's name

	Missed  []Problem
	Damaged []Problem // Detail is the backup's ID
	// Unpruned have old backups that can't be removed.
	Unpruned []Problem
	// Unverified have backups that the destination doesn't give out for their verification.
	Unverified []Problem
	// Strays are the entries of Facts.Exclude that name no VM.
	Strays []string
	// Pending are due, and not missed yet.
	Pending []string
	// Unsure means that backups may have been missed before this host started.
	Unsure bool
}

// Problem is what is wrong with a VM's backups.
type Problem struct{ VM, Detail string }

// Summary judges the VMs as of the last Observe.
func (c *Core) Summary() Summary {
	s := Summary{Next: c.next, Last: map[string]time.Time{}}
	for _, vm := range c.facts.VMs {
		w := c.vms[vm.UUID]
		if !w.Last.IsZero() {
			s.Last[w.Name] = w.Last
		}
		if w.Damaged != "" {
			s.Damaged = append(s.Damaged, Problem{w.Name, w.Damaged})
		}
		if w.Unpruned != "" {
			s.Unpruned = append(s.Unpruned, Problem{w.Name, w.Unpruned})
		}
		if w.Unverified != "" && w.scheduled && !w.Last.IsZero() {
			s.Unverified = append(s.Unverified, Problem{w.Name, w.Unverified})
		}
		switch {
		case !w.scheduled:
		case w.Failures >= missedAfter:
			s.Missed = append(s.Missed, Problem{w.Name, w.Cause})
		case !c.due(w):
		case c.overdue(w) >= lateAfter && !c.starting():
			s.Missed = append(s.Missed, Problem{w.Name, cmp.Or(w.Cause, c.delay(w))})
		default:
			s.Pending, s.Unsure = append(s.Pending, w.Name), s.Unsure || w.inherited
		}
	}
	s.Strays = slices.DeleteFunc(slices.Clone(c.facts.Exclude), func(name string) bool {
		return slices.ContainsFunc(c.facts.VMs, func(vm VM) bool { return vm.Name == name })
	})
	return s
}

// delay returns why a VM has no backup although no attempt has failed.
func (c *Core) delay(w *watched) string {
	switch {
	case w.Place == Between:
		return "the VM is neither running steadily nor switched off"
	case w.Place == There && (c.partner == nil || !c.partner.Scheduled):
		return "the host that runs the VM doesn't have this schedule"
	case w.inherited:
		return "it was overdue when this host started, or a clock is wrong"
	}
	return "backups take more than a day; the destination or backup.rate_mib is too slow"
}
