// Package schedule decides which VM a host backs up next, and which backups didn't happen.
//
// # Place
//
// Pure. Package backups passes in the VMs, the destination's listing, the outcomes of backups and
// the partner's Report. Package status puts the Summary into words.
//
// # Rules
//
// A VM is due while its newest intact backup is older than the last scheduled time. So only the
// destination has lasting state, and any number of missed times costs one backup. The host that
// runs a VM backs it up. A stopped VM belongs to the host whose name comes first, unless that is
// drained or runs no schedule.
//
// # Clocks
//
// Only the scheduled times follow the wall clock; pauses follow the uptime. A backup that seems to
// be from the future is replaced by a new one, so a clock that was ahead doesn't stop the schedule.
package schedule

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// maxAhead is how far in the future a backup may lie, and still count.
	maxAhead = time.Hour
	// maxPauses is the longest wait for a retry, and restPauses the shortest wait after a success,
	// both as multiples of the first pause.
	maxPauses  = 30
	restPauses = 5
	// checkAgain is how often a VM without a new backup is checked for backups to verify.
	checkAgain = 24 * time.Hour
)

// Moment is a reading of both clocks.
type Moment struct {
	Wall time.Time
	Up   time.Duration // monotonic
}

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
	notBefore time.Duration
	owedSince time.Duration // when it was last seen not to be due, or got a backup
	// checkedLast is what Last was when its backups were last verified, at checkedAt.
	checkedLast time.Time
	checkedAt   time.Duration
}

// Core is one host's scheduler. It isn't safe for concurrent use.
type Core struct {
	pause time.Duration

	facts      Facts
	now        Moment
	last, next time.Time     // the scheduled times around now
	started    time.Duration // of the first Observe
	vms        map[string]*watched

	partner *Report
}

// New returns a Core. pause is how long a VM that has arrived is left alone, and the first wait for
// a retry.
func New(pause time.Duration) *Core { return &Core{pause: pause} }

// Observe takes the facts. It must not be called while the VMs are unknown.
func (c *Core) Observe(now Moment, f Facts) {
	if c.vms == nil {
		c.started = now.Up
	}
	c.facts, c.now = f, now
	c.last, c.next = f.Times.Around(now.Wall)
	vms := make(map[string]*watched, len(f.VMs))
	for _, vm := range f.VMs {
		w := cmp.Or(c.vms[vm.UUID], &watched{})
		vms[vm.UUID] = w
		scheduled := !c.next.IsZero() && !slices.Contains(f.Exclude, vm.Name)
		if scheduled && !w.scheduled {
			c.admit(w)
		}
		mine := vm.Place == Here || vm.Place == Off && c.takesStopped()
		if mine != w.mine || vm.Place != w.Place {
			w.notBefore = max(w.notBefore, now.Up+c.pause)
		}
		w.VM, w.scheduled, w.mine = vm, scheduled, mine
		if !c.due(w) {
			w.inherited, w.owedSince = false, now.Up
		}
	}
	c.vms = vms
}

// admit puts a VM on the schedule. A new VM or a new schedule waits for its first time. VMs that a
// host finds at its start catch up instead, since the pair may have been off at the last time.
func (c *Core) admit(w *watched) {
	w.owedSince = c.now.Up
	if w.inherited = c.now.Up-c.started < c.pause; !w.inherited {
		w.change(func(r *Record) { r.From, r.Failures, r.Cause = c.now.Wall, 0, "" })
	}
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

// covers reports whether no scheduled time has come since t.
func (c *Core) covers(t time.Time) bool {
	return !t.IsZero() && !t.Before(c.last) && !t.After(c.now.Wall.Add(maxAhead))
}

func (c *Core) due(w *watched) bool { return w.scheduled && !c.covers(w.Last) && !c.covers(w.From) }

// Ready returns the VMs that this host should back up now, in that order. Those that have failed
// come last, so that they can't hold up the others.
func (c *Core) Ready() (list []VM) {
	all := slices.SortedFunc(maps.Values(c.vms), func(a, b *watched) int {
		return cmp.Or(cmp.Compare(a.Failures, b.Failures), a.Last.Compare(b.Last), cmp.Compare(a.Name, b.Name))
	})
	for _, w := range all {
		if w.mine && c.due(w) && c.now.Up >= w.notBefore {
			list = append(list, w.VM)
		}
	}
	return list
}

// Unchecked returns the VMs whose backups this host should verify now. Backups come first.
func (c *Core) Unchecked() (list []VM) {
	for _, vm := range c.facts.VMs {
		w := c.vms[vm.UUID]
		stale := !w.checkedLast.Equal(w.Last) || c.now.Up-w.checkedAt >= checkAgain
		if w.mine && w.scheduled && !w.Last.IsZero() && stale && (!c.due(w) || w.Failures >= missedAfter) {
			list = append(list, w.VM)
		}
	}
	return list
}

// Checking notes that the verification of a VM's backups begins.
func (c *Core) Checking(uuid string) {
	if w := c.vms[uuid]; w != nil {
		w.checkedLast, w.checkedAt = w.Last, c.now.Up
	}
}

// Pruned notes why a VM's old backups can't be removed, or with "" that they can.
func (c *Core) Pruned(uuid, cause string) {
	c.update(uuid, func(_ *watched, r *Record) { r.Unpruned = cut(cause, maxUnpruned) })
}

// Retry ends the long pauses, as the settings have changed.
func (c *Core) Retry() {
	for _, w := range c.vms {
		w.notBefore = min(w.notBefore, c.now.Up+c.pause/4)
	}
}

// update changes the record of a VM, unless that isn't the pair's.
func (c *Core) update(uuid string, do func(w *watched, r *Record)) {
	if w := c.vms[uuid]; w != nil {
		w.change(func(r *Record) { do(w, r) })
	}
}

// Listed notes what the destination has of a VM: the time of the newest intact backup, or zero, and
// the ID of a newer one that is damaged, or "".
func (c *Core) Listed(uuid string, last time.Time, damaged string) {
	c.update(uuid, func(w *watched, r *Record) {
		if !last.Equal(r.Last) && c.covers(last) {
			r.Failures, r.Cause = 0, ""
			if last.After(r.Last) {
				r.Damaged = ""
			}
		}
		r.Last, r.Damaged = last, cmp.Or(damaged, r.Damaged)
	})
}

// Succeeded notes a backup of a VM as it was at that time, scheduled or not.
func (c *Core) Succeeded(uuid string, at time.Time) {
	c.update(uuid, func(w *watched, r *Record) {
		*r = Record{Version: r.Version, Last: at, Unpruned: r.Unpruned}
		w.inherited, w.owedSince, w.notBefore = false, c.now.Up, c.now.Up+restPauses*c.pause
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
	c.update(uuid, func(_ *watched, r *Record) {
		r.From, r.Failures, r.Cause = c.now.Wall, max(r.Failures+1, missedAfter), cause
	})
}

// Verified notes the ID of a damaged backup of a VM, or with "" that all of its backups are intact.
func (c *Core) Verified(uuid, damaged string) {
	c.update(uuid, func(_ *watched, r *Record) { r.Damaged = damaged })
}

// Distrusted returns the ID of a backup in which damage was found since the VM's last one, or "".
func (c *Core) Distrusted(uuid string) string { return cmp.Or(c.vms[uuid], &watched{}).Damaged }
