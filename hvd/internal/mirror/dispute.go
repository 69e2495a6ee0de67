package mirror

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

// maxExtents bounds a list of extents.
const maxExtents = 256

// extents are sorted and disjoint. A list is never changed, since reports and the node share it.
type extents []core.Extent

func (list extents) overlap(e core.Extent) bool { return slices.ContainsFunc(list, e.Overlaps) }

// with adds a range. A list that is full joins the two that are closest.
func (list extents) with(e core.Extent) extents {
	list = append(slices.Clone(list), e)
	slices.SortFunc(list, func(a, b core.Extent) int { return cmp.Compare(a.Off, b.Off) })
	gap := func(i int) int64 { return list[i+1].Off - list[i].Off - list[i].Len }
	for len(list) > 1 {
		closest := 0
		for i := range len(list) - 1 {
			if gap(i) < gap(closest) {
				closest = i
			}
		}
		if gap(closest) > 0 && len(list) <= maxExtents {
			break
		}
		list = slices.Replace(list, closest, closest+2, list[closest].Union(list[closest+1]))
	}
	return list
}

// ranges returns the first blocks, for the status.
func (list extents) ranges() (ranges []api.MirrorRange) {
	for _, e := range list {
		for at := e.Off; at < e.Off+e.Len && len(ranges) < maxReported; at += core.Usual.Block {
			ranges = append(ranges, blockRange(at))
		}
	}
	return ranges
}

// dispute is where the disks were found to differ, until one copy has been written to both. Both
// hosts store it, and their nodes overwrite neither copy meanwhile.
type dispute struct {
	Extents extents `json:"extents,omitempty"`
	Kept    string  `json:"kept,omitempty"` // the host whose copy the owner has chosen
	Version uint64  `json:"version"`
}

func (d dispute) chosen() bool { return d.Kept != "" && len(d.Extents) > 0 }

func (d dispute) outdates(other dispute) bool {
	return cmp.Or(cmp.Compare(d.Version, other.Version), cmp.Compare(d.Kept, other.Kept)) > 0
}

func (d dispute) with(e core.Extent) dispute {
	return dispute{Extents: d.Extents.with(e), Version: d.Version + 1}
}

// of returns the dispute after a scrub of release 0.3.0.
func (d dispute) of(s *api.MirrorScrub) dispute {
	d = dispute{Version: d.Version + 1}
	for _, r := range s.Mismatches[:min(len(s.Mismatches), maxReported)] {
		d.Extents = d.Extents.with(rangeExtent(r))
	}
	return d
}

func (d dispute) keep(host string) dispute {
	if len(d.Extents) > 0 {
		d.Kept, d.Version = host, d.Version+1
	}
	return d
}

// keep takes the owner's choice. Settling follows in the background.
func (p *process) keep(host string) (err error) {
	p.do(func(*core.Node) {
		switch other := p.partnerReport(); {
		case host != p.self && host != p.partner:
			err = fmt.Errorf("the hosts are %s and %s, not %.63q", p.self, p.partner, host)
		case len(p.saved.Dispute.Extents) == 0:
			err = errors.New("no scrub has found the disks to differ")
		case p.view().Role == core.Detached:
			err = errors.New("both disks must be in the mirror")
		case !other.Modern:
			err = fmt.Errorf("host %s has an older release: update it first", p.partner)
		default:
			p.saved.Dispute = p.saved.Dispute.keep(host)
			p.wake()
		}
	})
	if err == nil {
		p.save()
	}
	return err
}

// settleDisputes writes the chosen copy to both disks, while this host serves.
func (s *service) settleDisputes() {
	p := s.p
	var d dispute
	var before epoch
	var logged string
	for p.await(s.ctx, func(*core.Node) bool {
		d, before = p.saved.Dispute, p.epoch()
		return d.chosen() && (d.Kept == p.self || before != epoch{})
	}) {
		err := s.settle(d, before)
		if err == nil {
			err = s.Flush()
		}
		if err != nil {
			if err.Error() != logged {
				logged = err.Error()
				p.say(fmt.Sprintf("the copy of host %s isn't on both disks yet: %v", d.Kept, err))
			}
			sleep(s.ctx, rewindAfter/10)
			continue
		}
		p.do(func(*core.Node) {
			if p.saved.Dispute.Version == d.Version {
				p.saved.Dispute, p.pace.rewound = dispute{Kept: d.Kept, Version: d.Version + 1}, time.Time{}
				p.wake()
			}
		})
	}
}

// epoch identifies a time in which the follower has had each write.
type epoch struct {
	stream *stream
	term   uint64
}

// epoch is zero unless the follower lacks nothing but disputed blocks. p.mu is held.
func (p *process) epoch() epoch {
	v := p.view()
	if v.Role == core.Leading || v.Role == core.Resyncing && p.pace.passed {
		return epoch{p.stream.Load(), v.Term}
	}
	return epoch{}
}

// settle is atomic with respect to the guests' writes: one that comes between the read and the
// swap makes the swap fail.
func (s *service) settle(d dispute, before epoch) error {
	p := s.p
	for _, e := range d.Extents {
		for at := e.Off; at < e.Off+e.Len; {
			part := core.Extent{Off: at, Len: min(maxPeek, e.Off+e.Len-at)}
			own, err := s.submit(core.Request{Kind: core.Read, Off: part.Off, Len: part.Len})
			kept := own
			if err == nil && d.Kept != p.self {
				kept, err = s.followersCopy(part, before)
			}
			if err != nil {
				return err
			}
			found, err := s.Swap(part.Off, own, kept)
			if err != nil {
				return err
			}
			if bytes.Equal(found, own) {
				at += part.Len
			}
		}
	}
	return nil
}

func (s *service) followersCopy(e core.Extent, before epoch) ([]byte, error) {
	copies, err := s.p.partnerCopies(s.ctx, e, attachedOnly)
	s.p.do(func(*core.Node) {
		if s.p.epoch() != before {
			err = errors.New("its disk has left the mirror")
		}
	})
	if err == nil && (len(copies) == 0 || copies[0].Data == nil) {
		err = errors.New("its disk can't read it")
	}
	if err != nil {
		return nil, err
	}
	return copies[0].Data, nil
}
