package core

import (
	"strings"
	"testing"
)

// TestOlderDiskGivesWay: a disk that was replaced, or forced to start, meets a newer one.
func TestOlderDiskGivesWay(t *testing.T) {
	for _, own := range []State{Paired, Sole} {
		for _, other := range []State{Behind, Paired, Sole} {
			h := newSimulation(1, func(string, ...any) {}, map[string]int{}).hosts[0]
			old := h.disk.header().Header
			old.State, old.Forced = own, own == Sole
			h.jobs, h.disk, h.up = nil, newSimDisk(h.Geometry, old, h.disk.cache), true
			h.boot()
			h.node.Receive(Message{Kind: state, Header: &Header{Disk: old.Partner, State: other, Term: old.Term + 1}})
			for len(h.jobs) > 0 {
				h.work(false)
			}
			if _, claims := h.node.Claim(); claims || h.node.View().Serving || h.node.View().Conflict != (own == Sole) {
				t.Errorf("state %d meets %d: %+v", own, other, h.node.View())
			}
		}
	}
}

// TestMeetings has the meetings that take release 0.3.0 or two repairs, which the search lacks.
func TestMeetings(t *testing.T) {
	disk := func(state State, term uint64, edits ...func(*side)) side {
		s := side{Header: Header{State: state, Term: term}, proof: proof{Counts: true}}
		for _, edit := range edits {
			edit(&s)
		}
		return s
	}
	partial := func(s *side) { s.Partial = true }
	forced := func(s *side) { s.Forced = true }
	beaten := func(s *side) { s.Conflict = true }
	stale := func(s *side) { s.Stale = true }
	old := func(s *side) { s.Counts = false }
	led := func(s *side) { s.Lead = 1 }
	saw := func(term, shared uint64) func(*side) {
		return func(s *side) { s.Seen = Position{Term: term, Shared: shared} }
	}
	for name, c := range map[string]struct {
		own, other side
		want       string
	}{
		"a follower that has missed the pairing":          {disk(Sole, 5, led), disk(Behind, 4, partial, old), "serves"},
		"the same after the marks were cleared":           {disk(Sole, 5, led, saw(5, 0)), disk(Behind, 4, partial, old), "serves, whole"},
		"the same if release 0.3.0 has led":               {disk(Sole, 5), disk(Behind, 4, partial), "serves, whole"},
		"a follower that was rolled back":                 {disk(Sole, 5, saw(5, 9)), disk(Behind, 5, old), "serves"},
		"a later term of release 0.3.0":                   {disk(Behind, 4), disk(Sole, 5, old), "stale, whole"},
		"a disk that is older than an image of it now is": {disk(Sole, 6, saw(5, 9)), disk(Behind, 6), "serves, whole"},
		"a later generation of its forced self":           {disk(Sole, 5, forced), disk(Behind, 5, saw(5, 9)), "serves, whole"},
		"a later generation of its Sole self":             {disk(Sole, 5), disk(Behind, 5, partial, saw(5, 9)), "stale, conflict, whole"},
		"a later term, having served as an image":         {disk(Sole, 4), disk(Sole, 5), "stale, conflict, whole"},
		"a later term, known to be an image":              {disk(Sole, 4, stale), disk(Sole, 5), "stale"},
		"a forced disk, known to be an image":             {disk(Sole, 5, stale), disk(Sole, 5, forced), "stale, conflict"},
		"an image that has got the vote a second time":    {disk(Sole, 5, saw(5, 9)), disk(Sole, 5), "serves"},
		"an image of the winner of their conflict":        {disk(Sole, 5, beaten), disk(Behind, 5), "conflict"},
	} {
		h := newSimulation(1, func(string, ...any) {}, map[string]int{}).hosts[1] // it loses ties
		own, other := c.own, c.other
		own.Disk, own.Partner, own.Seen.Disk, own.Size, own.BlockSize = ID{2}, ID{1}, ID{1}, h.size, 512
		other.Disk, other.Partner, other.Seen.Disk = ID{1}, ID{2}, ID{2}
		h.jobs, h.disk, h.up = nil, newSimDisk(h.Geometry, own.Header, h.disk.cache), true
		h.disk.record = own.blocks()
		h.boot()
		m := Message{Kind: state, Header: &other.Header}
		if other.Counts {
			m.Data = encode(nil, other.proof)
			m.Tag = uint32(len(m.Data))
		}
		for h.node.Receive(m); len(h.jobs) > 0; {
			h.work(false)
		}
		v := h.node.View()
		var got []string
		for i, is := range []bool{v.Serving, v.Stale, v.Conflict, v.Marked >= v.Size} {
			if is {
				got = append(got, []string{"serves", "stale", "conflict", "whole"}[i])
			}
		}
		if got := strings.Join(got, ", "); got != c.want {
			t.Errorf("a disk meets %s: %s, want %s", name, got, c.want)
		}
	}
}
