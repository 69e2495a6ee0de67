package upkeep

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// maxTransfers is how many state transfers a host sends at once. More would only share the
	// link, so that each VM is protected later and its guest braked for longer.
	maxTransfers = 2
	// The processes of a host that returns don't come up in order. So a VM yields to earlier ones
	// that can't begin yet, until no VM has begun to wait for YieldFor, or for yieldMost in all.
	YieldFor  = 2 * time.Second
	yieldMost = 10 * time.Second
	// RepeatEvery is how often a process tells its Place again while it Waits or Sends.
	RepeatEvery = time.Second
	// placeLasts is when a process that doesn't repeat it counts as hung, and loses its slot.
	placeLasts = 30 * time.Second
)

// Phase is what a VM needs of the Queue; empty: nothing.
type Phase string

// The phases.
const (
	Expected Phase = "expected" // it runs alone, and will wait once the other host is ready
	Waits    Phase = "waits"    // only its turn is missing
	Sends    Phase = "sends"
)

// Place is what a VM's process tells the Queue.
type Place struct {
	Phase Phase `json:"phase,omitempty"`
	// Ticket counts the process' waits. It tells a new wait from a report that crossed its Grant.
	Ticket uint64 `json:"ticket,omitempty"`
}

// Grant lets a VM that waits with this ticket begin.
type Grant struct {
	VM     string
	Ticket uint64
}

// Queue decides which state transfers of a host begin. Whatever a process tells, it gets one slot
// at most. The zero value is ready.
type Queue struct {
	vms    map[string]*entry
	joined time.Duration // when the newest wait began
}

type entry struct {
	Place
	since, heard time.Duration // when it told this Place first, and last
	granted      bool
	answered     bool // its last report, by a Grant
}

// Tell takes a VM's place. That of a process which has ended is the zero value.
func (q *Queue) Tell(now time.Duration, vm string, p Place) {
	switch e := q.vms[vm]; {
	case p.Phase == "":
		delete(q.vms, vm)
	case e != nil && e.Place == p:
		e.heard, e.answered = now, false
	default:
		if q.vms == nil {
			q.vms = map[string]*entry{}
		}
		q.vms[vm] = &entry{Place: p, since: now, heard: now}
		if p.Phase == Waits {
			q.joined = now
		}
	}
}

// Next returns the grants that are due, in order; it is called after each Tell. A grant is repeated
// while its VM says that it waits. order is from StartOrder.
func (q *Queue) Next(now time.Duration, order []string) (grants []Grant) {
	free := maxTransfers
	for _, e := range q.vms {
		if (e.Phase == Sends || e.granted) && now-e.heard < placeLasts {
			free--
		}
	}
	early := false // an earlier VM is Expected
	for _, vm := range order {
		e := q.vms[vm]
		if e == nil || e.Phase != Waits || now-e.heard >= placeLasts {
			early = early || e != nil && e.Phase == Expected
			continue
		}
		yields := early && now-q.joined < YieldFor && now-e.since < yieldMost
		if !e.granted && free > 0 && !yields {
			e.granted = true
			free--
		}
		if e.granted && !e.answered {
			e.answered = true
			grants = append(grants, Grant{vm, e.Ticket})
		}
	}
	return grants
}

// StartOrder sorts VMs by the longest chain of VMs that they start after, then by name. after has
// Rules.After for each VM.
func StartOrder(after map[string][]string) []string {
	depths := map[string]int{}
	var depth func(vm string) int
	depth = func(vm string) int {
		if _, known := depths[vm]; !known {
			depths[vm] = 0 // this ends a cycle, too
			for _, other := range after[vm] {
				if _, defined := after[other]; defined {
					depths[vm] = max(depths[vm], depth(other)+1)
				}
			}
		}
		return depths[vm]
	}
	order := slices.Sorted(maps.Keys(after))
	slices.SortStableFunc(order, func(a, b string) int { return cmp.Compare(depth(a), depth(b)) })
	return order
}
