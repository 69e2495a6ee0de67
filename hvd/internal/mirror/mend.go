package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
)

const (
	// maxReported bounds each list of ranges in the status.
	maxReported = 16
	// maxUnmended bounds the blocks that wait to be mended. Later ones are found again.
	maxUnmended = 1024
	// rejoinWithin is how long a mend waits for the stream, which a disk ends when it is dropped. It
	// counts from the partner's last heartbeat.
	rejoinWithin = 5 * time.Second
	peekTries    = 3
)

// mending is the leader's work on the blocks that a comparison couldn't read. p.mu guards it.
type mending struct {
	unmended []int64 // their offsets; the first one is being mended
	// lost are those that no disk provably has. The value is the host with an older copy, if any.
	lost map[int64]string
}

// lostSector is one that no disk provably has, and the copy that was written last, if there is one.
type lostSector struct {
	core.Extent
	older *diskCopy
}

// mend makes a range readable sector by sector, from any disk that provably has it: the follower,
// a disk that is out of the mirror, or one that has been replaced.
func (s *service) mend(e core.Extent) ([]lostSector, error) {
	s.mender.Lock() // each try of a bad sector may stall the disk for seconds
	defer s.mender.Unlock()
	return s.eachUnreadable(e, core.Usual.Sector)
}

// eachUnreadable reads a range in steps, which repairs what the follower has. It mends the steps
// that remain unreadable.
func (s *service) eachUnreadable(e core.Extent, step int64) (lost []lostSector, err error) {
	for at := e.Off / step * step; at < e.Off+e.Len; at += step {
		_, err := s.execute(core.Request{Kind: core.Read, Off: at, Len: step, Patient: true})
		var more []lostSector
		if err == core.ErrUnreadable {
			more, err = s.mendSector(core.Extent{Off: at, Len: step})
		}
		if err != nil {
			return nil, err
		}
		lost = append(lost, more...)
	}
	return lost, nil
}

// askPartner returns the copies of the partner's host, and whether that is up and hasn't answered.
// Its own read of a bad sector may get its disk dropped, which ends the stream.
func (s *service) askPartner(e core.Extent) (copies []diskCopy, silent bool) {
	p := s.p
	for range peekTries {
		ctx, cancel := context.WithTimeout(s.ctx, rejoinWithin)
		var modern bool
		p.await(ctx, func(*core.Node) bool {
			r := p.partnerReport()
			modern = r.Modern
			return r.Disk.State != api.DiskUnknown || p.since(&p.heard) > rejoinWithin
		})
		cancel()
		if !modern {
			return nil, false
		}
		copies, err := p.partnerCopies(s.ctx, e, allDisks)
		if err == nil {
			return copies, false
		}
	}
	return nil, true
}

func (s *service) mendSector(e core.Extent) ([]lostSector, error) {
	p, lost := s.p, lostSector{Extent: e}
	copies, damaged := s.askPartner(e)
	for _, c := range append(copies, p.ownCopies(e, othersOnly)...) {
		if c.From.Term == 0 { // it was never paired, and may hold anything there
			continue
		}
		if c.Data == nil {
			damaged = true
			continue
		}
		_, err := s.execute(core.Request{Kind: core.Swap, Off: e.Off, Len: e.Len, Data: c.Data, From: &c.From, Patient: true})
		if err == nil {
			p.do(func(*core.Node) { p.repaired[0]++ })
			p.say(fmt.Sprintf("%d unreadable bytes at %d were taken from a disk of host %s", e.Len, core.StoreOffset+e.Off, c.host))
		}
		if err != core.ErrUnreadable {
			return nil, err
		}
		if lost.older == nil || cmp.Or(cmp.Compare(c.From.Term, lost.older.From.Term), cmp.Compare(c.From.Gen, lost.older.From.Gen)) > 0 {
			lost.older = &c
		}
	}
	// Disks with smaller sectors may each have lost another part of it. If this one has lost all of
	// it, it is a physical sector, which can only be rewritten whole.
	var smallest int64
	p.do(func(*core.Node) { smallest = int64(p.view().BlockSize) })
	if damaged && smallest > 0 && e.Len > smallest {
		if parts, err := s.eachUnreadable(e, smallest); int64(len(parts)) < e.Len/smallest {
			return parts, err
		}
	}
	return []lostSector{lost}, nil
}

// queue adds blocks to mend.
func (m *mending) queue(blocks []int64) {
	for _, off := range blocks {
		if len(m.unmended) < maxUnmended && !slices.Contains(m.unmended, off) {
			m.unmended = append(m.unmended, off)
		}
	}
}

// mendBlocks mends the queued blocks while this host serves.
func (s *service) mendBlocks() {
	p, m := s.p, &s.mending
	var block core.Extent
	for p.await(s.ctx, func(*core.Node) bool {
		if len(m.unmended) > 0 {
			block = core.Extent{Off: m.unmended[0], Len: core.Usual.Block}
		}
		return len(m.unmended) > 0
	}) {
		lost, err := s.mend(block)
		p.do(func(n *core.Node) {
			m.unmended = m.unmended[1:]
			delete(m.lost, block.Off)
			switch {
			case err != nil || p.service != s:
			case len(lost) == 0:
				p.pace.rewound = time.Time{}
				n.Repair(block) // the follower may have a bad sector there, too
			case len(m.lost) < maxReported:
				m.lost[block.Off] = olderHost(lost)
			}
			p.wake()
		})
	}
}

func olderHost(lost []lostSector) string {
	for _, l := range lost {
		if l.older != nil {
			return l.older.host
		}
	}
	return ""
}

// lostRanges returns the lost blocks for the status. p.mu is held.
func (m *mending) lostRanges() (list []api.MirrorRange) {
	for _, off := range slices.Sorted(maps.Keys(m.lost)) {
		list = append(list, blockRange(off))
		list[len(list)-1].OlderCopy = m.lost[off]
	}
	return list
}

// giveUpLost overwrites the lost sectors that are still unreadable: with zeros, or else with their
// older copies. Those may also replace what the last scrub has found to be lost.
func (p *process) giveUpLost(zeros bool) error {
	var s *service
	var blocks []api.MirrorRange
	p.do(func(*core.Node) {
		s, blocks = p.service, p.ownReport().Unreadable
		if last := p.saved.LastScrub; !zeros && last != nil {
			blocks = append(blocks, last.Unreadable...)
		}
	})
	if s == nil || len(blocks) == 0 {
		return fmt.Errorf("host %s has no unreadable blocks that hold up a resync", p.self)
	}
	var readable []api.MirrorRange
	var written bool
	for _, b := range blocks {
		lost, err := s.mend(rangeExtent(b))
		left := len(lost)
		for _, l := range lost {
			if data := l.replacement(zeros); data != nil && err == nil {
				_, err = s.execute(core.Request{Kind: core.Swap, Off: l.Off, Len: l.Len, Data: data, Patient: true})
				left, written = left-1, true
			}
		}
		if err != nil {
			return err
		}
		if left == 0 {
			readable = append(readable, b)
		}
	}
	if !written && len(readable) == 0 {
		return errors.New("no disk has an older copy of the unreadable blocks")
	}
	err := s.Flush()
	p.do(func(*core.Node) {
		s.mending.queue(slices.Collect(maps.Keys(s.mending.lost)))
		p.saved.forgetLost(readable)
	})
	return err
}

// replacement returns what the owner has chosen for a lost sector, or nil if there is none.
func (l lostSector) replacement(zeros bool) []byte {
	switch {
	case zeros:
		return make([]byte, l.Len)
	case l.older != nil:
		return l.older.Data
	}
	return nil
}

// askForRepairs has the ranges that this host's disk reads badly rewritten. p.mu is held.
func (p *process) askForRepairs(n *core.Node, now time.Time) {
	role := n.View().Role
	if !role.Mirrored() {
		p.repairsAsked = time.Time{}
	}
	if !role.Mirrored() || len(p.weak) == 0 || now.Sub(p.repairsAsked) < rewindAfter {
		return
	}
	p.repairsAsked = now
	for _, w := range slices.Clone(p.weak) {
		if role == core.Leading {
			n.Repair(w.Extent)
		} else {
			p.stream.Load().sendJSON(kindRepair, w.Extent)
		}
	}
}
