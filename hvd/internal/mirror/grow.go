package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/target"
)

// zeroStep is how much of the new space is zeroed for each run that the pace allows.
const zeroStep = 4 << 20

// growth is a host's part in growing the volume. Each host zeroes the new space of its own disk,
// since a scrub would find what the disks held there before. The leader then pairs the disks again
// with the new size, which flushes both. That takes as long as a change of the witness.
type growth struct {
	To     int64 `json:"to,omitempty"`     // the wanted size of the data
	Zeroed int64 `json:"zeroed,omitempty"` // the size for which the attached disk is ready
	Disk   int64 `json:"disk,omitempty"`   // that disk's bytes
	Survey int   `json:"survey,omitempty"` // advances when Disk has been read again
}

// ownGrowth is this host's. p.mu is held, as for steerGrowth.
func (p *process) ownGrowth() growth {
	g := growth{To: p.saved.GrowTo, Survey: p.survey.count}
	if d := p.disk.Load(); d != nil {
		g.Disk, g.Zeroed = p.survey.Bytes, max(d.zeroed, p.view().Size)
	}
	return g
}

func (g growth) holds(size int64) bool { return g.Disk == 0 || g.Disk >= core.StoreOffset+size }

// steerGrowth shares the wanted size with the partner, and grows the data once both are ready.
func (p *process) steerGrowth(n *core.Node) {
	v, own, partner := n.View(), p.ownGrowth(), p.partnerReport()
	other, rolledBack := partner.Growth, partner.Header != nil && !partner.Modern
	to := max(own.To, other.To)
	if rolledBack || to <= v.Size || to > core.MaxSize || !own.holds(to) || !other.holds(to) {
		to = 0
	}
	p.saved.GrowTo = to
	if to != 0 && min(own.Zeroed, other.Zeroed) >= to {
		n.Grow(to)
	}
}

// grow has the volume grow to a size, or for 0 as far as both disks leave slack.
func (p *process) grow(ctx context.Context, size int64) (err error) {
	var before report
	p.do(func(*core.Node) {
		if before = p.partnerReport(); before.Modern {
			p.stream.Load().send([]byte{kindSurvey}, nil)
		}
	})
	p.surveyDisk()
	p.await(ctx, func(*core.Node) bool {
		return !before.Modern || p.partnerReport().Growth.Survey != before.Growth.Survey
	})
	p.do(func(*core.Node) {
		if size, err = p.planGrowth(size); err == nil {
			p.saved.GrowTo = max(p.saved.GrowTo, target.Reserved+size)
			p.wake()
		}
	})
	if err == nil {
		p.save()
	}
	return err
}

func (p *process) planGrowth(size int64) (_ int64, err error) {
	m, other := p.status(), p.partnerReport()
	smaller, host := p.survey.Bytes, p.self
	if other.Growth.Disk < smaller {
		smaller, host = other.Growth.Disk, p.partner
	}
	switch {
	case m.State != api.MirrorMirrored:
		return 0, errors.New("the volume can grow only while both disks are current, and none is being replaced")
	case !other.Modern:
		return 0, fmt.Errorf("host %s has an older release: update it first", p.partner)
	case size == 0 && m.MaxBytes == 0 && room(max(p.survey.Bytes, other.Growth.Disk)) <= m.Bytes:
		return 0, errors.New("the disks have no more room: replace or enlarge both first")
	case size == 0 && m.MaxBytes == 0:
		return 0, fmt.Errorf("the disk of host %s has no more room: replace or enlarge it first", host)
	case size == 0:
		return m.MaxBytes, nil
	}
	size, err = checkSize(size)
	switch {
	case err != nil:
	case size <= m.Bytes:
		err = fmt.Errorf("the volume has %d MiB already, and can't shrink", m.Bytes/sizeUnit)
	case smaller < DataOffset+size:
		err = fmt.Errorf("the disk of host %s has room for %d MiB, and the mirror needs %d MiB", host, (smaller-DataOffset)/sizeUnit, size/sizeUnit)
	}
	return size, err
}

// zeroNewSpace prepares this host's disk. Only a disk that is in the mirror knows where its data
// ends. A disk that is attached again starts over, since it may have lost its cache.
func (p *process) zeroNewSpace(ctx context.Context) {
	var pace background
	var d *disk
	var g growth
	var n int64
	for p.await(ctx, func(*core.Node) bool {
		d, g = p.disk.Load(), p.ownGrowth()
		due := p.view().Role.Mirrored() && d.filling == nil && g.Zeroed < g.To
		if due {
			n = min(int64(pace.depth(d, zeroStep))*zeroStep, g.To-g.Zeroed)
			d.jobs.Add(1)
		}
		return due
	}) {
		err := d.disk().Zero(core.StoreOffset+g.Zeroed, n)
		p.do(func(*core.Node) {
			d.noteError(&core.Job{Kind: core.Zero}, err)
			if err == nil {
				d.zeroed = g.Zeroed + n
			} else {
				d.node.Fail()
			}
			p.wake()
		})
		d.jobs.Done()
		pace.rest(ctx)
	}
}

// growthStatus returns the size to which the volume could grow, and how far it has.
func growthStatus(size int64, own, other growth) (most int64, progress *api.MirrorProgress) {
	if most = room(min(own.Disk, other.Disk)); most+target.Reserved <= size {
		most = 0
	}
	if to := max(own.To, other.To); to > size {
		progress = &api.MirrorProgress{Bytes: to - size, LeftBytes: to - min(max(size, min(own.Zeroed, other.Zeroed)), to)}
	}
	return most, progress
}
