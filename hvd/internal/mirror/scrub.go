package mirror

import (
	"errors"
	"slices"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/internal/mirror/core"
	"github.com/duet-ft/duet/hvd/internal/target"
)

const (
	scrubEvery   = 30 * 24 * time.Hour
	scrubOverdue = 45 * 24 * time.Hour
)

// scrubbing is a scrub that hasn't ended. Both hosts store it, so either can continue it.
type scrubbing struct {
	After      time.Time         `json:"after"` // the end of the scrub before it, which identifies it
	Done       int64             `json:"done"`  // all below this offset has been compared
	Mismatches extents           `json:"mismatches,omitempty"`
	Unreadable []api.MirrorRange `json:"unreadable,omitempty"`
}

func blockRange(off int64) api.MirrorRange {
	return api.MirrorRange{Offset: off - target.Reserved, Bytes: core.Usual.Block}
}

func rangeExtent(r api.MirrorRange) core.Extent {
	return core.Extent{Off: target.Reserved + r.Offset, Len: r.Bytes}
}

func (s saved) lastScrubAt() time.Time {
	if s.LastScrub == nil {
		return time.Time{}
	}
	return s.LastScrub.At
}

// sinceScrub is how long ago the disks were last compared in full.
func (s saved) sinceScrub(h core.Header, now time.Time) time.Duration {
	if s.LastScrub == nil {
		return now.Sub(time.Unix(h.Formatted, 0))
	}
	return now.Sub(s.LastScrub.At)
}

// noteScrubs takes what the partner knows, where that is later. p.mu is held.
func (p *process) noteScrubs(r report) {
	s := &p.saved
	if r.LastScrub != nil && r.LastScrub.At.After(s.lastScrubAt()) {
		s.LastScrub, s.Scrub = r.LastScrub, nil
		if !r.Modern {
			s.Dispute = s.Dispute.of(r.LastScrub)
		}
	}
	if r.Scrubbing != nil && r.Scrubbing.After.Equal(s.lastScrubAt()) && (s.Scrub == nil || r.Scrubbing.Done > s.Scrub.Done) {
		s.Scrub = r.Scrubbing
	}
	if r.Dispute.outdates(s.Dispute) {
		s.Dispute = r.Dispute
	}
}

// wantScrub begins a scrub, unless one is under way. p.mu is held.
func (p *process) wantScrub() {
	if p.saved.Scrub == nil {
		p.saved.Scrub = &scrubbing{After: p.saved.lastScrubAt()}
		p.wake()
	}
}

func (p *process) askForScrub() error {
	switch p.view().Role {
	case core.Leading:
		p.wantScrub()
	case core.Following:
		p.stream.Load().send([]byte{kindScrub}, nil)
	default:
		return errors.New("a scrub needs both disks in the mirror")
	}
	return nil
}

// steerScrub starts, continues and ends the leader's scrub. It pauses while the owner's choice of
// a copy is carried out, which would outdate its findings.
func (p *process) steerScrub(n *core.Node, mismatches []int64, now time.Time) {
	if p.saved.sinceScrub(n.View().Header, now) > scrubEvery {
		p.wantScrub()
	}
	progress, running := n.Progress()
	switch {
	case p.saved.Scrub == nil || p.saved.Dispute.chosen():
		n.EndScrub()
		p.pace = pace{}
		return
	case !running:
		p.pace = pace{began: now}
		n.Scrub(min(max(p.saved.Scrub.Done, 0), n.View().Size) / core.Usual.Block * core.Usual.Block)
		progress, _ = n.Progress()
	}
	s, m := *p.saved.Scrub, &p.service.mending // a copy, since reports share the old one
	for _, off := range mismatches {
		block := core.Extent{Off: off, Len: core.Usual.Block}
		s.Mismatches, p.saved.Dispute = s.Mismatches.with(block), p.saved.Dispute.with(block)
	}
	for _, r := range m.lostRanges() {
		if len(s.Unreadable) < maxReported && !slices.Contains(s.Unreadable, r) {
			s.Unreadable = append(slices.Clip(s.Unreadable), r)
		}
	}
	p.saved.Scrub = &s
	if len(m.unmended) > 0 {
		return
	}
	s.Done = progress.Done
	switch {
	case !progress.Exhausted:
		p.compare(n, progress, now)
	case progress.Running == 0:
		n.EndScrub()
		p.endScrub(s, now)
	}
}

func (p *process) endScrub(s scrubbing, now time.Time) {
	result := &api.MirrorScrub{At: now.UTC(), Unreadable: s.Unreadable}
	if !result.At.After(s.After) { // this host's clock is behind its partner's
		result.At = s.After.Add(time.Millisecond)
	}
	// The owner may have settled some since, and earlier ones may have been overwritten.
	found := slices.DeleteFunc(slices.Clone(s.Mismatches), func(e core.Extent) bool { return !p.saved.Dispute.Extents.overlap(e) })
	result.Mismatches = found.ranges()
	p.saved.LastScrub, p.saved.Scrub = result, nil
	p.saved.Dispute = dispute{Extents: found, Version: p.saved.Dispute.Version + 1}
}

// lastScrub is the last result, without the mismatches that have been settled. p.mu is held.
func (p *process) lastScrub() *api.MirrorScrub {
	if p.saved.LastScrub == nil {
		return nil
	}
	s, d := *p.saved.LastScrub, p.saved.Dispute
	s.Kept = d.Kept
	s.Mismatches = slices.DeleteFunc(slices.Clone(s.Mismatches), func(r api.MirrorRange) bool { return !d.Extents.overlap(rangeExtent(r)) })
	return &s
}

// forgetLost removes blocks that are readable again from the last result. A later time makes the
// partner take that over.
func (s *saved) forgetLost(blocks []api.MirrorRange) {
	if s.LastScrub == nil {
		return
	}
	last := *s.LastScrub
	last.Unreadable = slices.DeleteFunc(slices.Clone(last.Unreadable), func(r api.MirrorRange) bool { return slices.Contains(blocks, r) })
	if len(last.Unreadable) < len(s.LastScrub.Unreadable) {
		last.At = last.At.Add(time.Millisecond)
		s.LastScrub, s.Scrub = &last, nil
	}
}
