// Package progress judges by what happens, not by the clock, whether a step in emulated machines still gets on. Such a step takes
// ten times as long on a busy computer, and is as good there.
//
// # Place
//
// image/lab, image/pairlab and the tests of image/boottest wait by it, so the demo and the matrix do, too. It imports nothing of ours.
//
// [Judge] is pure: times and counts are inputs. [Context] and [Until] ask it once a second.
package progress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"
)

const (
	// lookEvery is the pause between two looks at the machines.
	lookEvery = time.Second
	// tryFirst is how long one look at a condition may take at first. One that takes longer may take twice as long the next time,
	// up to tryMost: a host that is gone never answers, and one on a busy computer late.
	tryFirst, tryMost = 5 * time.Second, 80 * time.Second
)

// ErrStuck is the cause of a context's end when a step gets on no more.
var ErrStuck = errors.New("stuck")

// Watch tells what is known now of the machines that a step needs.
type Watch func() Sample

// Join makes one sample of several, whose keys differ.
func Join(samples ...Sample) Sample {
	all := Sample{Counts: map[string]Count{}, Machines: map[string]Use{}}
	for _, s := range samples {
		maps.Copy(all.Counts, s.Counts)
		maps.Copy(all.Machines, s.Machines)
	}
	return all
}

// Context is for one step: it ends when the step gets on no more, or with parent. Its cause then says what moved last, and is
// [ErrStuck] if the judge ended it. Cancel it when the step is done.
func Context(parent context.Context, watch Watch) (context.Context, context.CancelFunc) {
	return ContextFor(parent, watch, Enough)
}

// ContextFor is Context for a step for which the machines may need that much time of their own.
func ContextFor(parent context.Context, watch Watch, enough time.Duration) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(parent)
	go func() {
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		begin := time.Now()
		j := Judge{Enough: enough}
		for {
			if stuck := j.Look(time.Since(begin), watch()); stuck != "" {
				end(fmt.Errorf("%w: %s", ErrStuck, stuck))
				return
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() { end(context.Canceled) }
}

// Until looks at a condition every so often until it holds, or the step gets on no more. detail is what the error says then, beside
// what was waited for.
func Until(ctx context.Context, every time.Duration, watch Watch, what string, look func(context.Context) (ok bool, detail string)) error {
	return UntilFor(ctx, every, Enough, watch, what, look)
}

// UntilFor is Until for a step for which the machines may need that much time of their own.
func UntilFor(ctx context.Context, every, enough time.Duration, watch Watch, what string, look func(context.Context) (bool, string)) error {
	begin := time.Now()
	ctx, cancel := ContextFor(ctx, watch, enough)
	defer cancel()
	for limit := tryFirst; ; {
		asked := time.Now()
		try, tried := context.WithTimeout(ctx, limit)
		ok, detail := look(try)
		if ok {
			tried()
			return nil
		}
		if try.Err() != nil {
			limit = min(2*limit, tryMost)
		}
		tried()
		select {
		case <-time.After(rest(every, time.Since(asked), time.Since(begin))):
		case <-ctx.Done():
			return fmt.Errorf("waited %.1f s for %s: %s (%w)", time.Since(begin).Seconds(), what, detail, context.Cause(ctx))
		}
	}
}

// rest is the pause behind a look that took so long, in a wait that has lasted so long. An emulated host answers with the processor that it needs
// for what is waited for, so a long wait leaves it nine tenths of its time.
func rest(every, took, waited time.Duration) time.Duration {
	const longest = 2 * time.Second
	return max(every-took, min(9*took, waited/4, longest))
}
