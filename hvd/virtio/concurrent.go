package virtio

import (
	"fmt"
	"slices"
)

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
	asked  uint16 // the available index when a notification was last asked for, or a later NextAvail
	again  bool   // chains may wait for which no notification will come
}

// Concurrent reports whether the driver runs while the device works.
func (t *Transport) Concurrent() bool { return t.bus.Fence != nil }

// exhausted reports whether queue q has to wait for the next Poll.
func (t *Transport) exhausted(q int) bool {
	r, u := &t.races[q], &t.Queues[q]
	spent := u.NextAvail-r.polled >= u.Size
	r.again = r.again || spent && t.Available(q) > 0
	return spent
}

// lookAgain follows a request to notify. It reports whether the driver has added chains since the
// last one, perhaps before it could see this one.
func (t *Transport) lookAgain(q int) (added bool) {
	t.bus.Fence()
	index := uint16(t.Available(q)) + t.Queues[q].NextAvail
	r := &t.races[q]
	added, r.asked = index != r.asked, index
	return added
}

// AwaitMore asks for a notification of the next chain that is added to queue q, however many wait.
// It reports whether the driver has added some since the last call, which may come without one.
func (t *Transport) AwaitMore(q int) (added bool) {
	if !t.Concurrent() || !t.Ready(q) {
		return false
	}
	ahead := t.Queues[q]
	ahead.NextAvail += uint16(t.Available(q))
	if err := ahead.askNotify(t.bus.Mem, t.eventIdx(), true); err != nil {
		t.Break(fmt.Errorf("queue %d: %w", q, err))
	}
	return t.lookAgain(q)
}

// Poll has the device take the chains for which no notification will come, and reports whether
// another call is due. With Bus.Fence, call it after everything that the device is given.
func (t *Transport) Poll() (more bool) {
	t.renewBudgets()
	for q := range t.races {
		if r := &t.races[q]; r.again {
			if r.again = false; t.Ready(q) {
				t.handler.Notify(q)
			}
		}
	}
	t.renewBudgets()
	return slices.ContainsFunc(t.races, func(r race) bool { return r.again })
}

// renewBudgets lets the device take a ring's worth from each queue.
func (t *Transport) renewBudgets() {
	for q := range t.races {
		t.races[q].polled = t.Queues[q].NextAvail
	}
}

// Rescan has the next Poll look at every queue. Call it after a restore, before any input.
func (t *Transport) Rescan() {
	for q := range t.races {
		next := t.Queues[q].NextAvail
		t.races[q] = race{polled: next, asked: next, again: true}
	}
}
