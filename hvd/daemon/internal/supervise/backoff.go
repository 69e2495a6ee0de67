package supervise

import "time"

const (
	// settled is how long a process must have run for its end to count as the first one again.
	settled = time.Minute
	// firstWait and longestWait bound the pause before another start.
	firstWait   = time.Second
	longestWait = 30 * time.Second
	// maxWell is how many times in a row a process may end well soon after its start, and be no failure. A guest that crashes as it
	// boots ends its process well, too.
	maxWell = 5
)

// Backoff says how long to wait before a process is started again: not at all the first time, then 1 s, 2 s, 4 s and
// so on up to 30 s, and from the beginning once it has run for a minute. The zero value is ready.
type Backoff struct {
	ended int // times since it last ran for long
	well  int // of these, well
}

// Done is Next for a process that ended by itself, with exit status 0: nothing is wrong with it, unless it does so again and again.
func (b *Backoff) Done(ran time.Duration) time.Duration {
	if ran >= firstWait && b.well < maxWell {
		b.ended, b.well = 0, b.well+1
	}
	return b.Next(ran)
}

// Next is told how long the process ran that has just ended, and returns the pause.
func (b *Backoff) Next(ran time.Duration) time.Duration {
	if ran >= settled {
		b.ended, b.well = 0, 0
	}
	b.ended++
	if b.ended == 1 {
		return 0
	}
	wait := firstWait
	for i := 2; i < b.ended && wait < longestWait; i++ {
		wait *= 2
	}
	return min(wait, longestWait)
}
