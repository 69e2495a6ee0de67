package schedule

import (
	"cmp"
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
		switch {
		case !w.scheduled:
		case w.Failures >= missedAfter:
			s.Missed = append(s.Missed, Problem{w.Name, w.Cause})
		case !c.due(w):
		case c.now.Up-w.owedSince >= lateAfter:
			s.Missed = append(s.Missed, Problem{w.Name, cmp.Or(w.Cause, c.delay(w))})
		default:
			s.Pending, s.Unsure = append(s.Pending, w.Name), s.Unsure || w.inherited
		}
	}
	return s
}

// delay returns why a VM has no backup although no attempt has failed.
func (c *Core) delay(w *watched) string {
	switch {
	case w.Place == Between:
		return "the VM is neither running steadily nor switched off"
	case w.Place == There && (c.partner == nil || !c.partner.Scheduled):
		return "the host that runs the VM doesn't have this schedule"
	}
	return "backups take more than a day; the destination or backup.rate_mib is too slow"
}
