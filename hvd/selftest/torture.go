package selftest

import (
	"context"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/torture"
	"github.com/duet-ft/duet/hvd/torture/attack"
)

// denseEvery is at each how many exits or traps a dense plan attacks.
const denseEvery = 8

var places = []torture.Place{torture.Exits, torture.Traps, torture.Points, torture.Kicks}

// testTorture attacks hvd/torture's guest at each kind of place by turns, with plans that are drawn at random.
func testTorture(ctx context.Context, sys *kvm.System, until time.Time) api.Finding {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	h, err := attack.NewHost(sys)
	if err != nil {
		return broken(api.TestTorture, err)
	}
	runs, attacks := 0, 0
	for ; runs < len(places) && ctx.Err() == nil || goesOn(ctx, until); runs++ {
		place := places[runs%len(places)]
		var plans []torture.Plan
		for action := range torture.Actions {
			if sparse := h.Sparse(place, action); runs/len(places)%2 == 1 && len(sparse) > 0 {
				plans = append(plans, sparse...)
			} else {
				plans = append(plans, torture.Short(place, action, denseEvery)...)
			}
		}
		n, err := h.Attack(plans[rand.IntN(len(plans))])
		if err != nil {
			return broken(api.TestTorture, err)
		}
		attacks += n
	}
	return fine(api.TestTorture, "%d runs with %d interruptions were replayed equally", runs, attacks)
}
