package vmproc

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
)

// A disk grows on the volume first. Each process takes the new extents when it next looks there:
// when its daemon says so, or when the log of the other host's guest refers to them. The live one
// then tells the guest.

// sizesEvery is how often a live guest's disks are compared with what it was told.
const sizesEvery = time.Second

// untoldAfter is after how many attempts people hear that the guest can't be told. A switchover
// holds the input up for a moment, too.
const untoldAfter = 10

// adopt lets the disks grow to a share that was just read, and notes its CD.
func (p *Process) adopt(ctx context.Context, now volume.Share) error {
	if !now.Extends(p.share) {
		return nil
	}
	for i, list := range now.Extents() {
		if i >= min(len(p.share.Disks), len(p.disks)) { // a CD in a drive that was empty
			break
		}
		if err := p.disks[i].Grow(ctx, list); err != nil { // which ignores another CD's extents
			return err
		}
	}
	if !sameCD(now, p.latestShare()) {
		if err := p.blocks.Measure(ctx); err != nil { // the volume may have been enlarged for it
			return err
		}
	}
	p.latest.Store(&now)
	select {
	case p.looked <- struct{}{}:
	default:
	}
	return nil
}

// hasDisks reports whether the process has opened exactly the disks of a share.
func (p *Process) hasDisks(s volume.Share) bool {
	for i, list := range s.Extents() {
		if i >= len(p.disks) || !slices.Equal(p.disks[i].Extents(math.MaxUint64), list) {
			return false
		}
	}
	return s.Extends(p.share) && sameCD(s, p.share)
}

// catchUp looks for a growth that this process hasn't heard of. Requests that come while it looks
// share the next look.
func (p *Process) catchUp(ctx context.Context) error {
	asked := time.Now()
	select {
	case p.catching <- struct{}{}:
		defer func() { <-p.catching }()
	case <-ctx.Done():
		return ctx.Err()
	}
	begun := time.Now()
	if p.caughtUp.After(asked) {
		return nil
	}
	_, err := p.look(ctx)
	if err == nil {
		p.caughtUp = begun
	}
	return err
}

// keepSizes tells a live guest of each disk that is larger than at its boot, until its loop ends.
// The former primary may have died before it did.
func (g *guest) keepSizes(over <-chan struct{}) {
	s := sizeTeller{tell: g.tellSize, told: g.bootSizes(), untold: func(disk int) {
		g.p.untold(g.rim.disks.Names[disk])
	}}
	tick := time.NewTicker(sizesEvery)
	defer tick.Stop()
	for {
		s.step(g.rim.disks.Disks)
		select {
		case <-over:
			return
		case <-tick.C:
		}
	}
}

// untold says that the guest doesn't see a disk's new size yet.
func (p *Process) untold(disk string) {
	when := "once both hosts are updated, or after it is stopped and started"
	if disk == p.def.CD || p.def.Bus(disk) == volume.BusSATA {
		when = "after it is stopped and started"
	}
	p.emit(api.Event{Kind: api.EventDisk, Reason: api.ReasonDiskUntold}, "disk", disk, "when", when)
}

// sizeTeller remembers what a guest was told.
type sizeTeller struct {
	tell   func(disk int, sectors uint64) bool
	untold func(disk int)
	told   []uint64
	failed map[int]int // attempts since the last success, by disk
}

func (s *sizeTeller) step(disks []*volume.DiskIO) {
	for i := range min(len(disks), len(s.told)) {
		if disks[i] == nil { // a drive: see keepCD
			continue
		}
		switch sectors := disks[i].Sectors(); {
		case sectors <= s.told[i]:
		case s.tell(i, sectors):
			s.told[i] = sectors
			delete(s.failed, i)
		default:
			if s.failed == nil {
				s.failed = map[int]int{}
			}
			if s.failed[i]++; s.failed[i] == untoldAfter {
				s.untold(i)
			}
		}
	}
}
