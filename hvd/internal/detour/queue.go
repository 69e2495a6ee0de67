package detour

import (
	"time"

	"github.com/duet-ft/duet/hvd/event"
)

const (
	// maxToGuest and maxRest bound the two queues, in bytes.
	maxToGuest, maxRest = 3 << 20, 256 << 10
	// leastCost is what a short frame counts for. Both queues together then have fewer frames than
	// the 4,096 that a guest's engine accepts at once.
	leastCost = 1 << 10
)

// queue holds frames in the order of their arrival.
type queue struct {
	frames []keptFrame
	bytes  int
}

type keptFrame struct {
	event.Entry
	arrived time.Duration
}

func (f keptFrame) cost() int { return max(len(f.Data), leastCost) }

// add makes room by dropping the oldest frames, which their senders have repeated since.
func (q *queue) add(now time.Duration, frame event.Entry, limit int) {
	f := keptFrame{frame, now}
	q.frames, q.bytes = append(q.frames, f), q.bytes+f.cost()
	for q.bytes > limit {
		q.pop()
	}
}

func (q *queue) pop() event.Entry {
	f := q.frames[0]
	q.frames[0] = keptFrame{}
	q.frames, q.bytes = q.frames[1:], q.bytes-f.cost()
	return f.Entry
}

func (q *queue) dropBefore(at time.Duration) {
	for len(q.frames) > 0 && q.frames[0].arrived < at {
		q.pop()
	}
}

func (q *queue) take() (all []event.Entry) {
	for len(q.frames) > 0 {
		all = append(all, q.pop())
	}
	return all
}
