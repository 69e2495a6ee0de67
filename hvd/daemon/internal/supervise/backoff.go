package supervise

import "time"

const (
	// settled is how long a process must run for the backoff to be reset.
	settled = time.Minute
	// firstWait and longestWait bound the pause before another start.
	firstWait   = time.Second
	longestWait = 30 * time.Second
	// maxWell is how many early exits with status 0 are tolerated before they count as failures.
	// The limit matters because a guest that crashes while booting also causes such an exit.
	maxWell = 5
)

// Backoff computes the pause before a restart: none at first, then 1 s, doubling up to 30 s. It is
// reset once the process has run for a minute. The zero value is ready.
type Backoff struct {
	ended int // exits since the last reset
	well  int // exits with status 0 since the last long run
}

// Done is Next for an exit with status 0, which resets the backoff unless it keeps recurring.
func (b *Backoff) Done(ran time.Duration) time.Duration {
	if ran >= firstWait && b.well < maxWell {
		b.ended, b.well = 0, b.well+1
	}
	return b.Next(ran)
}

// Next returns the pause before restarting a process that has exited after running for ran.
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
