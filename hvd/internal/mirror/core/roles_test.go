package core

import "testing"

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
