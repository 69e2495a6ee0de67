// Package schedule decides which VM a host backs up next, and which backups didn't happen.
//
// # Place
//
// Pure. Package backups passes in the VMs, the destination's listing, the outcomes of backups and
// the partner's Report. Package status puts the Summary into words.
//
// # Rules
//
// A VM is due while its newest intact backup is older than the last scheduled time, so any number
// of missed times costs one backup. After a day of that it counts as missed, whatever the cause.
// The host that runs a VM backs it up. A stopped VM belongs to the host whose name comes first,
// unless that is drained or runs no schedule.
//
// # Clocks
//
// Only the scheduled times follow the wall clock. Backups are ordered by their numbers, and their
// age is measured by the uptime, which the hosts pass on to each other and save across restarts
// (clock.go). After a restart of both, that gives only the least age. A date can then make a backup
// older, but never younger, and one from the future costs one new backup.
package schedule

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// maxPauses is the longest wait for a retry, and restPauses the shortest wait after a success,
	// both as multiples of the first pause.
	maxPauses  = 30
	restPauses = 5
	// forgetAfter is how long a VM may be missing from the facts and keep its record. A rename
	// makes it disappear for a moment.
	forgetAfter = 24 * time.Hour
)

// Place is where a VM is.
type Place int

const (
	Between Place = iota // starting, stopping, in a state transfer, or unknown
	Here
	There
	Off
)

type VM struct {
	Name, UUID string
	Place      Place
}

// Backup is a VM's backup, or none if it is zero.
type Backup struct {
	Time   time.Time
	Number uint32 // higher than those of the VM's earlier backups
}

type Facts struct {
	Destination string // equal on hosts that see the same backups
	Times       hostcfg.Times
	Exclude     []string
	Host        string
	Drained     bool
	VMs         []VM
}

// watched is this host's view of a VM.
type watched struct {
	VM
	Record
	scheduled, mine bool
	// inherited means that it has been due since this host started, and may have failed earlier.
	inherited bool
	owed      bool // it was due when it was last on the schedule
	notBefore time.Duration
	seen      time.Duration // when it was last in the facts
	// made belongs to Last, and excused to From. Without a Last, made is since when one is lacking.
	made, excused stamp
	// checkedLast was the newest backup when its backups were last verified, at checkedAt.
	checkedLast   Backup
	checkedAt     time.Duration
	checkFailures int
}

// Core is one host's scheduler. It isn't safe for concurrent use.
type Core struct {
	pause time.Duration

	facts      Facts
	now        Moment
	last, next time.Time     // the scheduled times around now
	started    time.Duration // of the first Observe
	vms        map[string]*watched
	suspects   Suspects

	partner *Report
	saved   Report // from before this host's start
}

// New returns a Core. pause is how long a VM that has arrived is left alone, and the first wait for
// a retry. saved is the last Report of this host before it started, if there is one.
func New(pause time.Duration, saved Report) *Core { return &Core{pause: pause, saved: saved} }

// Observe takes the facts. It must not be called while the VMs are unknown.
func (c *Core) Observe(now Moment, f Facts) {
	moved := c.vms != nil && f.Destination != c.facts.Destination
	if c.vms == nil {
		c.started, c.vms = now.Up, map[string]*watched{}
		if c.saved.Destination == f.Destination {
			c.hearSuspects(c.saved.Suspects)
		}
	}
	c.facts, c.now = f, now
	c.last, c.next = f.Times.Around(now.Wall)
	if moved {
		c.forgetDestination()
	}
	for _, vm := range f.VMs {
		w := c.watch(vm.UUID)
		scheduled := !c.next.IsZero() && !slices.Contains(f.Exclude, vm.Name)
		if scheduled && !w.scheduled {
			c.admit(w)
		}
		// After a rename, the pause gives backup.exclude the time to follow.
		mine := vm.Place == Here || vm.Place == Off && c.takesStopped()
		if mine != w.mine || vm != w.VM {
			w.notBefore = max(w.notBefore, now.Up+c.pause)
		}
		w.VM, w.scheduled, w.mine, w.seen = vm, scheduled, mine, now.Up
		if scheduled {
			w.owed = c.due(w)
		}
		if !c.due(w) {
			w.inherited = false
			if w.Last.IsZero() {
				w.made = stamp{up: now.Up}
			}
		}
	}
	maps.DeleteFunc(c.vms, func(_ string, w *watched) bool { return now.Up-w.seen > forgetAfter })
}

// watch returns the view of a VM, which begins with what was saved of it.
func (c *Core) watch(uuid string) *watched {
	if w := c.vms[uuid]; w != nil {
		return w
	}
	w := &watched{made: stamp{up: c.now.Up}}
	if r, ok := c.saved.Records[uuid]; ok && c.saved.Destination == c.facts.Destination {
		// The host may have been off for any time, and catches up without excuses.
		r.From, r.Age.Exact = time.Time{}, false
		c.merge(w, r)
	}
	delete(c.saved.Records, uuid)
	c.vms[uuid] = w
	return w
}

// forgetDestination drops what is known of the backups at the former destination.
func (c *Core) forgetDestination() {
	c.Settle(func(string) bool { return true })
	for _, w := range c.vms {
		if !w.Last.IsZero() {
			w.made = stamp{up: c.now.Up}
		}
		w.change(func(r *Record) { *r = Record{Version: r.Version, From: r.From, Failures: r.Failures, Cause: r.Cause} })
	}
}

// admit puts a VM on the schedule. A new VM or a new schedule waits for its first time, but only
// once until there is a backup, and not if it was due when it left. VMs that a host finds at its
// start catch up instead, since the pair may have been off at the last time.
func (c *Core) admit(w *watched) {
	w.inherited = c.starting()
	if !w.inherited && !w.owed && w.From.IsZero() {
		c.excuse(w)
	}
}

// starting reports whether this host may not have heard from its partner or the destination yet.
func (c *Core) starting() bool { return c.now.Up-c.started < c.pause }

// excuse lets a VM wait for the next scheduled time.
func (c *Core) excuse(w *watched) {
	w.change(func(r *Record) { r.From = c.now.Wall })
	w.excused = stamp{c.now.Up, true}
}

func (c *Core) takesStopped() bool {
	switch p := c.partner; {
	case p == nil || !p.Scheduled:
		return true
	case p.Drained != c.facts.Drained:
		return p.Drained
	default:
		return c.facts.Host < p.Host
	}
}

// Ready returns the VMs that this host should back up now, in that order. Those that have failed
// come last, so that they can't hold up the others.
func (c *Core) Ready() (list []VM) {
	for _, vm := range c.facts.VMs {
		if w := c.vms[vm.UUID]; w.mine && c.due(w) && c.now.Up >= w.notBefore {
			list = append(list, vm)
		}
	}
	slices.SortFunc(list, func(x, y VM) int {
		a, b := c.vms[x.UUID], c.vms[y.UUID]
		return cmp.Or(cmp.Compare(a.Failures, b.Failures), c.when(a.Last, a.made).Compare(c.when(b.Last, b.made)), cmp.Compare(a.Name, b.Name))
	})
	return list
}

// Pruned notes why a VM's old backups can't be removed, or with "" that they can.
func (c *Core) Pruned(uuid, cause string) {
	c.update(uuid, func(_ *watched, r *Record) { r.Unpruned = cut(cause, maxUnpruned) })
}

// Retry ends the long pauses, as the settings have changed.
func (c *Core) Retry() {
	for _, w := range c.vms {
		w.notBefore, w.checkFailures = min(w.notBefore, c.now.Up+c.pause/4), min(w.checkFailures, 1)
	}
}

// update changes the record of a VM, unless that isn't the pair's.
func (c *Core) update(uuid string, do func(w *watched, r *Record)) {
	if w := c.vms[uuid]; w != nil {
		w.change(func(r *Record) { do(w, r) })
	}
}

// Listed notes what the destination has of a VM: its newest intact backup, and the ID of a damaged
// one that needs an alert, or "".
func (c *Core) Listed(uuid string, newest Backup, damaged string) {
	c.update(uuid, func(w *watched, r *Record) {
		switch {
		case r.has(newest):
		case newest.Number > r.Number || r.Last.IsZero():
			// It is younger than the last one, so it does for as long as that would have.
			if !w.made.exact || !c.covers(c.when(r.Last, w.made)) {
				w.made = stamp{up: c.now.Up}
			}
			if c.covers(c.when(newest.Time, w.made)) {
				r.From, r.Failures, r.Cause = time.Time{}, 0, ""
			}
			c.supersede(r)
		case newest.Time.IsZero() && damaged == "": // Losing all backups gets no day of grace.
			w.made, r.Cause = stamp{up: c.now.Up - lateAfter}, "the destination no longer has any"
		default: // The last one is gone or damaged, and this one is older.
			w.made.exact = false
		}
		r.Last, r.Number, r.Damaged = newest.Time, newest.Number, cmp.Or(damaged, r.Damaged)
	})
}

// Succeeded notes a backup of a VM, scheduled or not, that began at that uptime.
func (c *Core) Succeeded(uuid string, b Backup, began time.Duration) {
	c.update(uuid, func(w *watched, r *Record) {
		c.supersede(r)
		r.Last, r.Number, r.From, r.Failures, r.Cause = b.Time, b.Number, time.Time{}, 0, ""
		w.inherited, w.made, w.notBefore = false, stamp{began, true}, c.now.Up+restPauses*c.pause
	})
}

// Failed notes that a scheduled backup has failed.
func (c *Core) Failed(uuid, cause string) {
	c.update(uuid, func(w *watched, r *Record) {
		w.notBefore = c.now.Up + c.pause*time.Duration(min(1<<min(r.Failures, 8), maxPauses))
		r.Failures, r.Cause = r.Failures+1, cause
	})
}

// Cancelled notes that a user has ended a scheduled backup. It counts as missed, and isn't tried
// again before the next scheduled time.
func (c *Core) Cancelled(uuid, cause string) {
	c.update(uuid, func(w *watched, r *Record) {
		r.Failures, r.Cause = max(r.Failures+1, missedAfter), cause
		c.excuse(w)
	})
}
