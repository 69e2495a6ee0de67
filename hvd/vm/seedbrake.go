package vm

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// brakePeriod is how long one run and one stop of a braked guest take together.
	brakePeriod = 50 * time.Millisecond
	// maxBrakeStop bounds a stop. Stops grow when a guest makes no exit and overruns its time.
	maxBrakeStop = 200 * time.Millisecond
)

// brake lets a guest run for a share of the time only.
type brake struct {
	share   atomic.Uint64 // a float64
	release func()
}

func (b *brake) set(share float64) { b.share.Store(math.Float64bits(share)) }

// newBrake returns a brake that doesn't slow the guest down yet. The caller releases it.
func (e *engine) newBrake(ctx context.Context) *brake {
	ctx, cancel := context.WithCancel(ctx)
	var braking sync.WaitGroup
	b := &brake{release: func() { cancel(); braking.Wait() }}
	b.set(1)
	pause := func(d time.Duration) {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	braking.Go(func() {
		for ctx.Err() == nil {
			share, since := math.Float64frombits(b.share.Load()), time.Now()
			if pause(time.Duration(share * float64(brakePeriod))); share == 1 {
				continue
			}
			_ = e.Inside(ctx, func() error { // the transfer finds out when the loop has ended
				pause(min(maxBrakeStop, time.Duration(float64(time.Since(since))*(1-share)/share)))
				return nil
			})
		}
	})
	return b
}
