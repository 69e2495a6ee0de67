package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
)

const (
	// echoEvery is the least time between two echoes on a path while a stream is up.
	echoEvery = 100 * time.Millisecond
	// echoes are how many of the last ones count.
	echoes = 64
)

// echoPause is the time between two echoes of a link whose path may be silent for so long. More than four of them in that time would
// only wake both hosts.
func echoPause(silence time.Duration) time.Duration { return max(echoEvery, silence/4) }

// trips times echoes: how long a small message takes from this program to the
// peer's and back. That is what the link gives to programs, with both kernels and
// the waking of a thread on either side, and so what the time that an effect waits
// is to be compared with. The zero value is ready.
type trips struct {
	mu     sync.Mutex
	number uint64            // of the last echo
	asked  [echoes]time.Time // when the last ones were sent, by number; zero: answered
	came   time.Time         // when the last answer did
	times  []time.Duration   // a ring
	n      int
}

// ask begins an echo and returns its payload.
func (t *trips) ask(now time.Time) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.number++
	t.asked[t.number%echoes] = now
	return wire.AppendEcho(nil, t.number)
}

// answered takes the payload of an answer.
func (t *trips) answered(payload []byte, now time.Time) {
	number, err := wire.ParseEcho(payload)
	if err != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	asked := t.asked[number%echoes]
	if number > t.number || t.number-number >= echoes || asked.IsZero() {
		return
	}
	t.asked[number%echoes] = time.Time{}
	t.came = now
	d := now.Sub(asked)
	if len(t.times) < echoes {
		t.times = append(t.times, d)
	} else {
		t.times[t.n%echoes] = d
	}
	t.n++
}

// median of the last echoes; 0 without any.
func (t *trips) median() time.Duration {
	t.mu.Lock()
	sorted := slices.Clone(t.times)
	t.mu.Unlock()
	if len(sorted) == 0 {
		return 0
	}
	slices.Sort(sorted)
	return sorted[len(sorted)/2]
}

// last is when the last answer came.
func (t *trips) last() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.came
}

// EchoTime is how long a small message takes from this program to the peer's and back,
// the way that the stream takes: the median of the last. 0 means that it isn't known.
func (l *Link) EchoTime() time.Duration {
	if p := l.path(l.via()); p != nil {
		return p.trips.median()
	}
	return 0
}

// via is the present stream's path, or 0.
func (l *Link) via() Path {
	l.mu.Lock()
	c := l.current
	l.mu.Unlock()
	if c == nil {
		return 0
	}
	return c.Path()
}

// echo sends echoes while a stream is up, until ctx ends: on the stream's path, and on
// both where this side chooses it.
func (l *Link) echo(ctx context.Context) {
	for ; ctx.Err() == nil; pause(ctx, nil, l.until(echoPause(l.cfg.Silence))) {
		if !l.traffic.up.Load() {
			continue
		}
		via := l.via()
		for _, p := range l.paths {
			if p.kind == via || l.cfg.dials() {
				p.send(wire.KindEcho, p.peerAddr(), p.trips.ask(time.Now()))
			}
		}
	}
}
