package child

import (
	"context"
	"time"
)

// throttlePeriod is what Throttle divides; a scheduler's time slice is no longer.
const throttlePeriod = 20 * time.Millisecond

// Throttle stops and resumes something in turn until ctx ends, so that it runs for a share of the
// time, between 0 and 1. It leaves it running.
func Throttle(ctx context.Context, share float64, stop, resume func() error) error {
	running := time.Duration(float64(throttlePeriod) * share)
	for ctx.Err() == nil {
		time.Sleep(running)
		if err := stop(); err != nil {
			return err
		}
		time.Sleep(throttlePeriod - running)
		if err := resume(); err != nil {
			return err
		}
	}
	return nil
}
