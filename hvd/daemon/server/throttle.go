package server

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/esxi"
)

const (
	// requestsAtOnce is what the ESXi importers of Proxmox and Xen Orchestra allow themselves.
	requestsAtOnce = 4
	// busyPatience outlasts the 30 s for which ESXi blocks a client that has exceeded its limit.
	busyPatience = 40 * time.Second
	// widenAfter is how many requests have to succeed in a row before one more may run at a time.
	widenAfter = 256
)

// throttle limits the concurrent requests to a server, and lowers the limit if they are too many.
type throttle struct {
	slots chan struct{} // a value for each request that runs, and for each slot that is withheld

	mu                  sync.Mutex
	withheld, succeeded int
}

func newThrottle() *throttle { return &throttle{slots: make(chan struct{}, requestsAtOnce)} }

// do makes a request, and repeats it for up to busyPatience while the server is busy.
func (t *throttle) do(ctx context.Context, request func() error) error {
	var waited time.Duration
	for pause := rangePause; ; pause *= 2 {
		select {
		case t.slots <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		err := request()
		busy, isBusy := errors.AsType[esxi.Busy](err)
		again := isBusy && waited < busyPatience
		if again { // The slot stays taken, so that the server gets no other request in its place.
			wait := min(max(pause, busy.RetryAfter), busyPatience-waited)
			waited += wait
			select {
			case <-time.After(wait):
			case <-ctx.Done():
				again = false
			}
		}
		// Requests that share a slow line may all time out, where a single one wouldn't.
		t.release(isBusy || errors.Is(err, errSlow))
		if !again {
			return err
		}
	}
}

func (t *throttle) release(overloaded bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.succeeded++
	if overloaded {
		t.succeeded = 0
	}
	switch {
	case overloaded && t.withheld < requestsAtOnce-1:
		t.withheld++
		return
	case t.succeeded >= widenAfter && t.withheld > 0:
		t.withheld, t.succeeded = t.withheld-1, 0
		<-t.slots
	}
	<-t.slots
}
