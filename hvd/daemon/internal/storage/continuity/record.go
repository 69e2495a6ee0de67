// Package continuity keeps a host from using a volume that is older than the one the pair has left.
// hvd/DESIGN.md has the whole design.
//
// # Place
//
// Package storage passes on only definitions that it has read through Ledger.Check, so no command,
// setting or restart can start VMs on a volume that wasn't compared. A running VM checks for itself
// (hvd/internal/stamp), and reports missing writes here.
//
//	record.go   what a host remembers of a volume
//	compare.go  whether a volume has all of that
//	rest.go     samples of stopped VMs' disks
//	ledger.go   the Ledger, which applies these
//	keep.go     saving records, and exchanging them with the partner
//
// # File
//
// continuity.json is Records as JSON. The hosts send each other the same.
package continuity

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/volume"
)

// Records maps a volume's GUID to its record.
type Records map[string]Record

// Record is what a volume is known to hold durably. Its maps and slices are never changed.
type Record struct {
	// Era is the volume's era, which Ledger.Accept raises. A record of an earlier era is void.
	Era uint64 `json:"era,omitempty"`
	// Unit is the address at which this host found the volume complete, first at the time Since.
	Unit        string       `json:"unit,omitempty"`
	Since       time.Time    `json:"since,omitzero"`
	Definitions Definitions  `json:"definitions,omitzero"`
	Slots       map[int]Slot `json:"slots,omitempty"`
}

// Definitions identifies the VMs, disks and snapshots that are defined.
type Definitions struct {
	Digest uint64 `json:"digest"`
	// Generation is the first that was seen with this digest, and Time is when. A backup raises the
	// generation without a change that matters.
	Generation uint64    `json:"generation"`
	Time       time.Time `json:"time"`
}

// Slot is what is known of one VM.
type Slot struct {
	VM   string     `json:"vm"`
	UUID string     `json:"uuid"`
	Mark stamp.Mark `json:"mark,omitzero"`
	// Runs is set while the arbiter block gives the VM to a host.
	Runs bool `json:"runs,omitempty"`
	// Ran is the last epoch in which Runs was set. That epoch may not have been durable.
	Ran  uint64 `json:"ran,omitempty"`
	Rest Rest   `json:"rest,omitzero"`
	// Last is what a VM's process on either host knew when this host lost the volume. The process
	// may write more if the volume returns, so this counts only for a copy at another address.
	Last *stamp.Proof `json:"last,omitempty"`
	// Lacks has the writes that a VM's process found missing on the volume.
	Lacks *stamp.Proof `json:"lacks,omitempty"`
	// Returned has the last few losses whose data this host has found on the volume again.
	Returned []Returned `json:"returned,omitempty"`
}

// maxReturned is enough for both hosts' Slot.Lacks of two losses.
const maxReturned = 4

// Returned records that the volume had all samples of a Slot.Lacks at a stamp and an epoch. Once
// either has advanced, the guest may have overwritten them, while a host that was cut off still
// reports them as lost.
type Returned struct {
	Proof uint64 `json:"proof"` // its hash
	Stamp uint64 `json:"stamp"`
	Epoch uint64 `json:"epoch"`
}

func hashOf(p stamp.Proof) uint64 {
	b, _ := json.Marshal(p) // The hosts exchange it as JSON.
	return xxh3.Hash(b)
}

// digestOf leaves out drafts and the places of disks, which a backup or a move changes.
func digestOf(c volume.Contents) uint64 {
	h := xxh3.New()
	for _, vm := range c.VMs {
		_ = json.NewEncoder(h).Encode(vm) // it was read from JSON
	}
	for _, s := range c.Snapshots {
		_, _ = h.WriteString(s.ID)
	}
	return h.Sum64()
}

// with returns a copy of the record in which slots are added or replaced.
func (r Record) with(slots map[int]Slot) Record {
	all := map[int]Slot{}
	maps.Copy(all, r.Slots)
	maps.Copy(all, slots)
	r.Slots = all
	return r
}

// withReplicas adds the writes that the replicas have made since the volume was last checked, and
// those that the partner has recorded of its replicas.
func (r Record) withReplicas(replicas []Replica, theirs Record) Record {
	r = r.with(nil)
	add := func(n int, uuid string, p *stamp.Proof) {
		slot := r.Slots[n]
		if p != nil && p.Era == r.Era && slot.UUID == uuid && p.Mark.Number >= slot.Mark.Number {
			slot.Mark, slot.Last = p.Mark, p
			r.Slots[n] = slot
		}
	}
	for _, x := range replicas {
		if !knowsMore(r.Slots[x.Definition.Slot].Last, x.Proof) {
			add(x.Definition.Slot, x.Definition.UUID, x.Proof)
		}
	}
	for n, slot := range theirs.Slots {
		// An equal one may be this host's own, as the partner received it earlier.
		if knowsMore(slot.Last, r.Slots[n].Last) {
			add(n, slot.UUID, slot.Last)
		}
	}
	return r
}

// knowsMore reports whether proof a covers later writes than b. Between two stamps, only a primary's
// samples show them.
func knowsMore(a, b *stamp.Proof) bool {
	if a == nil || b == nil {
		return a != nil
	}
	sampled := func(p *stamp.Proof) int { return min(len(p.Samples), 1) }
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Mark.Number, b.Mark.Number), sampled(a)-sampled(b)) > 0
}

// adopt adds what the volume lacks of the partner's record, so that either host remembers the loss.
// own is what the volume lacks of r.
func (r Record) adopt(own, theirs loss) Record {
	if theirs.era > r.Era {
		r.Era = theirs.era
	}
	if theirs.definitions.Generation > own.definitions.Generation {
		r.Definitions = theirs.definitions
	}
	newer := map[int]Slot{}
	for n, s := range theirs.slots {
		mine, lacks := own.slots[n]
		if !lacks || s.Mark.Number > mine.Mark.Number {
			mine, mine.Lacks = s, cmp.Or(s.Lacks, mine.Lacks)
		}
		mine.Lacks = cmp.Or(mine.Lacks, s.Lacks)
		newer[n] = mine
	}
	return r.with(newer)
}

// next returns the new record of a volume that lacks nothing of r.
func (r Record) next(s *survey, unit string, now time.Time) Record {
	next := Record{Era: max(r.Era, s.era), Unit: unit, Since: r.Since, Definitions: r.Definitions, Slots: map[int]Slot{}}
	if r.Unit != unit {
		next.Since = now
	}
	if s.Durable && (s.digest != r.Definitions.Digest || s.Generation < r.Definitions.Generation) {
		next.Definitions = Definitions{s.digest, s.Generation, now}
	}
	for n, vm := range s.vms {
		slot := r.Slots[n]
		if slot.UUID != vm.def.UUID {
			slot = Slot{}
		}
		slot.VM, slot.UUID, slot.Last, slot.Lacks = vm.def.Name, vm.def.UUID, nil, nil
		// A mark that the first stamp doesn't reach would be a new loss after each acceptance.
		if mark := vm.Durable.Mark(); mark.Number > slot.Mark.Number && vm.Reaches(stamp.Proof{Mark: mark}) {
			slot.Mark = mark
		}
		if slot.Runs = vm.runs(); slot.Runs {
			slot.Ran = vm.Block.Epoch
		}
		for _, x := range vm.returned {
			if !slices.ContainsFunc(slot.Returned, func(old Returned) bool { return old.Proof == x.Proof }) {
				slot.Returned = slices.Concat(slot.Returned[max(0, len(slot.Returned)+1-maxReturned):], []Returned{x})
			}
		}
		if vm.restless {
			slot.Rest = Rest{}
		}
		next.Slots[n] = slot
	}
	return next
}
