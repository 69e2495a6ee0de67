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

// mirrorDraws are the draws of a pair on a mirror. The NAS is its witness.
var mirrorDraws = append(slices.DeleteFunc(slices.Clone(draws), func(d draw) bool {
	return slices.Contains([]string{"copy of the volume", "move to a copy", "settings on trial", "LUN put back"}, d.name)
}),
	draw{"mirror killed", itsPower, nil, strike(native.KillMirror)},
	troubledDisk("writes fail", drive.Faults{FailWrites: true}),
	troubledDisk("flushes fail", drive.Faults{FailFlushes: true}),
	troubledDisk("disk hangs", drive.Faults{Hang: true}),
	troubledDisk("disk slow", drive.Faults{Delay: 20 * time.Millisecond}),
	draw{"disk pulled", itsDisk, nil, func(e *episode) { e.while(func(w *world, on bool) { w.pulled[e.host] = on }) }},
	draw{"disk replaced", itsDisk | theSecondCopy, hasTwoCopies, (*episode).replaceDisk},
	draw{"working disk replaced", itsDisk | theSecondCopy, hasTwoCopies, (*episode).replaceWorkingDisk},
	draw{"disk put back", ofHost | ofPair, untouched, alone((*episode).putBackDisk)},
	draw{"witness put back", ofHost | ofPair, untouched, alone((*episode).putBackWitness)},
	draw{"forced start", ofHost | ofPair, untouched, alone((*episode).force)},
	draw{"bad block", itsDisk | theSecondCopy, hasTwoCopies, (*episode).spoilBlock},
	draw{"scrub", 0, reachable, func(e *episode) { e.proceed(); e.report("scrub", errorOf(e.api(e.host).ScrubMirror(e.ctx))) }},
)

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

func (s *site) disk(host int) *drive.Drive { return s.Disks(pairlab.Names[host])[0] }

// mirrorFacts turns the faults of the NAS into those of the witness, and adds those of the disks.
func (w *world) mirrorFacts(f judge.Facts) judge.Facts {
	for n := range f.Hosts {
		h := &f.Hosts[n]
		h.NoWitness, h.NoVolume = h.NoVolume, false
		h.BadDisk = w.pulled[n] || w.blank[n] || w.disks[n] != drive.Faults{Delay: w.disks[n].Delay}
	}
	return f
}

// setDisks makes the lab's disks as the world has them.
func (s *site) setDisks(w *world) {
	for n, pulled := range w.pulled {
		switch s.disk(n).Set(w.disks[n]); {
		case pulled == s.disk(n).Pulled():
		case pulled:
			s.must(s.machine(n).PullDrive(s.ctx, 0))
		default:
			s.must(s.machine(n).InsertDrive(s.ctx, 0))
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
		return e.UseDisk(e.ctx, pairlab.Names[e.host], true)
	})
	e.repair(func(w *world) { w.blank[e.host] = false })
}

// spoilBlock makes a block of the volume's partition table unreadable, until a read or a scrub
// repairs it. No other draw is made meanwhile: the other disk has the only copy of that block.
func (e *episode) spoilBlock() {
	e.disk(e.host).Spoil(daemon.MirrorDataOffset + drive.SectorSize)
	e.insist("repair", func() error {
		if e.disk(e.host).Spoiled() == 0 {
			return nil
		}
		return cmp.Or(errorOf(e.api(e.host).ScrubMirror(e.ctx)), unless(false, "the block is still bad"))
	})
}
