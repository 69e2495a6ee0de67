package fleet

import (
	"context"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

const (
	// followAgain is the pause before each attempt to connect to a process.
	followAgain = time.Second
	// placeGap is the least time between two updates from a process, so that a flood costs little.
	placeGap = 5 * time.Millisecond
)

// queue is the host's upkeep.Queue, fed by the VMs' processes.
type queue struct {
	begun time.Time
	bell  chan struct{} // signals an update of a place

	mu     sync.Mutex
	places upkeep.Queue
}

func newQueue() *queue { return &queue{begun: time.Now(), bell: make(chan struct{}, 1)} }

// follow passes a VM's updates to the queue until ctx ends. A process that ends loses its place.
func (q *queue) follow(ctx context.Context, v *VM) {
	for supervise.Sleep(ctx, followAgain) {
		v.Socket.Places(ctx, func(p upkeep.Place) {
			q.tell(v.Name, p)
			supervise.Sleep(ctx, placeGap)
		})
		q.tell(v.Name, upkeep.Place{})
	}
}

func (q *queue) tell(vm string, p upkeep.Place) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.places.Tell(time.Since(q.begun), vm, p)
	select {
	case q.bell <- struct{}{}:
	default:
	}
}

func (q *queue) next(order []string) []upkeep.Grant {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.places.Next(time.Since(q.begun), order)
}

// AdmitTransfers gives the VMs' state transfers their turns, until ctx ends. It needs no timer,
// because a waiting process repeats its request. That also causes a lost grant to be sent again.
func (f *Fleet) AdmitTransfers(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.queue.bell:
		}
		after := map[string][]string{}
		for _, v := range f.List() {
			def, _ := v.Definition()
			after[v.Name] = def.After()
		}
		for _, g := range f.queue.next(upkeep.StartOrder(after)) {
			if v := f.Find(g.VM); v != nil {
				ctx, cancel := context.WithTimeout(ctx, AskLimit)
				_ = v.Socket.Admit(ctx, g.Ticket)
				cancel()
			}
		}
	}
}
