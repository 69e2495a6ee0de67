package history

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/sumline"
)

const (
	maxRun    = 60 // points in a record
	pointSize = 2 * len(point{})
	maxRecord = 2048
	maxID     = 36
	maxName   = 63 // of a host
)

// record is a run of points or, with a Kind, a move.
type record struct {
	id     string
	span   int
	first  int64
	points []point
	move   api.Move
}

// appendPoints appends the records of cells, which are in the order of their slots.
func appendPoints(b []byte, id string, span int, cells []*cell) []byte {
	var raw, text []byte
	for len(cells) > 0 {
		first, n := cells[0].slot, 0
		for raw = raw[:0]; n < min(len(cells), maxRun) && cells[n].slot == first+uint32(n); n++ {
			for _, x := range cells[n].point {
				raw = binary.BigEndian.AppendUint16(raw, x)
			}
		}
		text = fmt.Appendf(text[:0], "%s %d %d ", id, spans[span].step, first)
		text = base64.RawStdEncoding.AppendEncode(text, raw)
		b, cells = sumline.Append(b, text), cells[n:]
	}
	return b
}

func appendMove(b []byte, id string, m api.Move) []byte {
	return sumline.Append(b, fmt.Appendf(nil, "%s %s %d %s", id, m.Kind, m.At.UnixMilli(), m.To))
}

func parse(text []byte) (r record, ok bool) {
	f := strings.SplitN(string(text), " ", 4)
	if len(f) < 4 || len(f[0]) > maxID {
		return r, false
	}
	n, err := strconv.ParseInt(f[2], 10, 64)
	r.id = f[0]
	if err != nil || n < 0 {
		return r, false
	}
	if f[1] == api.MoveFailover || f[1] == api.MoveRestart || f[1] == api.MoveSwitchover {
		r.move = api.Move{At: time.UnixMilli(n), Kind: f[1], To: f[3]}
		return r, len(f[3]) <= maxName
	}
	r.first = n
	r.span = slices.IndexFunc(spans[:], func(s span) bool { return strconv.FormatInt(s.step, 10) == f[1] })
	raw, err := base64.RawStdEncoding.DecodeString(f[3])
	if err != nil || r.span < 0 || n > math.MaxUint32-maxRun || len(raw) > maxRun*pointSize {
		return r, false
	}
	r.points = make([]point, len(raw)/pointSize)
	for i := range r.points {
		for j := range r.points[i] {
			r.points[i][j] = binary.BigEndian.Uint16(raw[i*pointSize+2*j:])
		}
		if int64(r.points[i].weight()) > spans[r.span].step {
			return r, false
		}
	}
	return r, true
}

// read calls take for each record that is whole and understood. It fails only if from does.
func read(from io.Reader, take func(record)) error {
	return sumline.Read(from, maxRecord, func(text []byte, _ int64) bool {
		if r, ok := parse(text); ok {
			take(r)
		}
		return true
	})
}

// Load reads a file, and merges into it what the store has gathered so far. It doesn't block the
// store while it reads, and keeps the records that precede an error.
func (s *Store) Load(file io.Reader) error {
	var loaded Store
	err := read(file, func(r record) {
		v := loaded.find(r.id)
		if v == nil {
			return
		}
		if r.move.Kind != "" {
			v.move(r.move)
		}
		for i, p := range r.points {
			v.put(r.span, r.first+int64(i), p)
		}
	})
	loaded.export(0, false, nil) // mark everything as saved

	s.mu.Lock()
	defer s.mu.Unlock()
	gathered := s.export(0, true, []byte{})
	s.vms = loaded.vms
	s.loads++
	_ = read(bytes.NewReader(gathered), s.merge) // reading from memory doesn't fail
	return err
}

// Loads counts the calls of Load. When it changes, earlier results of Share may be incomplete.
func (s *Store) Loads() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loads
}

func (s *Store) merge(r record) {
	v := s.find(r.id)
	if v == nil {
		return
	}
	if r.move.Kind != "" {
		v.move(r.move)
	}
	changed := false
	for i, p := range r.points {
		changed = v.put(r.span, r.first+int64(i), p) || changed
	}
	if changed {
		v.consolidate(r.span, r.first, r.first+int64(len(r.points))-1)
	}
}

// Unsaved returns the records that have changed since the last Unsaved or Snapshot. Those of the
// hour are thirty times as many as all others, and are included only if fine is set. ok is false if
// VMs were dropped, so that a Snapshot has to replace the file.
func (s *Store) Unsaved(fine bool) (records []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := 1
	if fine {
		from = 0
	}
	return s.export(from, false, []byte{}), !s.dropped
}

// Snapshot returns all records.
func (s *Store) Snapshot() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropped = false
	return s.export(0, true, []byte{})
}

// export marks spans from the index from on as saved. Unless b is nil, it appends their unsaved
// records to b, or all of their records if all is set.
func (s *Store) export(from int, all bool, b []byte) []byte {
	var cells []*cell
	for _, id := range slices.Sorted(maps.Keys(s.vms)) {
		v := s.vms[id]
		for span := from; span < Spans; span++ {
			cells = cells[:0]
			for i := range v.rings[span] {
				c := &v.rings[span][i]
				if b != nil && c.weight() > 0 && (all || c.unsaved) {
					cells = append(cells, c)
				}
				c.unsaved = false
			}
			b = appendPoints(b, id, span, cells)
		}
		for i, m := range v.moves {
			if b != nil && (all || m.unsaved) {
				b = appendMove(b, id, m.Move)
			}
			v.moves[i].unsaved = false
		}
	}
	return b
}

// Query asks the partner for a part of its history.
type Query struct {
	VMs  []string `json:"vms"`
	Span int      `json:"span"` // below Spans
	// Recent limits it to the last minute or so, by the clock of the host that answers.
	Recent bool `json:"recent,omitempty"`
}

// RecentWithin is the longest interval between Recent queries that is sure to leave no gap.
const RecentWithin = 30 * time.Second

// Share returns the records that a query asks for.
func (s *Store) Share(q Query, now time.Time) (records []byte) {
	if q.Span < 0 || q.Span >= Spans {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sp := spans[q.Span]
	last := now.Unix() / sp.step
	first, moved := last-sp.points, now.Add(-time.Duration(sp.points*sp.step)*time.Second)
	if q.Recent {
		first, moved = last-int64(2*RecentWithin/time.Second)/sp.step, now.Add(-2*movesWithin)
	}
	var cells []*cell
	for _, id := range q.VMs[:min(len(q.VMs), MaxVMs)] {
		v := s.vms[id]
		if v == nil {
			continue
		}
		cells = cells[:0]
		for slot := first; slot <= last; slot++ {
			if v.rings[q.Span].at(slot).weight() > 0 {
				cells = append(cells, &v.rings[q.Span][slot%ringSize])
			}
		}
		records = appendPoints(records, id, q.Span, cells)
		for _, m := range v.moves {
			if m.At.After(moved) {
				records = appendMove(records, id, m.Move)
			}
		}
	}
	return records
}

// Merge takes in the partner's records. Points that are outside of their span by this host's clock
// are left out: they would replace current ones.
func (s *Store) Merge(records []byte, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = read(bytes.NewReader(records), func(r record) { // reading from memory doesn't fail
		sp := spans[r.span]
		for i := range r.points {
			if age := now.Unix()/sp.step - r.first - int64(i); age < -ahead || age > sp.points {
				r.points[i] = point{}
			}
		}
		if r.move.At.Before(now.Add(time.Hour)) {
			s.merge(r)
		}
	})
}
