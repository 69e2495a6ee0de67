package vmproc

import (
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// justBooted is up to which age, by its own clock, a guest has too little memory in use to queue.
const justBooted = 5 * time.Second

// queue is this copy's place in the daemon's upkeep.Queue.
type queue struct {
	steered atomic.Bool   // a daemon has asked for the place
	bell    chan struct{} // the place is to be told
	over    chan struct{} // closed when the loop has ended

	mu    sync.Mutex
	place upkeep.Place
	rung  time.Time
}

func (q *queue) get() upkeep.Place {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.place
}

// enter has a phase told if it is new or due again. Only the loop calls it: a hung one is silent.
func (q *queue) enter(phase upkeep.Phase) {
	q.mu.Lock()
	defer q.mu.Unlock()
	repeats := phase == upkeep.Waits || phase == upkeep.Sends
	if phase == q.place.Phase && (!repeats || time.Since(q.rung) < upkeep.RepeatEvery) {
		return
	}
	if phase == upkeep.Waits && phase != q.place.Phase {
		q.place.Ticket++
	}
	q.place.Phase, q.rung = phase, time.Now()
	select {
	case q.bell <- struct{}{}:
	default:
	}
}

// keepPlace follows the protocol, after each turn of the loop.
func (p *Process) keepPlace(d *driver.Driver) {
	wants, awaits := d.Need()
	var phase upkeep.Phase
	switch {
	case d.Role() == pair.Seeding && p.queue.get().Phase == upkeep.Sends:
		phase = upkeep.Sends
	case !wants:
	case p.bypassesQueue():
		if awaits {
			d.Step(pair.Admit{})
		}
	case awaits:
		phase = upkeep.Waits
	default:
		phase = upkeep.Expected
	}
	p.queue.enter(phase)
}

// bypassesQueue says that a state transfer needs no turn. A guest that isn't booted yet may wait
// for other VMs to be up for minutes, and would block a slot meanwhile.
func (p *Process) bypassesQueue() bool {
	g := p.guest()
	return g == nil || time.Duration(g.Stats.Clock.Load()) < justBooted || !p.queue.steered.Load()
}

// serveQueue tells the place in a line of JSON, and again each time the bell rings.
func (p *Process) serveQueue(w http.ResponseWriter, r *http.Request) {
	p.queue.steered.Store(true)
	c := http.NewResponseController(w)
	_ = c.SetWriteDeadline(time.Time{}) // else the daemon asks again when the stream breaks
	for json.NewEncoder(w).Encode(p.queue.get()) == nil && c.Flush() == nil {
		select {
		case <-p.queue.bell:
		case <-p.queue.over:
			return
		case <-r.Context().Done():
			return
		}
	}
}

// serveAdmit takes a grant. It answers once the transfer has begun, so that they begin in order.
func (p *Process) serveAdmit(w http.ResponseWriter, r *http.Request) {
	ticket, err := strconv.ParseUint(r.PathValue("ticket"), 10, 64)
	if err != nil {
		refuse(w, http.StatusBadRequest, api.ReasonInvalid, "the ticket is no number")
		return
	}
	done := make(chan struct{})
	admit := func(d *driver.Driver) {
		defer close(done)
		if p.queue.get() == (upkeep.Place{Phase: upkeep.Waits, Ticket: ticket}) {
			d.Step(pair.Admit{})
			p.queue.enter(upkeep.Sends) // keepPlace corrects that if the transfer failed at once
		}
	}
	select {
	case p.calls <- admit:
	case <-r.Context().Done():
	}
	select {
	case <-done:
	case <-r.Context().Done():
	}
}
