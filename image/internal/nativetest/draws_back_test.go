package nativetest

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/sparse"
	"github.com/duet-ft/duet/image/target/proxy"
)

// The draws of a bad day: storage that goes back in time, and what owners then do.

var badDays = []string{"LUN put back", "move to a copy", "disk put back", "witness put back", "forced start"}

// forgetsWithin is how much of a running VM's progress hosts may forget if both lose power.
const forgetsWithin = 70 * time.Second

// image is a copy of a LUN or a disk.
type image struct {
	path   string
	counts judge.Copy
	at     time.Time
	hosts  int32 // site.replaced at that time
}

// nasFile is the LUN's, or on a mirror the witness's.
func (s *site) nasFile() string {
	if s.Mirrored() {
		return filepath.Join(dirOf(s.Pair), "witness/volume.img")
	}
	return filepath.Join(dirOf(s.Pair), "volume.img")
}

// copyFile overwrites a file in place, so a program that has it open sees the change.
func (s *site) copyFile(to, from string) { s.must(sparse.Copy(to, from, 0o600)) }

// imageOf copies a file that nobody writes at the moment.
func (e *episode) imageOf(file string) image {
	i := image{filepath.Join(e.t.TempDir(), "image"), ask(e.site, (*judge.Judge).BeginCopy), time.Now(), e.replaced.Load()}
	e.copyFile(i.path, file)
	e.tell(func(j *judge.Judge) { j.EndCopy(i.counts) })
	return i
}

// whileNASStands runs do while the NAS is off, or, with quiet, while it only answers nothing.
func (e *episode) whileNASStands(quiet bool, do func()) {
	e.harm(func(w *world) { w.nas = proxy.Mode{Stall: quiet, Cut: !quiet} })
	if quiet {
		e.sleep(2 * slow.Delay) // what has passed the proxy lands
		do()
	} else {
		e.must(e.Target.Kill())
		do()
		e.must(e.Target.Restart(e.t.Context()))
	}
	e.repair(func(w *world) { w.nas = proxy.Mode{} })
}

// outdate waits until the guest has written what an image lacks, for at least so long.
func (e *episode) outdate(i image, span time.Duration) {
	for _, more := range []time.Duration{span, 0} {
		e.await(func() bool { return ask(e.site, func(j *judge.Judge) bool { return j.Outdates(i.counts) }) })
		e.sleep(more)
	}
}

// alone runs an episode without further draws on top.
func alone(run func(*episode)) func(*episode) {
	return func(e *episode) {
		e.proceed = func() {}
		// The judge learns only between the rounds that the owner waits.
		defer time.AfterFunc(2*judge.CleanWithin, func() { e.fail(fmt.Errorf("%v doesn't end: %v", e, e.waitsFor.Load())) }).Stop()
		run(e)
	}
}

// putBackLUN rolls the LUN back to a snapshot of the NAS, under the running VM. Later the owner
// accepts that, or undoes it.
func (e *episode) putBackLUN() {
	quiet := e.random.IntN(2) == 0
	if e.lun.counts == nil || e.lun.hosts != e.replaced.Load() || e.random.IntN(2) == 0 {
		e.whileNASStands(true, func() { e.lun = e.imageOf(e.nasFile()) })
	}
	old, newer := e.lun, image{}
	e.outdate(old, map[bool]time.Duration{true: 5 * time.Second}[quiet]) // it takes two stamps
	e.whileNASStands(quiet, func() {
		newer = e.imageOf(e.nasFile())
		e.copyFile(e.nasFile(), old.path)
		e.tell(func(j *judge.Judge) { j.PutBack(time.Now(), old.counts, quiet) })
	})
	if time.Since(old.at) > forgetsWithin && !quiet {
		e.proceed()
	}
	e.insist("the alert", func() error { return unless(ask(e.site, (*judge.Judge).Reported), "no host has one") })
	e.hold()
	if !quiet && e.random.IntN(3) == 0 {
		e.whileNASStands(false, func() {
			e.copyFile(e.nasFile(), newer.path)
			e.tell(func(j *judge.Judge) { j.BringBack(time.Now()) })
		})
		return
	}
	e.snapshot, e.backup, e.lun = vmCopy{}, vmCopy{}, image{}
	e.accept()
}

// accept follows the status' advice, at a host that gives it.
func (e *episode) accept() {
	agreed := false
	e.insist("consent", func() error {
		host := e.random.IntN(2)
		ctx, cancel := context.WithTimeout(e.ctx, judge.QuietFor)
		defer cancel()
		s, err := e.api(host).Status(ctx)
		switch {
		case err != nil || s.Host.Volume != "ok":
			return cmp.Or(err, unless(false, s.Host.Volume))
		case s.Outdated == nil:
			return unless(agreed, "this host has no alert")
		case !agreed:
			agreed = true
			e.harm(func(w *world) { w.Stopped = true }) // no service is due until the request gets through
			e.tell(func(j *judge.Judge) { j.Agree(time.Now()) })
		}
		return errorOf(e.api(host).AcceptVolume(ctx))
	})
	e.repair(func(w *world) { w.Stopped = false })
}

// moveToCopy moves the pair to a copy on another NAS as the manual says, and later back. The first
// copy may have been made too early.
func (e *episode) moveToCopy() {
	var early string
	if e.random.IntN(2) == 0 {
		var counts judge.Copy
		e.whileNASStands(true, func() {
			early, counts = copyVolume(e.ctx, e.t, e.Pair, e.units[0]), ask(e.site, (*judge.Judge).BeginCopy)
		})
		e.outdate(image{counts: counts}, 0)
	}
	var moved string
	e.whileStopped(func() {
		if early != "" && e.setVolume("portal", early) {
			e.decide(true) // the VM then starts with older data, which the judge finds
			return
		}
		portal, file := copyVolumeTo(e.ctx, e.t, e.Pair, e.units[0])
		if moved = file; e.random.IntN(2) == 0 {
			e.backUp()
		}
		e.usePortals(portal, portal)
	})
	if e.settle(); moved != "" {
		e.whileStopped(func() {
			e.copyFile(e.nasFile(), moved)
			e.usePortals(e.units[0].Portal, e.units[1].Portal)
		})
	}
}

// usePortals gives each host its own, as each has a proxy before the lab's NAS.
func (e *episode) usePortals(portals ...string) {
	for host, portal := range portals {
		at := &episode{site: e.site, draw: e.draw, host: host, random: e.random}
		at.insist("the move", func() error { return unless(at.setVolume("portal", portal), "it is refused") })
		at.decide(true)
	}
	e.onVM("a shared volume", func(host int, _ api.VMStatus) error {
		return unless(e.status(0).Is == api.IsOff && e.status(1).Is == api.IsOff, "the VM isn't ready")
	})
}

// pullDisk pulls a disk, and waits until the other one has gone on alone.
func (e *episode) pullDisk(host int) {
	e.harm(func(w *world) { w.pulled[host] = true })
	e.awaitSole(1 - host)
}

func (e *episode) awaitSole(host int) {
	e.insist("the other disk", func() error {
		m, err := e.Mirror(e.ctx, pairlab.Names[host])
		return cmp.Or(err, unless(err == nil && m.Disks[0].State == api.DiskSole, "it isn't sole"))
	})
}

func (e *episode) awaitTwoCopies() {
	e.insist("the resync", func() error { return unless(hasTwoCopies(e.site, e.host), "the VM isn't protected") })
}

// whileOff runs do while the episode's host is off, and waits for the resync after that.
func (e *episode) whileOff(do func()) {
	e.harm(func(w *world) { w.Hosts[e.host].Off = true })
	e.awaitSole(1 - e.host)
	do()
	e.repair(func(w *world) { w.Hosts[e.host].Off = false })
	e.awaitTwoCopies()
}

// putBackDisk gives a host an old image of its disk, as a RAID controller does that comes up with
// the stale half. Nothing may be lost.
func (e *episode) putBackDisk() {
	path := e.disk(e.host).Path()
	if e.disks[e.host].counts == nil || e.random.IntN(2) == 0 {
		e.whileOff(func() { e.disks[e.host] = e.imageOf(path) })
		e.takeSnapshot() // data that isn't written again
		e.outdate(e.disks[e.host], 0)
		e.whileOff(func() {}) // a resync clears the marks, which otherwise takes two minutes
	}
	if e.random.IntN(2) == 0 {
		e.harm(func(w *world) { w.Hosts[0].Off, w.Hosts[1].Off = true, true })
		e.copyFile(path, e.disks[e.host].path)
		e.repair(func(w *world) { w.Hosts[0].Off, w.Hosts[1].Off = false, false })
	} else {
		e.pullDisk(e.host)
		e.copyFile(path, e.disks[e.host].path)
		e.repair(func(w *world) { w.pulled[e.host] = false })
	}
	e.awaitTwoCopies()
	e.compareDisks()
}

func (s *site) compareDisks() {
	if err := s.CompareDisks(s.ctx); err != nil && s.ctx.Err() == nil {
		s.tell(func(j *judge.Judge) { j.Differ(err) })
	}
}

// putBackWitness has the witness forget a vote. The host with the older disk then comes up alone.
func (e *episode) putBackWitness() {
	var old image
	e.whileNASStands(true, func() { old = e.imageOf(e.nasFile()) })
	e.awaitTwoCopies()
	e.harm(func(w *world) { w.Hosts[e.host].Off = true })
	e.awaitSole(1 - e.host)
	e.outdate(image{counts: ask(e.site, (*judge.Judge).BeginCopy)}, 0)
	e.whileNASStands(false, func() { e.copyFile(e.nasFile(), old.path) })
	e.sleep(judge.OneCopyFor)
	e.harm(func(w *world) { w.Hosts[e.host].Off, w.Hosts[1-e.host].Off = false, true })
	e.sleep(judge.GreenFor)
	e.repair(func(w *world) { w.Hosts[1-e.host].Off = false })
}

// force loses the only current disk, alone or with its host. The owner starts from the older one.
func (e *episode) force() {
	dead, name := 1-e.host, pairlab.Names[e.host]
	counts := ask(e.site, (*judge.Judge).BeginCopy)
	e.pullDisk(e.host)
	e.tell(func(j *judge.Judge) { j.EndCopy(counts) })
	e.outdate(image{counts: counts}, time.Duration(e.random.IntN(4))*time.Second)
	withHost := e.random.IntN(2) == 0
	e.harm(func(w *world) { w.pulled[dead], w.blank[dead], w.Hosts[dead].Off = true, true, withHost })
	e.insist("the outage", func() error {
		m, err := e.Mirror(e.ctx, name)
		return cmp.Or(err, unless(m.State == api.MirrorWaiting, "the mirror doesn't wait"))
	})
	e.tell(func(j *judge.Judge) { j.PutBack(time.Now(), counts, false) })
	e.repair(func(w *world) { w.pulled[e.host] = false })
	e.insist("the plan", func() error {
		plan, err := e.api(e.host).PlanForce(e.ctx, pairlab.Names[dead])
		if err == nil && len(plan.Restarts) > 0 {
			e.tell((*judge.Judge).Said)
		}
		return err
	})
	e.tell(func(j *judge.Judge) { j.Agree(time.Now()) })
	e.insist("the start", func() error { return errorOf(e.api(e.host).ForceMirror(e.ctx, pairlab.Names[dead])) })
	e.awaitSole(e.host)
	writes := e.counts().Writes
	e.insist("service", func() error { return unless(e.counts().Writes > writes, fmt.Sprint(e.status(e.host).Line)) })
	if e.random.IntN(2) == 0 { // else the old disk returns, and is in conflict
		e.must(e.disk(dead).Renew())
	}
	e.repair(func(w *world) { w.pulled[dead], w.Hosts[dead].Off = false, false })
	e.insist("the replacement", func() error { return e.useDisk(dead, e.disk(dead)) })
	e.repair(func(w *world) { w.blank[dead] = false })
	e.disks = [2]image{}
}

// replaceWorkingDisk replaces a disk that has no fault, as after a warning of wear.
func (e *episode) replaceWorkingDisk() {
	e.harm(func(w *world) { w.blank[e.host] = true })
	e.report("replacement", e.useDisk(e.host, e.disk(e.host)))
	e.repair(func(w *world) { w.blank[e.host] = false })
}
