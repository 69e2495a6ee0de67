package judge

import (
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// Bad sectors are no facts: the judge relies on each sector having a good copy on a disk in one of
// the hosts, though that disk may have been dropped or replaced.

// BeginRead notes that the guest reads old data, while Duet can prove that a good copy is current.
func (j *Judge) BeginRead() { j.reading = true }

// EndRead takes whether the guest has got what it had written.
func (j *Judge) EndRead(intact bool) {
	j.reading = false
	j.Counts.Reads++
	if !intact {
		j.broken(7, "the guest can't read data that an attached disk holds")
	}
}

// sectorStatus is Status for what a host reports of unreadable ranges.
func (j *Judge) sectorStatus(asked time.Time, s api.Status) {
	m := s.Mirror
	if m == nil || !j.facts.whole() || asked.Sub(j.changed) <= NoticedWithin {
		return
	}
	lost := slices.DeleteFunc(slices.Clone(m.Unreadable), func(r api.MirrorRange) bool { return r.OlderCopy != "" })
	if m.LastScrub != nil {
		lost = append(lost, m.LastScrub.Unreadable...)
	}
	if len(lost) > 0 {
		j.broken(7, "host %s reports no copy of %+v, which an attached disk holds", s.Host.Name, lost)
	}
	for _, c := range s.Components {
		if c.Reason == api.ReasonMirrorUnreadable && (strings.Contains(c.Fix, "backup") || strings.Contains(c.Fix, "zero")) {
			j.broken(7, "host %s advises %q for data that an attached disk holds", s.Host.Name, c.Fix)
		}
	}
}
