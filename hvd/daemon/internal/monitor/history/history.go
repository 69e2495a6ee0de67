// Package history keeps the VMs' load for an hour, a day and a month.
//
// # Place
//
// Pure. Package monitor adds Samples to a Store and exchanges its records with the partner. Package
// historyfile keeps them on /perm.
//
// # Points
//
// Each span has a ring of points, one for each step. A point has the means of its step and a
// weight, the seconds that were measured. Those of the day are consolidated from those of the hour,
// and those of the month from those of the day. Of two points for the same step the heavier one
// wins, so two hosts that exchange records in any order end up with the same history.
//
// A point is replaced only by a point, never by the passing of time. So a clock that jumps away and
// back costs only the slots that were written meanwhile.
//
// # Records
//
// Lines of hvd/sumline, in the file and between the hosts:
//
//	uuid " " step " " first " " points
//	uuid " " kind " " time " " host
//
// step is in seconds, and first is the Unix time of the first point divided by it. points is base64
// of up to 60 consecutive points, each ten big-endian 16-bit numbers: the weight (0: no point) and
// the series in the order of Names. A value is the bits 15 to 30 of its float32 plus 1; 0 is none.
// The second form is an api.Move, with Unix time in milliseconds. Other records are skipped.
package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// span is one resolution.
type span struct {
	name   string
	step   int64 // seconds
	points int64
}

// The spans, finest first. Each step is a multiple of the one before.
var spans = [...]span{{api.SpanHour, 10, 360}, {api.SpanDay, 300, 288}, {api.SpanMonth, 7200, 360}}

const (
	Spans = len(spans)
	// MaxVMs bounds the VMs that are kept: the 64 of a volume, and deleted ones.
	MaxVMs   = 128
	maxMoves = 64
	// The partner's clock may be ahead by this many steps, and ringSize has room for that.
	ahead    = 30
	ringSize = 360 + 2*ahead
)

type cell struct {
	point
	unsaved bool
	slot    uint32 // Unix time divided by the step
}

type ring [ringSize]cell

// at returns the point of a slot; it has no weight if there is none.
func (r *ring) at(slot int64) point {
	if slot >= 0 && int64(r[slot%ringSize].slot) == slot {
		return r[slot%ringSize].point
	}
	return point{}
}

type move struct {
	api.Move
	unsaved bool
}

type vm struct {
	rings [Spans]ring
	moves []move // oldest first
}

// Store is the history of all VMs, by their UUIDs, so that it stays with a VM that is renamed. The
// zero value is empty. Its methods may be called concurrently.
type Store struct {
	mu      sync.Mutex
	vms     map[string]*vm
	defined []string
	dropped bool // VMs were dropped since the last Snapshot
	loads   int
}

// Define names the VMs that exist. The others are dropped only when room is needed, since the list
// may be incomplete for a moment.
func (s *Store) Define(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.defined = ids
}

// find returns a VM's history, creating it if needed, or nil if there is no room.
func (s *Store) find(id string) *vm {
	if v := s.vms[id]; v != nil {
		return v
	}
	if len(s.vms) >= MaxVMs && slices.Contains(s.defined, id) {
		maps.DeleteFunc(s.vms, func(id string, _ *vm) bool { return !slices.Contains(s.defined, id) })
		s.dropped = true
	}
	if len(s.vms) >= MaxVMs {
		return nil
	}
	if s.vms == nil {
		s.vms = map[string]*vm{}
	}
	s.vms[id] = new(vm)
	return s.vms[id]
}

// Add records a sample. If the clock was set back, the earlier measurements are kept.
func (s *Store) Add(id string, x Sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, step := s.find(id), spans[0].step
	if v == nil || x.From < 0 {
		return
	}
	for slot := x.From / step; slot*step < x.To; slot++ {
		old := v.rings[0].at(slot)
		seconds := min(x.To, (slot+1)*step) - max(x.From, slot*step)
		if seconds = min(seconds, step-int64(old.weight())); seconds > 0 {
			v.put(0, slot, mean(old, newPoint(seconds, x.Values)))
			v.consolidate(0, slot, slot)
		}
	}
}

// put stores a point unless its slot has a better one, and reports whether it did.
func (v *vm) put(span int, slot int64, p point) bool {
	old := v.rings[span].at(slot)
	if p.weight() == 0 || slices.Compare(p[:], old[:]) <= 0 {
		return false
	}
	v.rings[span][slot%ringSize] = cell{p, true, uint32(slot)}
	return true
}

// consolidate renews the coarser points that cover a span's slots from first to last.
func (v *vm) consolidate(span int, first, last int64) {
	for ; span+1 < Spans; span++ {
		n := spans[span+1].step / spans[span].step
		first, last = first/n, last/n
		for slot := first; slot <= last; slot++ {
			v.put(span+1, slot, v.summary(span, slot*n, n))
		}
	}
}

// summary is the mean of n points from a slot on.
func (v *vm) summary(span int, slot, n int64) point {
	var buf [30]point
	parts := buf[:0]
	for i := range n {
		parts = append(parts, v.rings[span].at(slot+i))
	}
	return mean(parts...)
}

// Move records a move, and reports whether it is new.
func (s *Store) Move(id string, m api.Move) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.find(id)
	return v != nil && v.move(m)
}

func (v *vm) move(m api.Move) bool {
	m.At = time.UnixMilli(m.At.UnixMilli()).UTC()
	i, found := slices.BinarySearchFunc(v.moves, m, func(a move, b api.Move) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.To, b.To))
	})
	if found || i == 0 && len(v.moves) == maxMoves {
		return false
	}
	v.moves = slices.Insert(v.moves, i, move{m, true})
	v.moves = slices.Delete(v.moves, 0, max(0, len(v.moves)-maxMoves))
	return true
}

// History returns a VM's history over the span of that name, up to now.
func (s *Store) History(id, name string, now time.Time) (api.History, error) {
	k := slices.IndexFunc(spans[:], func(s span) bool { return s.name == name })
	if k < 0 {
		return api.History{}, fmt.Errorf("span %.40q: expected hour, day or month", name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v, sp := s.vms[id], spans[k]
	if v == nil {
		v = new(vm)
	}
	h := api.History{
		Span: name, StepSeconds: int(sp.step), Series: map[string][]*float64{}, Moves: []api.Move{},
	}
	last := now.Unix() / sp.step
	for slot := last - sp.points + 1; slot <= last; slot++ {
		h.Times = append(h.Times, slot*sp.step)
		p := v.shown(k, slot)
		for i, series := range Names {
			h.Series[series] = append(h.Series[series], p.rounded(i))
		}
	}
	for _, m := range v.moves {
		if at := m.At.Unix(); at >= h.Times[0] && at < (last+1)*sp.step {
			h.Moves = append(h.Moves, m.Move)
		}
	}
	return h, nil
}

// shown returns a slot's point, or the day's point if a power cut has lost those of the hour.
func (v *vm) shown(span int, slot int64) point {
	p, n := v.rings[span].at(slot), spans[1].step/spans[0].step
	if span == 0 && p.weight() == 0 && v.summary(0, slot/n*n, n).weight() == 0 {
		return v.rings[1].at(slot / n)
	}
	return p
}
