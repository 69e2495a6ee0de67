package vmproc

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/virtio/cd"
	"github.com/duet-ft/duet/hvd/volume"
)

// A CD changes on the volume first, where the former one stays reserved. The live process then
// inserts the new one, as an input of the guest. Every read names its disc, so a replica that is
// ahead of the volume or behind it still reads the right one. The daemon frees the former disc once
// serveCD has confirmed that nothing reads it.

// cdLimit bounds one attempt to bring the guest's drive up to date.
const cdLimit = 8 * time.Second

// discID names a disc by its place, which no other one has at the same time. 0 is no disc.
func discID(area []volume.Extent) uint32 {
	if len(area) == 0 {
		return 0
	}
	return crc32.ChecksumIEEE(fmt.Append(nil, area))%cd.MaxDiscID + 1
}

// discOf is what a share has in the drive.
func discOf(s volume.Share) cd.Disc {
	def := s.Definition
	if def.Disc() == "" || len(s.CD) == 0 {
		return cd.Disc{}
	}
	i, _ := def.Drive()
	return cd.Disc{ID: discID(s.CD), Blocks: uint32(min(def.Disks[i].SizeBytes/cd.BlockSize, 1<<32-2))}
}

// sameCD reports whether two shares have the same in the drive, at the same place.
func sameCD(a, b volume.Share) bool { return discOf(a) == discOf(b) && slices.Equal(a.CD, b.CD) }

// latestShare is the share as it was last read.
func (p *Process) latestShare() volume.Share {
	if s := p.latest.Load(); s != nil {
		return *s
	}
	return p.share
}

// drive is the index of the CD drive of a machine that can change discs (version 7), or -1.
func (p *Process) drive(changes bool) int {
	if i, _ := p.def.Drive(); changes {
		return i
	}
	return -1
}

func (g *guest) drive() int { return g.p.drive(g.made.Board.PVPanic) }

// withDrive turns a list for the process' disks into one for a machine's, which has x for its drive.
func withDrive[T any](p *Process, drive int, list []T, x T) []T {
	switch list = slices.Clone(list); {
	case drive < 0 || drive > len(list):
	case p.def.CD == "":
		list = slices.Insert(list, drive, x)
	case drive < len(list):
		list[drive] = x
	}
	return list
}

// serveDrive has the guest's reads from its drive go to the discs that they name.
func (g *guest) serveDrive() {
	p, s := g.p, &g.rim.disks
	_, name := p.def.Drive()
	s.Disks, s.Names, s.Disc = withDrive(p, g.drive(), s.Disks, nil), withDrive(p, g.drive(), s.Names, name), p.disc
}

// disc opens the disc with an ID; vdisk.Server.Disc.
func (p *Process) disc(ctx context.Context, id uint32) (*volume.DiskIO, error) {
	for looked := false; ; looked = true {
		s := p.latestShare()
		for _, area := range [][]volume.Extent{s.CD, s.FormerCD} {
			if id != 0 && discID(area) == id {
				return volume.OpenExtents(p.blocks, area)
			}
		}
		if looked {
			return nil, fmt.Errorf("%w: the CD has been removed", iscsi.ErrRange)
		}
		if err := p.catchUp(ctx); err != nil { // the other host's guest can know of a change first
			return nil, err
		}
	}
}

// errCDWaits is why a drive isn't up to date although nothing has failed.
var errCDWaits = errors.New("its CD is being changed; try again")

// updateCD gives a live guest the disc that the volume has for it now. It returns the share that
// it went by, and how often the disc has changed.
func (g *guest) updateCD(ctx context.Context) (s volume.Share, changes uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, cdLimit)
	defer cancel()
	g.inserting.Lock()
	defer g.inserting.Unlock()
	// What was read earlier may be older than what the former primary has inserted.
	if s, err = g.p.look(ctx); err != nil {
		return s, 0, err
	}
	if !s.Extends(g.p.share) {
		return s, 0, errChanged
	}
	if err := g.InsertCD(ctx, g.drive(), discOf(s)); err != nil {
		return s, 0, err
	}
	m, _, err := g.CD(ctx, g.drive())
	if err == nil && m.Disc != discOf(s) {
		err = errCDWaits
	}
	return s, m.Changes, err
}

// keepCD follows the volume's CD until the guest's loop ends. has is the disc that the guest has now.
func (g *guest) keepCD(has cd.Disc, over <-chan struct{}) {
	tick := time.NewTicker(sizesEvery)
	defer tick.Stop()
	for {
		if discOf(g.p.latestShare()) != has {
			if s, _, err := g.updateCD(g.ctx); err == nil {
				has = discOf(s)
			}
		}
		select {
		case <-over:
			return
		case <-g.p.looked:
		case <-tick.C:
		}
	}
}

// serveCD succeeds if no replica and no backup will read a CD that the volume had replaced before
// the request.
func (p *Process) serveCD(w http.ResponseWriter, r *http.Request) {
	g := p.here(w)
	if g == nil {
		return
	}
	if err := g.leaveFormerCD(r.Context()); err != nil {
		refuse(w, http.StatusServiceUnavailable, api.ReasonUnavailable, fmt.Sprintf("VM %s: %v", p.def.Name, err))
		return
	}
	api.WriteJSON(w, struct{}{})
}

func (g *guest) leaveFormerCD(ctx context.Context) error {
	if g.drive() < 0 {
		return errors.New("its guest can't change CDs")
	}
	s, _, err := g.updateCD(ctx)
	if err != nil {
		return err
	}
	_, reads, err := g.CD(ctx, g.drive())
	if err != nil {
		return err
	}
	if id := g.p.streamedCD.Load(); reads || id != 0 && id != discID(s.CD) {
		return errors.New("the former CD is still being read")
	}
	return g.confirmLive(ctx) // the secondary is past the change, too
}

// streamedDisks returns what a stream copies: the definition and its disks, with the CD that the
// guest has. That stays reserved until streamedCD is cleared. changes counts the guest's CDs.
func (g *guest) streamedDisks(ctx context.Context) (def volume.Definition, disks []*volume.DiskIO, changes uint32, err error) {
	p, drive := g.p, g.drive()
	def, disks = p.def, withDrive(p, drive, p.disks, nil)
	if drive >= 0 {
		p.streamedCD.Store(cd.MaxDiscID + 1) // any disc, until it is known
		var s volume.Share
		if s, changes, err = g.updateCD(ctx); err != nil {
			return def, nil, 0, err
		}
		p.streamedCD.Store(discID(s.CD))
		if def = s.Definition; def.CD != "" {
			if disks[drive], err = volume.OpenExtents(p.blocks, s.Extents()[drive]); err != nil {
				return def, nil, 0, err
			}
		}
	}
	return def, disks[:len(def.Disks)], changes, nil
}
