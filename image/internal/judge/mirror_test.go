package judge

import (
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

func (s *story) mirrorIs(host int, is api.Condition, state api.MirrorState, disk api.MirrorDiskState) {
	s.pass(time.Second)
	s.Status(s.now, host, api.Status{
		Grade: api.Missing, VMs: []api.VMStatus{{Is: is}}, Mirror: &api.Mirror{State: state, Disks: []api.MirrorDisk{{State: disk}}},
	})
}

// unreadable has a host report a range that holds up a resync, once it has had time to look.
func (s *story) unreadable(olderCopy, fix string) {
	s.pass(NoticedWithin + time.Second)
	s.Status(s.now, 0, api.Status{
		Grade: api.Broken, Components: []api.Component{{Reason: api.ReasonMirrorUnreadable, Fix: fix}},
		Mirror: &api.Mirror{Unreadable: []api.MirrorRange{{OlderCopy: olderCopy}}},
	})
}

func TestMirror(t *testing.T) {
	badDisk, noWitness, ailing := Host{BadDisk: true}, Host{NoWitness: true}, Host{Ailing: true}
	// They are listed by the rule that they break, or 0.
	for rule, list := range []map[string]func(*story){
		0: {
			"the older copy is offered": func(s *story) { s.unreadable("b", "Use the older copy") },
			"the good copy is off":      func(s *story) { s.harm(Host{}, off); s.unreadable("", "Restore a backup") },
			"an ailing disk is left alone": func(s *story) {
				s.harm(ailing, Host{})
				s.pass(OneCopyFor)
				s.mirrorIs(0, api.IsProtected, api.MirrorMirrored, api.DiskPaired)
				s.harm(Host{}, off)
				s.outage(Host{}, off)
			},
			"a host dies without the witness": func(s *story) { s.outage(off, noWitness) },
			"both disks fail":                 func(s *story) { s.outage(badDisk, badDisk) },
			"the stale host boots first":      func(s *story) { s.harm(off, Host{}); s.harm(off, off); s.outage(Host{}, off) },
			"the source dies in a resync":     func(s *story) { s.harm(badDisk, Host{}); s.harm(Host{}, Host{}); s.outage(Host{}, off) },
		},
		2: {
			"a disk ails":            func(s *story) { s.outage(ailing, Host{}) },
			"a host dies":            func(s *story) { s.outage(off, Host{}) },
			"a disk fails":           func(s *story) { s.outage(badDisk, Host{}) },
			"the witness fails":      func(s *story) { s.outage(noWitness, noWitness) },
			"a card dies":            func(s *story) { s.outage(deadCard, Host{}) },
			"the current host boots": func(s *story) { s.harm(off, Host{}); s.harm(off, off); s.outage(off, Host{}) },
			"both boot, no witness":  func(s *story) { s.harm(off, Host{}); s.harm(off, off); s.outage(noWitness, noWitness) },
			"the witness fails later": func(s *story) {
				s.harm(off, Host{})
				s.mirrorIs(1, api.IsAlone, api.MirrorDegraded, api.DiskSole)
				s.outage(off, noWitness)
			},
			"a host dies after the resync": func(s *story) {
				s.harm(badDisk, Host{})
				s.Repair(s.now, Facts{})
				s.pass(NoticedWithin)
				s.mirrorIs(0, api.IsAlone, api.MirrorMirrored, api.DiskPaired)
				s.outage(Host{}, off)
			},
		},
		3: {
			"protected in a resync": func(s *story) { s.mirrorIs(0, api.IsProtected, api.MirrorResyncing, api.DiskSole) },
			"a failed disk goes unnoticed": func(s *story) {
				s.harm(badDisk, Host{})
				s.pass(OneCopyFor)
				s.mirrorIs(0, api.IsProtected, api.MirrorMirrored, api.DiskPaired)
			},
		},
		7: {
			"the other copy is overlooked": func(s *story) { s.unreadable("", "") },
			"a backup is advised":          func(s *story) { s.unreadable("b", "Restore a backup") },
			"a read fails":                 func(s *story) { s.BeginRead(); s.Damaged(0, "-ERR") },
		},
	} {
		for name, play := range list {
			s := &story{now: time.Unix(1e9, 0)}
			s.Judge = New(s.now, 1)
			s.OnMirror()
			s.write(1, "x")
			s.mirrorIs(0, api.IsProtected, api.MirrorMirrored, api.DiskPaired)
			play(s)
			if v, broken := errors.AsType[*Violation](s.Err()); broken != (rule != 0) || broken && v.Rule != rule {
				t.Errorf("%s: %v, want rule %d", name, s.Err(), rule)
			}
		}
	}
}
