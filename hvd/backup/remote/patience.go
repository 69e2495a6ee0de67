package remote

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
)

const firstPause, maxPause = 100 * time.Millisecond, 5 * time.Second

// patience repeats a destination's calls while that can't be reached.
type patience struct {
	limit time.Duration
	since atomic.Pointer[time.Time] // of the outage; nil: the last call had an answer
}

// repeat runs f until its error is no outage, or the outage has lasted too long. Later calls during
// the same outage then get one try each.
func (p *patience) repeat(ctx context.Context, f func() error) error {
	var first time.Time
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		err := f()
		if !errors.Is(err, backup.ErrUnreachable) {
			if ctx.Err() == nil {
				p.since.Store(nil)
			}
			return err
		}
		now := time.Now()
		if p.since.CompareAndSwap(nil, &now); first.IsZero() {
			first = now
		}
		if since := p.since.Load(); now.Sub(first) >= p.limit || since != nil && now.Sub(*since) >= p.limit {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("%w; %w", err, context.Cause(ctx))
		}
	}
}

// marked is an error that also is one of package backup, without saying so in its text.
type marked struct{ err, as error }

func (m marked) Error() string   { return m.err.Error() }
func (m marked) Unwrap() []error { return []error{m.err, m.as} }

func outage(err error) error { return marked{err, backup.ErrUnreachable} }
