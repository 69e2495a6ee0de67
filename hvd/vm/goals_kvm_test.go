package vm

import (
	"context"
	"fmt"
	"time"
)

// What a recorded guest may cost at any speed of its host. The log of a tick and the exits of a
// request depend on that speed: image/bench has their goals, on a host whose clock counts
// instructions.
const (
	maxIdleExits   = 3.0  // a tick of Debian's 250 Hz
	maxBootResyncs = 30.0 // MB that the resyncs of a boot to Redis ship
)

// withinGoals measures the guest's boot, which has just ended, and its ticks once the rest of the
// boot has settled. It says which of them cost too much.
func withinGoals(ctx context.Context, e *Engine) error {
	if resyncs := float64(e.Stats.ResyncBytes.Load()) / 1e6; resyncs > maxBootResyncs {
		return fmt.Errorf("resyncs of the boot: %.2f MB, may be %.0f", resyncs, maxBootResyncs)
	}
	const stretches = 20
	var each float64
	for range stretches {
		exits, before := e.Stats.Exits.Load(), e.Stats.Ticks.Load()
		if err := ticks(ctx, e, settle); err != nil {
			return err
		}
		if each = float64(e.Stats.Exits.Load()-exits) / float64(e.Stats.Ticks.Load()-before); each <= maxIdleExits {
			return nil
		}
	}
	return fmt.Errorf("exits of an idle tick: %.2f, may be %.0f", each, maxIdleExits)
}

// ticks waits for so many of the guest's.
func ticks(ctx context.Context, e *Engine, n uint64) error {
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for end := e.Stats.Ticks.Load() + n; e.Stats.Ticks.Load() < end; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-look.C:
		}
	}
	return nil
}
