package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	pause = 2 * time.Minute
	tick  = 2 * time.Minute
	day   = 24 * time.Hour
	// These are in world.on.
	off      = -1
	unsteady = -2
)

// host is a Core with what the service does around it.
type host struct {
	core    *Core // nil: the host is down
	up      time.Duration
	drained bool
	job     *job
}

type job struct {
	vm            string
	at            time.Time
	on            int
	began, doneAt time.Duration
}

// world is a pair and its destination.
type world struct {
	t     *testing.T
	r     *rand.Rand
	wall  time.Time
	hosts [2]host
	skew  [2]time.Duration // of a host's clock
	saved [2]Report
	bare  [2]bool // the host has no schedule

	times   hostcfg.Times
	exclude []string
	names   []string
	on      map[string]int // the host that runs a VM, or off
	takes   time.Duration  // a backup

	gone     bool
	stored   map[string][]time.Time   // oldest first
	by       map[string]int           // who has made the newest
	began    map[string]time.Duration // of the newest, as elapsed
	elapsed  time.Duration
	contacts int // with the destination
}

func daily(zone string, at ...string) hostcfg.Times {
	return (&hostcfg.Backup{At: at, TimeZone: zone}).Times()
}

// newWorld has run until noon, with a backup of each VM. vm0 and vm1 run on the hosts, vm2 is off.
func newWorld(t *testing.T, seed uint64) *world {
	w := &world{
		t: t, r: rand.New(rand.NewPCG(seed, 0)), wall: time.Date(2026, 3, 25, 10, 0, 0, 0, time.UTC), times: daily("", "02:00"),
		on: map[string]int{}, stored: map[string][]time.Time{}, by: map[string]int{}, takes: 10 * time.Minute,
		began: map[string]time.Duration{},
	}
	for _, on := range []int{0, 1, off} {
		w.create(on)
	}
	w.boot(0)
	w.boot(1)
	w.run(2 * time.Hour)
	w.want("at the start", 1, 1, 1)
	return w
}

func (w *world) create(on int) {
	name := fmt.Sprint("vm", len(w.names))
	w.names, w.on[name] = append(w.names, name), on
}

// boot starts a host, which remembers only what is in saved.
func (w *world) boot(i int) {
	w.hosts[i], w.saved[i] = host{core: New(pause, w.saved[i])}, Report{}
	w.observe(i)
	for _, vm := range w.names {
		w.list(i, vm)
	}
}

// restart stops both hosts for some time.
func (w *world) restart(after time.Duration) {
	w.saved, w.wall = [2]Report{w.hosts[0].core.Report(), w.hosts[1].core.Report()}, w.wall.Add(after)
	w.boot(0)
	w.boot(1)
}

func (w *world) kill(i int) {
	w.hosts[i] = host{}
	for vm, on := range w.on {
		if on == i {
			w.on[vm] = 1 - i
		}
	}
}

func (w *world) list(i int, vm string) bool {
	if w.contacts++; w.gone {
		return false
	}
	w.hosts[i].core.Listed(vm, w.newest(vm), "")
	return true
}

func (w *world) newest(vm string) Backup {
	all := w.stored[vm]
	if len(all) == 0 {
		return Backup{}
	}
	return Backup{all[len(all)-1], uint32(len(all))}
}

func (w *world) observe(i int) {
	h := &w.hosts[i]
	f := Facts{Destination: "nas", Times: w.times, Exclude: w.exclude, Host: string(rune('a' + i)), Drained: h.drained}
	if w.bare[i] {
		f.Times = daily("")
	}
	for _, vm := range w.names {
		f.VMs = append(f.VMs, VM{vm, vm, map[int]Place{i: Here, 1 - i: There, off: Off}[w.on[vm]]})
	}
	h.core.Observe(Moment{w.wall.Add(w.skew[i]), h.up}, f)
}

func (w *world) step(i int) {
	h, other := &w.hosts[i], &w.hosts[1-i]
	h.up += tick
	if w.observe(i); other.core == nil {
		h.core.Miss()
	} else {
		h.core.Hear(other.core.Report())
	}
	switch j := h.job; {
	case j == nil:
	case w.gone || w.on[j.vm] != j.on:
		h.core.Failed(j.vm, "it broke off")
		h.job = nil
	case h.up >= j.doneAt:
		w.stored[j.vm], w.by[j.vm], h.job = append(w.stored[j.vm], j.at), i, nil
		w.began[j.vm] = w.elapsed - (h.up - j.began)
		h.core.Succeeded(j.vm, w.newest(j.vm), j.began)
	}
	ready := h.core.Ready()
	if h.job != nil || len(ready) == 0 {
		return
	}
	vm := ready[0]
	switch {
	case !w.list(i, vm.UUID):
		for _, vm := range ready {
			h.core.Failed(vm.UUID, "the destination is gone")
		}
	case !slices.Contains(h.core.Ready(), vm):
	case other.job != nil && other.job.vm == vm.Name && other.job.on == w.on[vm.Name]:
		h.core.Failed(vm.UUID, "it is held")
	default:
		h.job = &job{vm.Name, w.wall.Add(w.skew[i]), w.on[vm.Name], h.up, h.up + w.takes}
	}
}

func (w *world) run(d time.Duration) {
	for range d / tick {
		w.wall, w.elapsed = w.wall.Add(tick), w.elapsed+tick
		for _, i := range w.r.Perm(2) {
			if w.hosts[i].core != nil {
				w.step(i)
			}
		}
	}
}

// want compares the number of each VM's backups.
func (w *world) want(when string, counts ...int) {
	w.t.Helper()
	for i, vm := range w.names {
		if len(w.stored[vm]) != counts[i] {
			w.t.Fatalf("%s, %s has %d backups, want %d: %v", when, vm, len(w.stored[vm]), counts[i], w.stored[vm])
		}
	}
}

// missed compares what each host that is up says, as "[{vm cause}]".
func (w *world) missed(when, want string) {
	w.t.Helper()
	for i, h := range w.hosts {
		if h.core == nil {
			continue
		}
		if got := fmt.Sprint(h.core.Summary().Missed); got != want {
			w.t.Fatalf("%s, host %d misses %s, want %s", when, i, got, want)
		}
	}
}
