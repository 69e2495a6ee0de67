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

func TestMirror(t *testing.T) {
	badDisk, noWitness := Host{BadDisk: true}, Host{NoWitness: true}
	// They are listed by the rule that they break, or 0.
	for rule, list := range []map[string]func(*story){
		0: {
			"a host dies without the witness": func(s *story) { s.outage(off, noWitness) },
			"both disks fail":                 func(s *story) { s.outage(badDisk, badDisk) },
			"the stale host boots first":      func(s *story) { s.harm(off, Host{}); s.harm(off, off); s.outage(Host{}, off) },
			"the source dies in a resync":     func(s *story) { s.harm(badDisk, Host{}); s.harm(Host{}, Host{}); s.outage(Host{}, off) },
		},
		2: {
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
