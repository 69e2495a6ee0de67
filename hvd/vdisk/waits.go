package vdisk

import (
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// waits has people told when a guest's disk requests wait for the storage: once for each cause, however many requests there are, and
// once when they go on.
type waits struct {
	mu      sync.Mutex
	waiting int             // requests whose cause was told, or is one that was
	told    map[string]bool // what people were told since none waited
	since   time.Time       // when the request was made that the first of those is about
}

// waiter is one request.
type waiter struct {
	all   *waits
	tell  func(reason, cause api.Reason, what string)
	disk  string
	now   func() time.Time
	made  time.Time
	waits bool
	over  bool
}

// enter begins a request.
func (w *waits) enter(tell func(reason, cause api.Reason, what string), disk string, now func() time.Time) *waiter {
	return &waiter{all: w, tell: tell, disk: disk, now: now, made: now()}
}

// because says why the request waits, for programs and for people; "" says nothing.
func (r *waiter) because(cause api.Reason, why string) {
	if why == "" {
		return
	}
	w, what := r.all, "disk "+r.disk+" waits: "+why
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.over {
		return
	}
	if !r.waits {
		r.waits = true
		w.waiting++
	}
	if w.told[what] {
		return
	}
	if len(w.told) == 0 {
		w.told, w.since = map[string]bool{}, r.made
	}
	w.told[what] = true
	r.tell(api.ReasonDiskWaits, cause, what)
}

// failed says that the guest was told of the request's failure.
func (r *waiter) failed(request string) {
	r.tell(api.ReasonDiskDamaged, "", fmt.Sprintf("disk %s has blocks that the storage can't use: %s failed, and the guest was told", r.disk, request))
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
		r.tell(api.ReasonDisksGoOn, "", fmt.Sprintf("the disks' requests go on after %v", r.now().Sub(w.since).Round(time.Second)))
		w.told = nil
	}
}
