package judge

import (
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

// story is a judge with a clock. It begins with a protected VM on host 0, and a counter of 1.
type story struct {
	*Judge
	now time.Time
}

func (s *story) pass(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); s.Tick(s.now) {
		s.now = s.now.Add(time.Second)
	}
}

func (s *story) write(value int, boot string) {
	s.pass(time.Second)
	s.Ask(s.now, 0)
	s.Answer(s.now, 0, value, boot)
}

func (s *story) says(host int, is api.Condition, grade api.Grade, vm api.VM) {
	s.Status(s.now, host, api.Status{Grade: grade, VMs: []api.VMStatus{{Is: is, VM: vm}}})
}

func (s *story) green() { s.says(0, api.IsProtected, api.Fine, api.VM{Live: true}) }

func (s *story) alone() { s.says(0, api.IsAlone, api.Missing, api.VM{Live: true}) }

func (s *story) harm(a, b Host) { s.Harm(s.now, Facts{Hosts: [2]Host{a, b}}) }

func (s *story) outage(a, b Host) { s.harm(a, b); s.pass(ServedWithin + time.Second) }

func (s *story) rollBack(sure bool, next int) {
	c := s.BeginCopy()
	s.EndCopy(c)
	s.write(2, "x")
	s.Harm(s.now, Facts{Stopped: true})
	s.Revert(c, sure)
	s.write(next, "y")
}

// putBack has the guest write once more, and the volume lose that.
func (s *story) putBack(quiet bool) {
	c := s.BeginCopy()
	s.write(2, "x")
	s.PutBack(s.now, c, quiet)
}

func (s *story) alarm() {
	s.Status(s.now, 0, api.Status{Grade: api.Broken, Outdated: &api.Outdated{}})
}

// copied makes a copy while both counters are incremented, one after the other.
func (s *story) copied(values ...int) {
	c := s.BeginCopy()
	s.write(2, "x")
	s.pass(time.Second)
	s.Ask(s.now, 1)
	s.Answer(s.now, 1, 1, "x")
	s.EndCopy(c)
	s.Holds(c, values)
}

func (s *story) answers(hosts ...int) {
	for _, host := range hosts {
		s.now = s.now.Add(200 * time.Millisecond)
		s.Probe(s.now, s.now, host)
	}
}

func (s *story) ends(has Inventory) {
	has.Contents.VMs = make([]volume.Definition, 1)
	s.Clean(s.now.Add(2*CleanWithin), has)
}

var (
	off, deadCard = Host{Off: true}, Host{NoClients: true, NoCable: true}
	running       = []api.Job{{State: api.JobRunning}}
)

// stories are listed by the rule that they break, or 0.
var stories = []map[string]func(*story){
	0: {
		"a write without an answer": func(s *story) { s.Ask(s.now, 0); s.alone(); s.harm(off, off); s.Reset(0); s.write(3, "y") },
		"both hosts lose power":     func(s *story) { s.harm(off, off); s.write(2, "y") },
		"a rollback":                func(s *story) { s.rollBack(true, 2) },
		"a rollback in doubt":       func(s *story) { s.rollBack(false, 3) },
		"a switchover and back":     func(s *story) { s.answers(0, 0, 1, 1, 0, 0) },
		"a drained survivor":        func(s *story) { s.outage(off, Host{Drained: true}) },
		"the only copy is cut off":  func(s *story) { s.alone(); s.outage(deadCard, Host{}) },
		"it has lost its volume":    func(s *story) { s.alone(); s.outage(Host{NoVolume: true}, Host{}) },
		"an unprotected VM reboots": func(s *story) { s.alone(); s.harm(off, Host{}); s.write(2, "y") },
		"an accepted loss":          func(s *story) { s.putBack(false); s.alarm(); s.pass(2 * ServedWithin); s.Agree(s.now); s.write(2, "y") },
		"the newer data returns":    func(s *story) { s.putBack(false); s.alarm(); s.BringBack(s.now); s.write(3, "y") },
		"the first quiet seconds":   func(s *story) { s.putBack(true); s.write(3, "x"); s.Ask(s.now, 0); s.Damaged(0, "") },
		"a copy of one moment":      func(s *story) { s.copied(2, 0) },
		"a job meets a fault":       func(s *story) { s.harm(Host{}, off); s.Outcome(s.now, "backup", false) },
		"a job meets a switchover":  func(s *story) { s.Disturb(s.now); s.Outcome(s.now, "backup", false) },
		"nothing is left":           func(s *story) { s.ends(Inventory{}) },
	},
	1: {
		"a lost write":              func(s *story) { s.write(1, "y") },
		"a write executed twice":    func(s *story) { s.write(3, "x") },
		"a rollback without effect": func(s *story) { s.rollBack(true, 3) },
		"a loss that nobody named":  func(s *story) { s.putBack(false); s.Agree(s.now); s.write(2, "y") },
		"two hosts answer":          func(s *story) { s.answers(0, 1, 0, 1, 0, 1) },
		"two hosts run it": func(s *story) {
			for n := range 70 {
				s.says(n%2, api.IsAlone, api.Missing, api.VM{Live: true})
				s.write(n+2, "x")
			}
		},
	},
	2: {
		"nobody boots it":      func(s *story) { s.alone(); s.outage(off, Host{}) },
		"a cut-off host wins":  func(s *story) { s.outage(deadCard, Host{}) },
		"it isn't handed over": func(s *story) { s.alone(); s.outage(Host{NoClients: true}, Host{}) },
		"one client is starved": func(s *story) {
			s.Ask(s.now, 1)
			for n := range 130 {
				s.write(n+2, "x")
			}
		},
	},
	3: {
		"a protected VM reboots":  func(s *story) { s.harm(off, Host{}); s.write(2, "y") },
		"it reboots after a hang": func(s *story) { s.harm(Host{}, Host{Hangs: true}); s.write(2, "y") },
		"it reboots for nothing":  func(s *story) { s.write(2, "y") },
		"a connection breaks":     func(s *story) { s.Reset(0); s.write(2, "x") },
		"a green outage":          func(s *story) { s.pass(GreenFor + time.Second); s.harm(Host{}, Host{}); s.green() },
	},
	4: {
		"two endings":      func(s *story) { s.Job("a", api.Job{State: api.JobDone}); s.Job("b", api.Job{State: api.JobFailed}) },
		"a job never ends": func(s *story) { s.ends(Inventory{Jobs: [2][]api.Job{running, running}}) },
		"two lists":        func(s *story) { s.ends(Inventory{Jobs: [2][]api.Job{nil, running}}) },
		"the CLI hangs":    func(s *story) { s.ends(Inventory{Pending: []string{"duet"}}) },
		"space is left":    func(s *story) { s.ends(Inventory{Contents: volume.Contents{Drafts: make([]volume.Draft, 1)}}) },
		"no protection":    func(s *story) { s.alone(); s.ends(Inventory{}) },
		"a job fails":      func(s *story) { s.Outcome(s.now, "backup", false) },
		"a rollback fails": func(s *story) { s.Harm(s.now, Facts{Stopped: true}); s.Outcome(s.now, "rollback", false) },
	},
	5: {
		"the guest continues":      func(s *story) { s.putBack(false); s.write(3, "x") },
		"it continues after all":   func(s *story) { s.putBack(false); s.alarm(); s.Agree(s.now); s.write(2, "x") },
		"it continues for long":    func(s *story) { s.putBack(true); s.pass(QuietFor); s.write(3, "x") },
		"it boots without consent": func(s *story) { s.putBack(false); s.alarm(); s.write(2, "y") },
		"a false alarm":            (*story).alarm,
	},
	6: {
		"an older write is missing": func(s *story) { s.copied(0, 0) },
		"a mixture of two moments":  func(s *story) { s.copied(1, 1) },
	},
}

func TestRules(t *testing.T) {
	for want, list := range stories {
		for name, tell := range list {
			s := &story{now: time.Unix(1e9, 0)}
			s.Judge = New(s.now, 2)
			s.write(1, "x")
			s.green()
			tell(s)
			got := &Violation{}
			if errors.As(s.Err(), &got); got.Rule != want {
				t.Errorf("%s: %v, want rule %d", name, s.Err(), want)
			}
		}
	}
}
