package vm

import (
	"slices"
	"sync"
	"time"
)

// addedWithin is how long an answer counts, so that an idle guest's old ones don't pass as current.
const addedWithin = time.Minute

// Added is the delay that the output rule has added to the packets of the last minute, or to the
// newest 1,024 of them.
type Added struct {
	Samples     int
	Median, P99 time.Duration
	// Log is the part of Median before the log was sent: that of the very packet at the median.
	Log time.Duration
	// The same packets' wait for the volume, which an unprotected guest has too.
	VolumeMedian, VolumeP99 time.Duration
}

// answer is a packet that has waited for the secondary.
type answer struct {
	made      time.Time
	held, log time.Duration
}

type answers struct {
	mu   sync.Mutex
	last [1024]answer // a ring
	n    int
}

func (r *answers) note(a answer) {
	r.mu.Lock()
	r.last[r.n%len(r.last)] = a
	r.n++
	r.mu.Unlock()
}

// since returns the times of those that left after a moment.
func (r *answers) since(from time.Time) (held, log []time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(r.n, len(r.last))
	held, log = make([]time.Duration, 0, n), make([]time.Duration, 0, n)
	for i := range n {
		a := &r.last[(r.n-1-i)%len(r.last)]
		if from.Sub(a.made) > a.held {
			break
		}
		held, log = append(held, a.held), append(log, a.log)
	}
	return held, log
}

// Added is the added delay as of now.
func (w *Way) Added(now time.Time) Added {
	held, log := w.answers.since(now.Add(-addedWithin))
	a := Added{Samples: len(held)}
	if a.Samples == 0 {
		return a
	}
	a.Median, a.P99 = quantiles(slices.Clone(held))
	a.Log = min(max(log[slices.Index(held, a.Median)], 0), a.Median)
	a.VolumeMedian, a.VolumeP99 = w.Volume.newest(a.Samples)
	return a
}
