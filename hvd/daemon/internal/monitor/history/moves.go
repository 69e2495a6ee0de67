package history

import (
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
)

// movesWithin is how far back Arrivals looks. Older events may be of another VM with that name.
const movesWithin = 2 * time.Minute

// Arrivals returns the recent moves of VMs to a host, by their names. events are that host's.
func Arrivals(s api.Status, events []api.Event) map[string][]api.Move {
	moves := map[string][]api.Move{}
	recent := func(at time.Time) bool { return s.At.Sub(at).Abs() < movesWithin }
	add := func(vm, kind string, at time.Time) {
		if recent(at) {
			moves[vm] = append(moves[vm], api.Move{At: at, Kind: kind, To: s.Host.Name})
		}
	}
	for _, v := range s.VMs {
		if v.Failover != nil {
			add(v.Name, api.MoveFailover, v.Failover.At)
		}
	}
	for _, e := range events {
		switch {
		case e.Reason == pair.ReasonMovedHere:
			add(e.VM, api.MoveSwitchover, e.At)
		case e.Reason == pair.ReasonStarting && e.CauseReason == pair.ReasonOwnerDead:
			add(e.VM, api.MoveRestart, e.At)
		}
	}
	return moves
}
