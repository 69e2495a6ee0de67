package nativetest

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/internal/judge"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/lab/drive"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/tier"
)

// The draws of latent bad sectors. No sector is ever bad on both disks.

// archive is what the guest writes once, right behind its database. It reads that only on request,
// so a bad sector there stays unnoticed, and an older copy of it is as good as the newest.
var archive = modelguest.Bulk{Count: 16, Size: 64 << 10, Stride: 64 << 10, Seed: 7, Skip: databaseMiB << 20}

// sectorDays are what may happen while a host's disk has a bad sector. The guest reads the sector
// wherever Duet can know that the other copy is current.
var sectorDays = []draw{
	sectorDay("read", noReboot, (*episode).readArchive),
	sectorDay("scrub", noReboot, (*episode).scrubUntilRepaired),
	sectorDay("growth", noReboot, (*episode).enlargeDisks),
	sectorDay("other disk dropped", noReboot, func(e *episode) {
		e.dropOtherDisk()
		e.readArchive()
		e.repair(func(w *world) { w.disks[1-e.host].FailWrites = false })
	}),
	sectorDay("other disk returns", noReboot, func(e *episode) {
		e.pullDisk(1 - e.host)
		e.repair(func(w *world) { w.pulled[1-e.host] = false })
	}),
	sectorDay("own disk swapped", noReboot, func(e *episode) { e.swapDisk(e.host, e.readArchive) }),
	sectorDay("other disk swapped", noReboot, func(e *episode) { e.swapDisk(1-e.host, func() {}) }),
	sectorDay("failed disk swapped", noReboot, func(e *episode) {
		e.dropOtherDisk()
		e.swapDisk(1-e.host, func() {
			if e.random.IntN(2) == 0 {
				e.readArchive()
			}
		})
	}),
	sectorDay("death in a swap", reboots, func(e *episode) { e.swapDisk(1-e.host, func() { e.cutPower(e.host) }) }),
	sectorDay("power cut", reboots, func(e *episode) { e.cutPower(0, 1) }),
	sectorDay("reboot alone", reboots, (*episode).rebootAlone),
}

// Only after a reboot may Duet be unable to prove that a copy is current.
const noReboot, reboots = false, true

func sectorDay(name string, mayAsk bool, story func(*episode)) draw {
	return draw{"bad sector, " + name, ofHost | ofPair, untouched, alone(func(e *episode) {
		asked := e.olderCopies.Load()
		e.spoilArchive()
		story(e)
		e.awaitMirrored()
		e.readArchive()
		e.scrubUntilRepaired()
		e.repair(func(w *world) { w.disks = [2]drive.Faults{} })
		e.must(unless(mayAsk || e.olderCopies.Load() == asked, "Duet has called a copy older, although no host has rebooted"))
	})}
}

// TestBadSectors plays each of sectorDays once with either host's disk.
func TestBadSectors(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	seed := drawSeed(t)
	for n, d := range sectorDays {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			check(t, newSite(t, seed+uint64(n), pairlab.Mirror, "").follow(d.name+" a", d.name+" b"))
		})
	}
}

// TestNeighbouringBadSectors wants an older copy offered, although its disk has lost part of it.
func TestNeighbouringBadSectors(t *testing.T) {
	tier.In(t, "native")
	t.Parallel()
	s := newSite(t, 1, pairlab.Mirror, "")
	s.begin(draw{name: "neighbours", run: alone(func(e *episode) {
		at, _ := archive.Request(0)
		e.spoil(0, at)
		e.spoil(1, at+drive.SectorSize)
		e.rebootAlone()
		e.awaitMirrored()
	})}, 0)
	check(t, s.follow())
	if s.olderCopies.Load() == 0 {
		t.Error("Duet hasn't offered an older copy")
	}
}

// hideBadSector leaves a sector bad while further draws are made.
func (e *episode) hideBadSector() {
	e.spoilArchive()
	e.hold()
	e.repair(func(w *world) { w.disks[e.host] = drive.Faults{} })
	e.insist("two copies", func() error {
		e.changing.Lock() // No other draw may take the good copy away during the read.
		defer e.changing.Unlock()
		if !hasTwoCopies(e.site, e.host) {
			return errors.New("the VM isn't protected")
		}
		e.readArchive()
		return nil
	})
	e.scrubUntilRepaired()
}

// spoilArchive makes a sector of the archive unreadable on the episode's disk, which may take as
// long as a hard disk to report that. Now and then the other disk loses a sector close by.
func (e *episode) spoilArchive() {
	start, _ := archive.Request(0)
	at := start + e.random.Uint64N(archive.Count*archive.Size/drive.SectorSize)*drive.SectorSize
	e.spoil(e.host, at)
	if e.random.IntN(3) == 0 {
		e.spoil(1-e.host, at^drive.SectorSize<<e.random.IntN(11))
	}
	if e.random.IntN(2) == 0 {
		f := drive.Faults{ErrorAfter: 7 * time.Second, ErrorBlocks: e.random.IntN(2) == 0}
		e.log("  %v: errors are slow, and block the disk: %v", e, f.ErrorBlocks)
		e.harm(func(w *world) { w.disks[e.host] = f })
	}
}

// spoil makes the sector at a byte of the VM's disk unreadable on a host's disk.
func (e *episode) spoil(host int, at uint64) {
	var extents []volume.Extent
	e.insist("the sector's place", func() error {
		ctx, cancel := context.WithTimeout(e.ctx, judge.QuietFor)
		defer cancel()
		return e.OnVolume(ctx, func(v *volume.Volume) (err error) {
			extents, err = v.Extents(ctx, e.status(e.host).Name, "root")
			return err
		})
	})
	sector := at / drive.SectorSize
	for _, x := range extents {
		if sector < x.Blocks {
			off := int64(x.FirstLBA+sector) * drive.SectorSize
			e.log("  %v: byte %d of the volume is bad on host %s", e, off, pairlab.Names[host])
			e.disk(host).Spoil(daemon.MirrorDataOffset + off)
			return
		}
		sector -= x.Blocks
	}
}

// readArchive has the guest read and check the archive.
func (s *site) readArchive() {
	s.tell((*judge.Judge).BeginRead)
	s.await(func() bool {
		conn, err := s.Dial(s.ctx)
		if err != nil {
			return false
		}
		defer conn.Close()
		defer context.AfterFunc(s.ctx, func() { conn.Close() })()
		var reply string
		// Only the reply to the next request shows what the guest has found.
		for _, request := range []string{archive.Check(), "PING"} {
			fmt.Fprintln(conn, request)
			if reply, err = bufio.NewReader(conn).ReadString('\n'); err != nil {
				return false
			}
		}
		s.tell(func(j *judge.Judge) { j.EndRead(reply == "+PONG\r\n") })
		return true
	})
}

// useOlderCopy follows the advice of a leader that can't prove another disk's copy current.
func (s *site) useOlderCopy(host int) {
	ctx, cancel := context.WithTimeout(s.ctx, judge.ServedWithin)
	defer cancel()
	name := pairlab.Names[host]
	m, _ := s.Mirror(ctx, name) // A host that is off has no advice.
	if m.Leader == name && slices.ContainsFunc(m.Unreadable, func(r api.MirrorRange) bool { return r.OlderCopy != "" }) {
		s.olderCopies.Add(1)
		s.log("  the older copy of %+v is used: %v", m.Unreadable, errorOf(s.api(host).UseOlderCopy(ctx, name)))
	}
}

func (e *episode) scrubUntilRepaired() {
	e.insist("repair", func() error {
		a, b := e.disk(0).BadSectors(), e.disk(1).BadSectors()
		if len(a)+len(b) == 0 {
			return nil
		}
		m, err := e.Mirror(e.ctx, pairlab.Names[e.host])
		if err == nil && m.Scrub == nil {
			err = errorOf(e.api(e.host).ScrubMirror(e.ctx))
		}
		return cmp.Or(err, fmt.Errorf("the disks have bad sectors at %v and %v", a, b))
	})
}

// dropOtherDisk has the other host's disk fail in a way that leaves it readable.
func (e *episode) dropOtherDisk() {
	e.harm(func(w *world) { w.disks[1-e.host].FailWrites = true })
	e.awaitSole(e.host)
}

// rebootAlone has the host forget what it has written since the other disk was pulled.
func (e *episode) rebootAlone() {
	e.pullDisk(1 - e.host)
	e.cutPower(e.host)
	e.repair(func(w *world) { w.pulled[1-e.host] = false })
}

// cutPower switches hosts off, and on again once a remaining one has taken over, if it must.
func (e *episode) cutPower(hosts ...int) {
	set := func(off bool) func(*world) {
		return func(w *world) {
			for _, host := range hosts {
				w.Hosts[host].Off = off
			}
		}
	}
	e.harm(set(true))
	e.settle()
	e.repair(set(false))
}
