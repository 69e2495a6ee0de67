package cbw

import "time"

const (
	// burst is how far reading may catch up after it has fallen behind its rate.
	burst = 100 * time.Millisecond
	// MaxDebt is the longest wait for the rate. It evens out a database's bursts of writes. Waiting
	// any longer wouldn't help the volume, and would prolong the time in which writes cost a read.
	MaxDebt = 10 * time.Second
)

// Limit counts reads towards a rate, both those that wait for it and those that can't.
type Limit struct {
	Rate int64     // bytes per second; 0: no limit
	due  time.Time // of the next read that waits
}

// Count notes a read that begins now.
func (l *Limit) Count(now time.Time, bytes int) {
	if l.Rate == 0 {
		return
	}
	takes := time.Duration(int64(bytes) * int64(time.Second) / l.Rate)
	l.due = now.Add(min(max(l.due.Sub(now), -burst)+takes, MaxDebt))
}

// Wait returns how long it is until the rate allows another read.
func (l *Limit) Wait(now time.Time) time.Duration { return max(l.due.Sub(now), 0) }
