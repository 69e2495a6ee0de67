package iscsi

import (
	"context"
	"slices"
)

const (
	// maxInFlight limits commands of one session, waiting ones included; more callers wait.
	maxInFlight = 256
	// maxWrites limits those among them that send data, so that reads always find a slot.
	maxWrites = maxInFlight * 3 / 4
)

type urgentKey struct{}

// Urgent marks the commands made with the returned context: they need no slot, and are the first
// to be sent when the target's window has room. It is for the few commands that decide who runs a
// VM, which must not wait for a guest's.
func Urgent(ctx context.Context) context.Context { return context.WithValue(ctx, urgentKey{}, true) }

func isUrgent(ctx context.Context) bool { return ctx.Value(urgentKey{}) != nil }

// slotsFor lists the semaphores that a command takes, in their order.
func (s *Session) slotsFor(ctx context.Context, cmd command) []chan struct{} {
	_, pinned := ctx.Value(connKey{}).(*conn)
	switch {
	case pinned, isUrgent(ctx): // OnReconnect, too, goes before those who wait
		return nil
	case len(cmd.out) > 0:
		return []chan struct{}{s.writeSlots, s.slots}
	}
	return []chan struct{}{s.slots}
}

// placeFor is where a task goes in the queue; c.mu is held.
func (c *conn) placeFor(t *task) int {
	if t.ahead && c.looking {
		return 0
	}
	if t.urgent {
		if i := slices.IndexFunc(c.queue, func(q *task) bool { return !q.ahead && !q.urgent }); i >= 0 {
			return i
		}
	}
	return len(c.queue)
}
