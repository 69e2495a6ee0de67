package matrix

import (
	"context"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/target/proxy"
)

// OnMirror is what a Cell has in addition if the volume is on the hosts' own disks.
type OnMirror struct {
	// Mirror says that the cell needs pairlab.Mirror, and NoWitness that it needs that option.
	Mirror, NoWitness bool
	// Leader is the side whose host serves the volume at first.
	Leader Side

	// reports is what the guest's host says of the mirror while the fault lasts; nil: anything.
	reports *report
	// script takes the place of the faults, where their order matters.
	script func(*course, context.Context) error
	// copiesAll says that a resync has to cover the whole volume. Any other must not.
	copiesAll bool
}

// report is a state of the mirror in which no VM may show as protected.
type report struct {
	text  string
	holds func(api.Mirror) bool
}

var (
	degraded    = &report{"degraded", func(m api.Mirror) bool { return m.State == api.MirrorDegraded }}
	witnessDown = &report{"the witness as down", func(m api.Mirror) bool { return m.State == api.MirrorMirrored && !m.Witness.OK }}
)

func waitsFor(what api.MirrorWait) *report {
	return &report{"that it waits for " + string(what), func(m api.Mirror) bool { return m.State == api.MirrorWaiting && m.WaitsFor == what }}
}

func (c Cell) reporting(r *report) Cell {
	c.reports = r
	return c
}

func (c Cell) withoutWitness() Cell {
	c.NoWitness = true
	return c
}

func (c Cell) copyingAll() Cell {
	c.copiesAll = true
	return c
}

// CellsOn is the matrix for one of pairlab.Targets.
func CellsOn(target string) []Cell {
	if target != pairlab.Mirror {
		return Cells()
	}
	var all []Cell
	for _, c := range slices.Concat(unchangedByMirror(), mirrorFaults(), badDays(), mirrorAlones()) {
		for _, leader := range []Side{Primary, Secondary} {
			c.Mirror, c.Leader = true, leader
			all = append(all, c)
		}
	}
	return all
}

// unchangedByMirror are the cells of hosts, processes and links, which end as they do on a target.
func unchangedByMirror() []Cell {
	cells := slices.Concat(hosts(), links(), unfits(), pairs(), seedings(), switchovers(), restarts())
	cells = slices.DeleteFunc(cells, func(c Cell) bool {
		return slices.ContainsFunc(c.Harm, func(h Harm) bool {
			return h.ofTarget || h.Name == killed.Name && h.On == Both // badDays has that
		})
	})
	for i, c := range cells {
		if c.Harm[0].Name == killed.Name {
			cells[i].reports = degraded
		}
	}
	return cells
}

// diskFault is a fault of a host's disk of the mirror.
func diskFault(name, text string, f drive.Faults) Fault {
	set := func(f drive.Faults) func(context.Context, *rig, string) error {
		return func(_ context.Context, r *rig, host string) error { r.disk(host).Set(f); return nil }
	}
	return Fault{Name: name, Text: text, apply: set(f), heal: set(drive.Faults{})}
}

func (r *rig) disk(host string) *drive.Drive { return r.Disks(host)[0] }

func worded(name, text string, f Fault) Fault {
	f.Name, f.Text = name, text
	return f
}

var (
	mirrorKilled = Fault{
		Name: "mirror-killed", Text: "mirror process killed on %s", native: true, heal: nothing,
		apply: func(_ context.Context, r *rig, host string) error { return r.Host(host).Native().Do(native.KillMirror) },
	}
	writesFail  = diskFault("writes-fail", "the disk of %s fails writes", drive.Faults{FailWrites: true})
	flushesFail = diskFault("flushes-fail", "the disk of %s fails flushes and loses its cache", drive.Faults{FailFlushes: true})
	diskHangs   = diskFault("disk-hangs", "the disk of %s hangs", drive.Faults{Hang: true})
	diskCrawls  = diskFault("disk-slow-3s", "the disk of %s takes 3 s longer", drive.Faults{Delay: 3 * time.Second})
	diskSlow    = diskFault("disk-slow-50ms", "the disk of %s takes 50 ms longer", drive.Faults{Delay: 50 * time.Millisecond})
	diskPulled  = Fault{
		Name: "disk-pulled", Text: "the disk of %s is pulled, and put back",
		apply: func(ctx context.Context, r *rig, host string) error { return r.Host(host).PullDrive(ctx, 0) },
		heal:  func(ctx context.Context, r *rig, host string) error { return r.Host(host).InsertDrive(ctx, 0) },
	}

	witnessOff     = worded("witness-off", "the witness loses power", targetRestarted)
	witnessStalled = volume("witness-stalled", "the witness stalls for %s", proxy.Mode{Stall: true})
	witnessFull    = volume("witness-full", "the witness's NAS is full for %s", proxy.Mode{Refuse: proxy.Full})
	witnessCut     = worded("network-cut", "%s loses clients and witness", networkCut)
	witnessPulled  = worded("cables-pulled", "no carrier to clients and witness on %s", cablesPulled)
)

// mirrorFaults are faults of the mirror's own parts. Each alone leaves the VM where it is.
func mirrorFaults() (cells []Cell) {
	const resynced = "one copy, then a resync"
	for _, on := range []Side{Primary, Secondary} {
		moves := map[Side]Serves{Primary: Moves, Secondary: Stays}[on]
		cells = append(cells,
			single(mirrorKilled, on, Stays, soon, "resync"),
			single(diskSlow, on, Stays, soon, "").calm(),
			single(witnessStalled, on, Stays, soon, "no failover until it is back").reporting(witnessDown),
			double(witnessCut, on, linkCut, on, moves, soon, alone).reporting(degraded),
			double(clientsCut, on, linkCut, on, moves, lost, "the host that has clients gets the volume").reporting(degraded),
			double(linkCut, Both, hostsParted, Both, moves, soon, alone).and(witnessStalled, on).reporting(degraded),
		)
		for _, f := range []Fault{writesFail, flushesFail, diskHangs, diskCrawls, diskPulled} {
			cells = append(cells, single(f, on, Stays, soon, resynced).reporting(degraded))
		}
	}
	return append(cells,
		single(witnessCut, Primary, Moves, lost, "the disks stay mirrored").handsOver().reporting(witnessDown),
		single(witnessPulled, Primary, Moves, soon, "the disks stay mirrored").handsOver().shows("has no carrier"),
		single(witnessCut, Secondary, Stays, soon, "the disks stay mirrored").reporting(witnessDown),
		single(witnessFull, Both, Stays, soon, "no failover until it has space").reporting(witnessDown),
		single(witnessOff, Both, Stays, soon, "I/O continues; no failover until it is back").reporting(witnessDown),
		double(linkCut, Both, hostsParted, Both, Either, soon, "one host has the volume"),
	)
}

// mirrorAlones are faults while the guest has no secondary.
func mirrorAlones() []Cell {
	apart := func(loser Side, serves Serves, wait time.Duration, sees string) Cell {
		return double(linkCut, Both, hostsParted, Both, serves, wait, sees).and(witnessStalled, loser).while(Alone)
	}
	return []Cell{
		single(diskPulled, Primary, Stays, soon, "it uses the other host's disk").while(Alone).calm().reporting(degraded),
		single(killed, Secondary, Stays, soon, "").while(Alone).calm().reporting(degraded),
		apart(Secondary, Stays, soon, "its host has the volume").calm().reporting(degraded),
		apart(Primary, Moves, 0, "the other host has the volume; "+inherited).silent().restarts().reporting(degraded),
		single(killed, Primary, Moves, 0, inherited).while(Alone).restarts().reporting(degraded),
	}
}
