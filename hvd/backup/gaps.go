package backup

import (
	"context"
	"slices"

	"github.com/duet-ft/duet/hvd/backup/stream"
)

// inheriting is a stream that knows which gaps of the parent it hasn't read again. A restore takes
// their zeros from the parent, so they are gaps of the new backup, too.
type inheriting struct {
	stream.Source
	gaps []stream.Gap
}

// inherit wraps a stream. An interrupted backup hands on no gaps: its places are all read again.
func inherit(from stream.Source, b basis) *inheriting {
	if from.Header().Since == "" {
		return &inheriting{Source: from}
	}
	return &inheriting{from, b.parent.m.Gaps}
}

func (s *inheriting) Next(ctx context.Context) (stream.Run, error) {
	r, err := s.Source.Next(ctx)
	disks, end := s.Header().Disks, r.Offset+uint64(r.Length)
	covered := func(g stream.Gap) bool {
		return r.Disk < len(disks) && g.Disk == disks[r.Disk].Name && g.Offset < end && r.Offset < g.Offset+g.Bytes
	}
	if err != nil || !slices.ContainsFunc(s.gaps, covered) {
		return r, err
	}
	var left []stream.Gap
	for _, g := range s.gaps {
		if !covered(g) {
			left = append(left, g)
			continue
		}
		if g.Offset < r.Offset {
			left = append(left, stream.Gap{Disk: g.Disk, Offset: g.Offset, Bytes: r.Offset - g.Offset, Partly: g.Partly})
		}
		if last := g.Offset + g.Bytes; end < last {
			left = append(left, stream.Gap{Disk: g.Disk, Offset: end, Bytes: last - end, Partly: g.Partly})
		}
	}
	s.gaps = stream.JoinGaps(left)
	return r, nil
}

// noteGaps completes a manifest at the end of its stream.
func (m *Manifest) noteGaps(from *inheriting) {
	m.Gaps = stream.JoinGaps(from.gaps, from.Header().Gaps)
	if len(m.Gaps) > 0 {
		m.Mark, m.GapMark = "", m.Mark
	}
}

// listOrNil returns a list as the API has it, where types have to be comparable.
func listOrNil[T any](list []T) *[]T {
	if len(list) == 0 {
		return nil
	}
	return &list
}
