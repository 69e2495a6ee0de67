package vdisk

import (
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/eventtext"
)

// waits has people told when a guest's disk requests wait for the storage: once for each cause, however many requests there are, and
// once when they go on.
type waits struct {
	mu      sync.Mutex
	waiting int                // requests whose cause was told, or is one that was
	told    map[api.Event]bool // what people were told since none waited
	since   time.Time          // when the request was made that the first of those is about
}

// waiter is one request.
type waiter struct {
	all   *waits
	tell  func(api.Event)
	disk  string
	now   func() time.Time
	made  time.Time
	waits bool
	over  bool
}

// enter begins a request.
func (w *waits) enter(tell func(api.Event), disk string, now func() time.Time) *waiter {
	return &waiter{all: w, tell: tell, disk: disk, now: now, made: now()}
}

// tell reports an event.
func (s *Server) tell(e api.Event) {
	if e = eventtext.Render(e); s.Event != nil {
		s.Event(e)
	} else {
		s.Tell(e.Reason, e.CauseReason, e.What)
	}
}

// because says why the request waits; "" says nothing.
func (r *waiter) because(cause api.Reason, values ...any) {
	if cause == "" {
		return
	}
	w := r.all
	e := api.Event{Reason: api.ReasonDiskWaits, CauseReason: cause, Values: api.ValuesOf(values...).With("disk", r.disk)}
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.over {
		return
	}
	if !r.waits {
		r.waits = true
		w.waiting++
	}
	if w.told[e] {
		return
	}
	if len(w.told) == 0 {
		w.told, w.since = map[api.Event]bool{}, r.made
	}
	w.told[e] = true
	r.tell(e)
}

// failed says that the guest was told of the request's failure.
func (r *waiter) failed(request string) {
	r.tell(api.Event{Reason: api.ReasonDiskDamaged, Values: api.ValuesOf("disk", r.disk, "request", request)})
}

// leave ends the request.
func (r *waiter) leave() {
	w := r.all
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.over = true; !r.waits {
		return
	}
	if w.waiting--; w.waiting == 0 {
		r.tell(api.Event{Reason: api.ReasonDisksGoOn, Values: api.ValuesOf("time", r.now().Sub(w.since).Round(time.Second))})
		w.told = nil
	}
}
