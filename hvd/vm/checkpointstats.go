package vm

import (
	"sync"
	"sync/atomic"
	"time"
)

// CheckpointStats count the checkpoints that a copy has taken or applied.
type CheckpointStats struct {
	Count, Pages atomic.Uint64 // of pages, only those that were sent

	// Of a primary: the pages that were logged as written, and those with the hot ones.
	Logged, Compared atomic.Uint64
	Pauses           Times

	mu      sync.Mutex
	seconds [stallWindow]struct { // a ring
		unix  int64
		stood time.Duration
	}
}

// stallWindow is over how many seconds Stalled is taken.
const stallWindow = 10

func (s *CheckpointStats) took(logged, compared int, pause time.Duration) {
	s.Count.Add(1)
	s.Logged.Add(uint64(logged))
	s.Compared.Add(uint64(compared))
	s.Pauses.Note(pause)
}

// stalled notes a time in which the guest waited for the checkpoint before.
func (s *CheckpointStats) stalled(from, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	second := &s.seconds[until.Unix()%stallWindow]
	if second.unix != until.Unix() {
		second.unix, second.stood = until.Unix(), 0
	}
	second.stood += until.Sub(from)
}

// Stalled is the share of the last seconds in which the guest stood still because it wrote more
// than its secondary could be sent, from 0 to 1.
func (s *CheckpointStats) Stalled(now time.Time) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	var stood time.Duration
	for _, second := range s.seconds {
		if age := now.Unix() - second.unix; age >= 0 && age < stallWindow {
			stood += second.stood
		}
	}
	return min(1, stood.Seconds()/stallWindow)
}
