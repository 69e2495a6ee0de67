package virtio

import "fmt"

// In lockstep the guest stands still while a device works. With Bus.Fence it doesn't, and each side
// stores one index and then loads the other's (VIRTIO 1.2, sections 2.7.7 and 2.7.13):
//
//	device                          driver
//	used index; fence; used event   used event; fence; used index    else an interrupt is lost
//	avail event; fence; avail index avail index; fence; avail event  else a notification is lost
//
// A driver may also add chains as fast as the device takes them. So a device takes at most one
// ring's worth between two calls of Poll.

// race is what a transport knows of a queue whose driver runs meanwhile. It isn't state: Rescan
// makes up for it after a restore.
type race struct {
	polled uint16 // NextAvail at the last Poll
	asked  uint16 // the available index when a notification was last asked for
	again  bool   // chains may wait for which no notification will come
}

func (t *Transport) concurrent() bool { return t.bus.Fence != nil }

// exhausted reports whether queue q has to wait for the next Poll.
func (t *Transport) exhausted(q int) bool {
	r, u := &t.races[q], &t.Queues[q]
	spent := u.NextAvail-r.polled >= u.Size
	r.again = r.again || spent
	return spent
}

// lookAgain finds the chains that the driver added before it could see a request to notify.
func (t *Transport) lookAgain(q int) {
	t.bus.Fence()
	r, n := &t.races[q], t.Available(q)
	index := t.Queues[q].NextAvail + uint16(n)
	// Chains that were there the last time wait for room in the device, which then takes them.
	r.again = r.again || n > 0 && index != r.asked
	r.asked = index
}

// AwaitMore asks for a notification of the next chain that is added to queue q, however many wait.
// It reports whether the driver has added some since the last call, which may come without one.
func (t *Transport) AwaitMore(q int) (added bool) {
	if !t.concurrent() || !t.Ready(q) {
		return false
	}
	ahead, n := t.Queues[q], t.Available(q)
	ahead.NextAvail += uint16(n)
	if err := ahead.askNotify(t.bus.Mem, t.eventIdx(), true); err != nil {
		t.Break(fmt.Errorf("queue %d: %w", q, err))
	}
	t.bus.Fence()
	r := &t.races[q]
	added, r.asked = t.Available(q) != n || ahead.NextAvail != r.asked, ahead.NextAvail
	return added
}

// Poll has the device take the chains for which no notification will come, and reports whether
// another call is due. With Bus.Fence, call it after everything that the device is given.
func (t *Transport) Poll() (more bool) {
	for q := range t.races {
		r := &t.races[q]
		r.polled = t.Queues[q].NextAvail
		if !r.again {
			continue
		}
		if r.again = false; t.Ready(q) {
			t.handler.Notify(q)
		}
		r.polled = t.Queues[q].NextAvail
	}
	for _, r := range t.races {
		more = more || r.again
	}
	return more
}

// Rescan has the next Poll look at every queue.
func (t *Transport) Rescan() {
	for q := range t.races {
		t.races[q].again = true
	}
}
