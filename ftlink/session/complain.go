package session

import (
	"maps"
	"sync"
	"time"
)

// repeatAfter is how long a line isn't reported again, as Handler.Trouble promises.
const repeatAfter = 30 * time.Second

// complaints keeps Trouble from repeating itself.
type complaints struct {
	mu sync.Mutex
	// recent has the time of each line reported within repeatAfter, so bucket bounds its size.
	// The last line alone would not do, since several goroutines complain in turn.
	recent map[string]time.Time
	bucket bucket
}

func newComplaints() complaints {
	return complaints{recent: map[string]time.Time{}, bucket: bucket{rate: 5, burst: 10}}
}

// allow reports whether the line may be reported now, and remembers it if so.
func (c *complaints) allow(line string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.recent, func(_ string, at time.Time) bool { return now.Sub(at) >= repeatAfter })
	if _, repeated := c.recent[line]; repeated || !c.bucket.allow(now) {
		return false
	}
	c.recent[line] = now
	return true
}

// complain passes err on to the handler, unless it is a repetition or there are too many.
func (l *Link) complain(err error) {
	if l.complaints.allow(err.Error(), time.Now()) {
		l.cfg.Handler.Trouble(err)
	}
}
