// Package upkeep decides what is done so that a guest comes back by itself: when its turn to start has come, whether it is up, whether it
// hangs, what follows its end, and when it has failed at boot often enough. Queue decides whose state transfer is next.
//
// # Place
//
// Pure: times are inputs, by any clock that never goes back. hvd/vmproc holds a boot back by a Turn, looks at its live guest by a Watch, and
// keeps an api.GuestRecord by the functions of record.go and end.go. hvd/daemon sees all VMs and hears the partner; it tells each process a Brief. It
// imports ftlink/pair, hvd/api and hvd/volume.
//
// # The queue of state transfers
//
// If the secondary isn't ready for an earlier VM, later ones wait about 2 s for it, or up to 10 s
// while that host is still starting others. A guest that is booting, or has run for under 5 s,
// skips the queue. A VM whose process hangs loses its place after 30 s.
//
// # Why it can't harm the pair
//
// Nothing here says which host runs a VM: ftlink/pair has decided that before a Turn begins. A failover or a switchover boots nothing, so it never
// waits. A Watch only reads counters of the live copy; what it asks the agent is an input like any other, which goes through the log. A restart or
// the end of the tries is a fault that the protocol is told, as if the guest had reset itself or switched itself off.
//
// A Brief that is late or lost makes a VM wait for its timeout, or be tried more often. It never keeps one from starting.
package upkeep

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

// Rules are what a VM's definition says of all this.
type Rules struct {
	After       []string      `json:"after,omitempty"`
	Delay       time.Duration `json:"delay,omitempty"`
	Timeout     time.Duration `json:"timeout"`
	Port        int           `json:"port,omitempty"`         // 0: the guest is up when its agent answers
	Address     netip.Addr    `json:"address,omitzero"`       // of Port; zero: the one that the guest tells
	RestartHung time.Duration `json:"restart_hung,omitempty"` // 0: never
}

// RulesOf are those of a definition.
func RulesOf(def volume.Definition) Rules {
	r := Rules{Timeout: volume.DefaultTimeout, Port: def.UpPort, RestartHung: volume.Duration(def.RestartHung)}
	r.Address, _ = netip.ParseAddr(def.UpAddress) // there may be none
	if s := def.Start; s != nil {
		r.After, r.Delay, r.Timeout = s.After, volume.Duration(s.Delay), cmp.Or(volume.Duration(s.Timeout), r.Timeout)
	}
	return r
}

// Brief is what the daemon tells a VM's process.
type Brief struct {
	Rank Rank `json:"rank,omitempty"` // of this host
	// Gateway says that the partner reaches this host's gateway, so this host should, too.
	Gateway bool  `json:"gateway,omitempty"`
	Rules   Rules `json:"rules"`
	// Others are the VMs of Rules.After, while the process waits for them.
	Others map[string]Other `json:"others,omitempty"`
	// Record is the partner's, or nil.
	Record *api.GuestRecord `json:"record,omitempty"`
}

// Other is how a VM is that another one starts after.
type Other struct {
	NotUp api.Reason    `json:"not_up,omitempty"` // why it isn't up; empty: it is
	UpFor time.Duration `json:"up_for,omitempty"`
	Port  int           `json:"port,omitempty"` // by which it counts as up
}

// OtherOf judges a VM by its copies on the hosts that tell of them.
func OtherOf(def volume.Definition, copies ...api.Copy) Other {
	o := Other{NotUp: api.ReasonNotRunning, Port: def.UpPort}
	off, held := def.Ready() != nil, false
	for _, c := range copies {
		switch {
		case c.Live && c.Waits != nil:
			o.NotUp = api.ReasonStartWaits
			return o
		case c.Live && c.Up:
			o.NotUp, o.UpFor = "", time.Duration(c.UpSeconds)*time.Second
			return o
		case c.Live:
			o.NotUp = cmp.Or(c.NotUpReason, o.NotUp)
			return o
		case c.Owner == api.OwnerNobody && !c.Booting:
			off = true
		case c.Owner != "": // it is being started, or should run; else it hasn't read the volume yet
			held = true
		}
	}
	if off && !held {
		o.NotUp = api.ReasonSwitchedOff
	}
	return o
}

// seconds rounds up, so that 0 is left for "never".
func seconds(d time.Duration) int { return int(max(1, (d+time.Second-1)/time.Second)) }

// maxStep is how much of the time between two looks counts. A host that stood still doesn't know what others would have done meanwhile.
const maxStep = 3 * time.Second

// steps measures the time between looks.
type steps struct {
	begun bool
	last  time.Duration
	sum   time.Duration // of all steps
}

// to returns the time since the last look.
func (s *steps) to(now time.Duration) (step time.Duration) {
	if s.begun {
		step = min(now-s.last, maxStep)
	}
	s.begun, s.last, s.sum = true, now, s.sum+step
	return step
}
