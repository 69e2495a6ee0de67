package nativetest

import (
	"cmp"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
)

// harmlessDelay is that of a busy hard disk, which must stay in the mirror.
const harmlessDelay = 20 * time.Millisecond

// mirrorDraws are the draws of a pair on a mirror. The NAS is its witness.
var mirrorDraws = slices.Concat(slices.DeleteFunc(slices.Clone(draws), func(d draw) bool {
	return slices.Contains([]string{"copy of the volume", "move to a copy", "settings on trial", "LUN put back"}, d.name)
}), sectorDays, lastingDraws, []draw{
	{"mirror killed", itsPower, nil, strike(native.KillMirror)},
	troubledDisk("writes fail", drive.Faults{FailWrites: true}),
	troubledDisk("flushes fail", drive.Faults{FailFlushes: true}),
	troubledDisk("disk hangs", drive.Faults{Hang: true}),
	troubledDisk("disk slow", drive.Faults{Delay: harmlessDelay}),
	troubledDisk("disk sick", drive.Faults{Delay: time.Second / 2}),
	troubledDisk("disk pauses", drive.Faults{Pause: 2500 * time.Millisecond, PauseEvery: 3 * time.Second}),
	troubledDisk("disk's cache fills", drive.Faults{Pause: 2500 * time.Millisecond, PauseEveryBytes: 4 << 20}),
	{"disks enlarged", theSize, nil, (*episode).enlargeDisks},
	{"disk pulled", itsDisk, nil, func(e *episode) { e.while(func(w *world, on bool) { w.pulled[e.host] = on }) }},
	{"disk replaced", itsDisk | theSecondCopy, hasTwoCopies, (*episode).replaceDisk},
	{"working disk replaced", itsDisk | theSecondCopy, hasTwoCopies, (*episode).replaceWorkingDisk},
	{"disk put back", ofHost | ofPair, untouched, alone((*episode).putBackDisk)},
	{"witness put back", ofHost | ofPair, untouched, alone((*episode).putBackWitness)},
	{"forced start", ofHost | ofPair, untouched, alone((*episode).force)},
	{"bad block", itsDisk | theSecondCopy, hasTwoCopies, (*episode).spoilBlock},
	{"scrub", 0, reachable, func(e *episode) { e.proceed(); e.report("scrub", errorOf(e.api(e.host).ScrubMirror(e.ctx))) }},
})

// lastingDraws begin on a healthy pair, and are meant to meet the draws that follow.
var lastingDraws = []draw{
	{"latent sector", itsDisk | theVM | theSecondCopy, hasTwoCopies, (*episode).hideBadSector},
	{"disk swapped", itsDisk | theSize, hasTwoCopies, func(e *episode) {
		e.harm(func(w *world) { w.swapping[e.host] = true })
		e.swapDisk(e.host, e.hold)
	}},
}

func (s *site) draws() []draw {
	if s.Mirrored() {
		return mirrorDraws
	}
	return draws
}

func hasTwoCopies(s *site, host int) bool {
	return healthy(s, host) && ask(s, (*judge.Judge).Protected)
}

// untouched is for draws that use both hosts.
func untouched(s *site, host int) bool { return len(s.episodes) == 0 && hasTwoCopies(s, host) }

func (s *site) disk(host int) *drive.Drive {
	return s.Disks(pairlab.Names[host])[s.bays[host].Load()]
}

// useDisk has a host erase a disk, and take it into the mirror.
func (s *site) useDisk(host int, d *drive.Drive) error {
	return errorOf(s.api(host).ReplaceMirrorDisk(s.ctx, api.MirrorChoice{Device: pairlab.Device(d), Erase: true}))
}

// mirrorFacts turns the faults of the NAS into those of the witness, and adds those of the disks.
func (w *world) mirrorFacts(f judge.Facts) judge.Facts {
	for n := range f.Hosts {
		h := &f.Hosts[n]
		h.NoWitness, h.NoVolume = h.NoVolume, false
		d := w.disks[n]
		h.BadDisk = w.pulled[n] || w.blank[n] || d.FailWrites || d.FailFlushes || d.Hang
		h.Ailing = w.swapping[n] || d.Delay > harmlessDelay || d.Pause > 0 || d.ErrorAfter > 0
	}
	return f
}

// setDisks makes the lab's disks as the world has them.
func (s *site) setDisks(w *world) {
	for n, pulled := range w.pulled {
		switch s.disk(n).Set(w.disks[n]); {
		case pulled == s.disk(n).Pulled():
		case pulled:
			s.must(s.machine(n).PullDrive(s.ctx, int(s.bays[n].Load())))
		default:
			s.must(s.machine(n).InsertDrive(s.ctx, int(s.bays[n].Load())))
		}
	}
}

func troubledDisk(name string, f drive.Faults) draw {
	return draw{name, itsDisk, nil, func(e *episode) {
		e.while(func(w *world, on bool) { w.disks[e.host] = map[bool]drive.Faults{true: f}[on] })
	}}
}

// replaceDisk throws a disk away, once the other host says that its own has gone on alone.
func (e *episode) replaceDisk() {
	e.harm(func(w *world) { w.pulled[e.host], w.blank[e.host] = true, true })
	e.awaitSole(1 - e.host)
	e.must(e.disk(e.host).Renew())
	e.repair(func(w *world) { w.pulled[e.host] = false })
	e.hold()
	e.insist("replacement", func() error {
		if m, err := e.Mirror(e.ctx, pairlab.Names[e.host]); err != nil || m.Disks[0].State != api.DiskMissing && m.Disks[0].Fault == "" {
			return err // the answer to the last request may have been lost
		}
		return e.useDisk(e.host, e.disk(e.host))
	})
	e.repair(func(w *world) { w.blank[e.host] = false })
}

// awaitMirror waits until a host's view of the mirror is as wanted.
func (e *episode) awaitMirror(host int, what string, wanted func(api.Mirror) bool) {
	e.insist(what, func() error {
		m, err := e.Mirror(e.ctx, pairlab.Names[host])
		return cmp.Or(err, unless(err == nil && wanted(m), "the mirror is "+string(m.State)))
	})
}

func (e *episode) awaitMirrored() {
	for host := range pairlab.Names {
		e.awaitMirror(host, "the resync", func(m api.Mirror) bool { return m.State == api.MirrorMirrored })
	}
}

// swapDisk puts a new disk, which may be larger, beside a host's present one, and takes the old one
// out when the mirror is whole again. meanwhile runs while the new disk fills slowly.
func (e *episode) swapDisk(host int, meanwhile func()) {
	name, oldBay := pairlab.Names[host], int(e.bays[host].Load())
	fresh, err := e.AddDisk(name, e.disk(host).Size()+e.random.Int64N(2)*growthBytes)
	e.must(err)
	if err != nil {
		return
	}
	// The request is repeated if a fault has ended the replacement.
	replace := func(toTheEnd bool) error {
		switch m, err := e.Mirror(e.ctx, name); {
		case err != nil || m.Disks[0].Device == pairlab.Device(fresh):
			return err
		case m.Disks[0].Replacement != pairlab.Device(fresh):
			return cmp.Or(e.useDisk(host, fresh), unless(!toTheEnd, "it has begun"))
		}
		return unless(!toTheEnd, "the new disk fills")
	}
	fresh.Set(drive.Faults{Delay: 300 * time.Millisecond})
	e.insist("the replacement", func() error { return replace(false) })
	meanwhile()
	e.repair(func(w *world) { w.swapping[host] = true })
	fresh.Set(drive.Faults{})
	e.insist("the replacement", func() error { return replace(true) })
	e.repair(func(w *world) { // The old disk keeps its faults.
		e.bays[host].Store(int32(slices.Index(e.Disks(name), fresh)))
		w.disks[host] = drive.Faults{}
	})
	e.awaitMirrored()
	e.disks[host] = image{}
	e.repair(func(w *world) {
		e.must(e.machine(host).PullDrive(e.ctx, oldBay))
		w.swapping[host] = false
	})
}

const growthBytes = 8 << 20

// enlargeDisks has the controllers enlarge both disks, and then the owner the volume.
func (e *episode) enlargeDisks() {
	e.proceed()
	size := min(e.disk(0).Size(), e.disk(1).Size()) + growthBytes
	for host := range pairlab.Names {
		e.must(e.disk(host).Grow(max(size, e.disk(host).Size())))
	}
	e.must(e.disk(e.host).Flip(size - growthBytes/2)) // New space isn't blank.
	e.insist("growth", func() error {
		m, err := e.Mirror(e.ctx, pairlab.Names[e.host])
		switch {
		case err != nil || daemon.MirrorDataOffset+m.Bytes > size-growthBytes/2:
			return err
		case m.Growth == nil:
			err = errorOf(e.api(e.host).GrowMirror(e.ctx, 0))
		}
		return cmp.Or(err, unless(false, "the volume has its old size"))
	})
	e.disks = [2]image{}
}

// spoilBlock makes a block of the volume's partition table unreadable, until a read or a scrub
// repairs it. No other draw is made meanwhile: the other disk has the only copy of that block.
func (e *episode) spoilBlock() {
	e.disk(e.host).Spoil(daemon.MirrorDataOffset + drive.SectorSize)
	e.scrubUntilRepaired()
}
