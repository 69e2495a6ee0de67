package shutdown

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	tick    = 500 * time.Millisecond
	nowhere = -1
	never   = 100 * time.Hour
)

// vm is a VM as ftlink/pair and its guest would behave.
type vm struct {
	name        string
	after       []string
	on          int // the host that runs it
	toRun       bool
	unprotected bool
	copied      bool          // the other host has a secondary
	stuck       bool          // no switchover succeeds
	takes       time.Duration // from the button to its end
	ends        time.Duration // 0: its button wasn't pressed
}

type host struct {
	Machine
	on     bool
	ups    UPS
	after  time.Duration
	told   Hold
	report *Report
	unfit  bool
}

// world is two hosts that hear each other's reports one step late.
type world struct {
	t      *testing.T
	now    time.Duration
	hosts  [2]host
	vms    []*vm
	story  []string
	forced bool // FSD
	sole   bool // host a has the only copy of a mirrored volume
}

// newWorld has db on host a, and web, which starts after it by way of a VM that is off, on host b.
func newWorld(t *testing.T) *world {
	w := &world{t: t, hosts: [2]host{{on: true}, {on: true}}}
	w.vms = []*vm{
		{name: "db", on: 0, toRun: true, copied: true, takes: time.Second},
		{name: "off", after: []string{"db"}, on: nowhere},
		{name: "web", after: []string{"off"}, on: 1, toRun: true, copied: true, takes: 20 * time.Second},
	}
	return w
}

func (w *world) tell(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf(format, args...))
}

func (w *world) find(name string) *vm {
	return w.vms[slices.IndexFunc(w.vms, func(v *vm) bool { return v.name == name })]
}

// takes reports whether a host starts VMs, and takes copies.
func (w *world) takes(h int) bool { return w.hosts[h].on && w.hosts[h].told == Hold{} }

func (w *world) run(d time.Duration) {
	for end := w.now + d; w.now < end; w.now += tick {
		reports := [2]*Report{w.hosts[0].report, w.hosts[1].report}
		for h := range w.hosts {
			if w.hosts[h].on {
				w.step(h, reports[1-h])
			}
		}
		for _, v := range w.vms {
			w.move(v)
		}
	}
}

func (w *world) step(n int, partner *Report) {
	h, other := &w.hosts[n], &w.hosts[1-n]
	h.told = h.Held()
	f := Facts{UPS: h.ups, Forced: w.forced, Limit: h.after, Paired: true, Partner: partner, Told: h.told, Refuge: other.on && !other.told.Drained}
	for _, v := range w.vms {
		s := api.VM{Name: v.name, Role: "standby", Start: &api.Start{After: v.after}, Unprotected: v.unprotected, ClockNS: uint64(time.Hour)}
		switch {
		case v.on == n && v.copied:
			s.Role, s.Live, s.Protected = "primary", true, true
		case v.on == n:
			s.Role, s.Live = "solo", true
		case v.copied:
			s.Role = "secondary"
		}
		f.VMs = append(f.VMs, s)
		f.OnlyCopy = f.OnlyCopy || w.sole && n == 0 && v.on != nowhere
	}
	out := h.Step(w.now, f)
	h.report, h.unfit = &out.Report, out.Unfit
	for _, name := range out.Press {
		if v := w.find(name); v.ends == 0 {
			w.tell("press %s", name)
			v.ends = w.now + v.takes
		}
	}
	for _, name := range out.Cut {
		w.tell("cut %s", name)
		w.find(name).ends = w.now
	}
	if out.CalledOff != "" {
		w.tell("%c stays: %s", 'a'+n, out.CalledOff)
	}
	if out.PowerOff {
		w.tell("%c off", 'a'+n)
		w.kill(n)
	}
}

func (w *world) kill(n int) {
	w.hosts[n] = host{ups: w.hosts[n].ups}
	for _, v := range w.vms {
		switch {
		case v.on == n && v.copied:
			w.tell("%s fails over", v.name)
			v.on = 1 - n
		case v.on == n:
			w.tell("%s crashes", v.name)
			v.on, v.ends = nowhere, 0
		}
		v.copied = false
	}
}

func (w *world) move(v *vm) {
	if w.sole && !w.hosts[0].on {
		if v.on != nowhere {
			w.tell("%s loses its disks", v.name)
			v.on = nowhere
		}
		return
	}
	if v.on == nowhere {
		if h := slices.IndexFunc([]int{0, 1}, w.takes); v.toRun && h >= 0 {
			w.tell("%s starts on %c", v.name, 'a'+h)
			v.on = h
		}
		return
	}
	here, there := w.hosts[v.on], w.hosts[1-v.on]
	switch {
	case v.ends != 0 && w.now >= v.ends:
		if !here.told.Parked {
			w.t.Errorf("%s is off for good: %s", v.name, strings.Join(w.story, ", "))
		}
		w.tell("%s down", v.name)
		v.on, v.copied, v.ends = nowhere, false, 0
	case v.copied && there.told.Drained:
		v.copied = false
	case v.copied && here.told.Drained && !v.stuck:
		w.tell("%s moves", v.name)
		v.on = 1 - v.on
	case !v.copied && !v.unprotected && !here.told.Parked && there.on && !there.told.Drained:
		v.copied = true
	}
}

// supply gives each host a UPS of its own.
func (w *world) supply(a, b Supply) { w.hosts[0].ups, w.hosts[1].ups = UPS{"a", a}, UPS{"b", b} }

// share gives the hosts their readings of one UPS.
func (w *world) share(a, b Supply) { w.hosts[0].ups, w.hosts[1].ups = UPS{"ups", a}, UPS{"ups", b} }
