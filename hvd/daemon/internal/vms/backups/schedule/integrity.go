package schedule

import (
	"cmp"
	"slices"
	"time"
)

const (
	// checkAgain is how often the backups of a VM without a new one are listed and verified.
	checkAgain = 24 * time.Hour
	// maxCheckDoublings bounds the wait after a failed verification, to about four hours. It is
	// longer than for a backup, since a destination may charge for each attempt.
	maxCheckDoublings = 7
	maxSuspects       = 64
)

// Suspects are the backups in which damage was found, and which no listing has shown as damaged
// yet. A destination that is full or read-only takes no mark, so the hosts have to remember them.
type Suspects struct {
	Version uint64   `json:"v,omitempty"` // the higher one wins
	IDs     []string `json:"ids,omitempty"`
}

// Suspects returns their IDs. The caller must not change the list.
func (c *Core) Suspects() []string { return c.suspects.IDs }

// Suspect notes that a backup is damaged.
func (c *Core) Suspect(id string) {
	if ids := c.suspects.IDs; !slices.Contains(ids, id) {
		c.suspects = Suspects{c.suspects.Version + 1, append(slices.Clone(ids[max(0, len(ids)+1-maxSuspects):]), id)}
	}
}

// Settle forgets the suspects that are marked at the destination, gone, or found intact.
func (c *Core) Settle(settled func(id string) bool) {
	if ids := slices.DeleteFunc(slices.Clone(c.suspects.IDs), settled); len(ids) < len(c.suspects.IDs) {
		c.suspects = Suspects{c.suspects.Version + 1, ids}
	}
}

func (c *Core) hearSuspects(theirs Suspects) {
	if theirs.Version > c.suspects.Version {
		c.suspects = Suspects{Version: theirs.Version, IDs: theirs.IDs[:min(len(theirs.IDs), maxSuspects)]}
	}
	if theirs.Version == c.suspects.Version { // Both hosts may have found something at once.
		for _, id := range theirs.IDs[:min(len(theirs.IDs), maxSuspects)] {
			c.Suspect(id)
		}
	}
}

// supersede ends the alert about a damaged backup, as there is a newer one. It goes on if only the
// hosts know of the damage.
func (c *Core) supersede(r *Record) {
	if !slices.Contains(c.suspects.IDs, r.Damaged) {
		r.Damaged = ""
	}
}

// Verified notes that all of a VM's backups are intact.
func (c *Core) Verified(uuid string) {
	c.update(uuid, func(_ *watched, r *Record) { r.Damaged, r.Unverified = "", "" })
}

// Distrusted returns the ID of a damaged backup on which the VM's next one must not build, or "".
func (c *Core) Distrusted(uuid string) string { return cmp.Or(c.vms[uuid], &watched{}).Damaged }

// Unchecked returns the VMs whose backups this host should list and verify now. Backups come first.
func (c *Core) Unchecked() (list []VM) {
	for _, vm := range c.facts.VMs {
		w := c.vms[vm.UUID]
		if !w.mine || !w.scheduled || w.Last.IsZero() || c.due(w) && w.Failures < missedAfter {
			continue
		}
		wait := checkAgain
		if (w.checkFailures > 0 || w.Unverified != "") && !c.due(w) {
			wait = c.pause << min(max(w.checkFailures-1, 0), maxCheckDoublings)
		}
		if !w.has(w.checkedLast) || c.now.Up-w.checkedAt >= wait {
			list = append(list, w.VM)
		}
	}
	return list
}

// Checking notes that the verification of a VM's backups begins.
func (c *Core) Checking(uuid string) {
	if w := c.vms[uuid]; w != nil {
		w.checkedLast, w.checkedAt = w.newest(), c.now.Up
	}
}

// Checked notes why that verification didn't come to its end, or with "" that it did. It is
// reported at once if the destination has refused it, and otherwise if it keeps failing.
func (c *Core) Checked(uuid, cause string, refused bool) {
	c.update(uuid, func(w *watched, r *Record) {
		if cause == "" {
			w.checkFailures, r.Unverified = 0, ""
			return
		}
		w.checkFailures, w.checkedAt = w.checkFailures+1, c.now.Up
		if refused || w.checkFailures >= missedAfter {
			r.Unverified = cut(cause, maxCause)
		}
	})
}
