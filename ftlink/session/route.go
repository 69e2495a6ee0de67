package session

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// For so long the direct path must work again until the stream comes back to it:
	// the longer, the sooner it failed after the last time, so that a loose contact
	// isn't felt each few seconds.
	leastSteady = 3 * time.Second
	mostSteady  = 20 * time.Second
)

// route chooses the stream's path: the direct one, but for the time that it is silent
// and the management network isn't. A peer that is silent on both, because it stands
// still or is dead, moves nothing, nor does a path that is slow.
//
//	direct --silent, the other one isn't--> management
//	direct <--works for a while, or the other one is silent-- management
//
// It is pure. The dialler asks it, since only one of the two can decide.
type route struct {
	silence time.Duration // that counts
	echo    time.Duration // between two echoes
	via     Path
	asked   time.Time
	silent  time.Duration // that the present path was, while the other one wasn't
	counted time.Time     // when that was known last
	back    time.Time     // when the stream came back to the direct path; zero: it didn't
	broken  time.Time     // when the direct path didn't work last
	steady  time.Duration
}

func newRoute(silence time.Duration, via Path, now time.Time) *route {
	return &route{silence: silence, echo: echoPause(silence), via: via, asked: now, counted: now, broken: now, steady: leastSteady}
}

// choose says which path to take now. direct and management are when the last answer
// to an echo came on each. Silence is counted in echoes that were answered on the other
// path alone, one by one: after a host stood still, many answers may come at once.
func (r *route) choose(now, direct, management time.Time) Path {
	present, other := direct, management
	if r.via == Management {
		present, other = management, direct
	}
	switch {
	case present.After(r.asked):
		r.silent, r.counted = 0, now
	case now.Sub(other) >= r.silence: // Both are silent. A stall suspends the count, and keeps it.
	case other.After(r.counted) && now.Sub(r.counted) >= r.echo*4/5:
		r.silent, r.counted = r.silent+r.echo, now
	}
	r.asked = now
	if now.Sub(direct) >= 2*r.silence {
		r.broken = now
	}
	switch {
	case r.via == Direct && r.silent >= r.silence:
		if r.steady = leastSteady; !r.back.IsZero() {
			r.steady = max(leastSteady, mostSteady-now.Sub(r.back))
		}
		r.via, r.silent, r.broken = Management, 0, now
	case r.via == Management && (r.silent >= r.silence || now.Sub(r.broken) >= r.steady):
		r.via, r.silent, r.back = Direct, 0, now
	}
	return r.via
}

// guide keeps the stream on the better path until it ends.
func (l *Link) guide(ctx context.Context, c *Conn) {
	r := newRoute(l.cfg.Silence, c.Path(), time.Now())
	for wait, backoff := r.echo/2, minBackoff; !c.over(ctx, wait); {
		wait = l.until(r.echo / 2)
		to := r.choose(time.Now(), l.answered(Direct), l.answered(Management))
		if to == c.Path() || c.stream == 0 {
			backoff = minBackoff
			continue
		}
		_, err := l.connect(ctx, l.path(to), c)
		if err == nil || ctx.Err() != nil {
			continue
		}
		l.complain(fmt.Errorf("the stream can't change to the %v path: %w", to, err))
		wait, backoff = backoff, min(2*backoff, maxBackoff)
		if c.Path() == 0 && errors.Is(err, ErrRefused) {
			c.Abort(fmt.Errorf("%w: %w", ErrLost, err))
		}
	}
}

// over waits for d, and reports whether the stream or ctx has ended.
func (c *Conn) over(ctx context.Context, d time.Duration) bool {
	pause(ctx, c.done, d)
	select {
	case <-c.done:
		return true
	default:
		return ctx.Err() != nil
	}
}

// path is the path of a kind, or nil.
func (l *Link) path(kind Path) *path {
	for _, p := range l.paths {
		if p.kind == kind {
			return p
		}
	}
	return nil
}

// answered is when the last answer to an echo came on a path.
func (l *Link) answered(kind Path) time.Time {
	if p := l.path(kind); p != nil {
		return p.trips.last()
	}
	return time.Time{}
}
