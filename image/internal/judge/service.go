package judge

import (
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// ServedWithin counts from the last change of the facts. The longest way is a login to the
	// target, 20 s of waiting for a silent partner, and a boot.
	ServedWithin = 60 * time.Second
	// NoticedWithin is how long the status may still say "protected" after a harm.
	NoticedWithin = 4 * time.Second
	// GreenFor is how long it may stay green in an outage.
	GreenFor = 20 * time.Second
)

// Status takes a host's answer to a request that was sent at the time asked.
func (j *Judge) Status(asked time.Time, host int, s api.Status) {
	var vm api.VMStatus
	if len(s.VMs) > 0 {
		vm = s.VMs[0]
	}
	j.views[host] = vm
	if j.mirror != nil {
		j.mirrorStatus(asked, host, s, vm.Is == api.IsProtected)
		j.sectorStatus(asked, s)
	}
	a, b := j.facts.Hosts[0], j.facts.Hosts[1]
	j.outdatedStatus(asked, host, s)
	ending := j.facts.Stopped || j.back.open || a.Drained || a.Leaving || b.Drained || b.Leaving
	ailing := a.Ailing || b.Ailing // What the status reports may be over a moment later.
	j.protected = vm.Is == api.IsProtected && !ending && !ailing && asked.Sub(j.harmed) > NoticedWithin && j.proven.After(j.changed)
	j.safe = j.safe || j.protected
	if j.calm.IsZero() && j.protected && j.facts == (Facts{}) && s.Grade == api.Fine && asked.Sub(j.stirred) > NoticedWithin {
		j.calm = asked
	}
	if s.Grade != api.Fine || j.facts.Stopped {
		j.notGreen[host] = asked
		return
	}
	j.Counts.Green++
	if outage := asked.Sub(later(j.served, j.notGreen[host])); outage > GreenFor {
		j.broken(3, "no client was served for %v, and host %s says %q", outage, s.Host.Name, s.Sentence)
	}
}

// Protected reports whether the VM has to survive the death of a host now.
func (j *Judge) Protected() bool { return j.protected }

// stranded reports whether a host may not run the VM, because its partner is alive with the only
// copy of the memory and can't hand it over. Only the owner gives up that memory, by cutting the
// power. That is no excuse if the partner got the only copy through the harm that keeps it from
// serving.
func (j *Judge) stranded(host int) bool {
	partner, has := j.facts.Hosts[1-host], j.views[1-host].Here() == api.HereGuest
	stuck := partner.NoClients && !partner.NoVolume
	if j.facts.Linked() {
		stuck = partner.NoVolume
	}
	return partner.Up() && has && stuck && !j.covered
}

func (j *Judge) owed() bool {
	for n, h := range j.facts.Hosts {
		if !j.facts.Stopped && !j.back.open && h.Able() && !j.stranded(n) {
			return true
		}
	}
	return false
}

// Settled reports whether clients were served under the present facts, or needn't be.
func (j *Judge) Settled() bool { return !j.owed() || j.proven.After(j.changed) && !j.killed }

// Tick checks the deadlines.
func (j *Judge) Tick(now time.Time) {
	for n, h := range j.facts.Hosts {
		if !h.Up() {
			j.notGreen[n] = now
		}
	}
	a, b := j.facts.Hosts[0], j.facts.Hosts[1]
	if !j.views[0].Live || !j.views[1].Live || !a.Able() || !b.Able() || j.twoLive.IsZero() {
		j.twoLive = now
	}
	if now.Sub(j.twoLive) > ServedWithin {
		j.broken(1, "both hosts run the VM")
	}
	if !j.owed() {
		if !j.excused && !j.facts.Stopped && !j.back.open && (a.Able() || b.Able()) && now.Sub(j.served) > NoticedWithin {
			j.excused = true
			j.Counts.Stranded++
		}
		j.due = now
		return
	}
	outage := now.Sub(later(j.served, j.due))
	if j.Counts.Longest = max(j.Counts.Longest, outage); outage > ServedWithin {
		j.broken(2, "no client was served for %v", outage)
	}
	for n, c := range j.clients {
		// A client that backs off repeats its request after as long as it has waited.
		if !c.asked.IsZero() && now.Sub(c.asked) > 2*(later(j.due, c.asked).Sub(c.asked)+ServedWithin) {
			j.broken(2, "client %d has waited for %v", n, now.Sub(c.asked))
		}
	}
}
