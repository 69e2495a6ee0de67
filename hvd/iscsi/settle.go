package iscsi

import (
	"context"
	"errors"
)

// Linux's target (LIO) should get no ORDERED command. It counts the commands that one waits for,
// and misses the end of a command whose session closes while it is queued or at a block device
// (target_cmd_interrupted skips transport_complete_task_attr). The next ORDERED command then never
// ends, nor does any later command of any host, until the target restarts.

var errUnsettled = errors.New("fenced, but its writes under way may still land")

// Settle returns when the writes that this session has sent are over, including abandoned ones.
// It also waits for other sessions' commands, unless the target is LIO or has separate task sets.
func (s *Session) Settle(ctx context.Context) error {
	if !(onTarget{s}).FencesByLogin() {
		return onTarget{s}.Settle(ctx)
	}
	for victim := range s.unsettled.Range { // no longer registered, so nobody would fence it again
		if err := s.registrant().awaitVictim(ctx, victim.(Port), true); err != nil {
			return s.named(err)
		}
		s.unsettled.Delete(victim)
	}
	c, _, err := s.online(ctx)
	if err != nil {
		return s.named(err)
	}
	for _, t := range c.writes() {
		select {
		case <-t.done:
		case <-ctx.Done():
			return s.named(ctx.Err())
		}
	}
	// If the connection was lost, this waits for the next login, which waits for the writes.
	_, err = s.exec(ctx, command{op: "TEST UNIT READY"})
	return err
}

// writes returns the unanswered commands that carry data.
func (c *conn) writes() (open []*task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.tasks {
		if len(t.out) > 0 {
			open = append(open, t)
		}
	}
	return open
}

// ouster is the optional part of Reservations that a fence uses on LIO.
type ouster interface {
	FencesByLogin() bool
	Oust(context.Context, Port) error
}

// FencesByLogin implements ouster. A login ends no session in another portal group.
func (t onTarget) FencesByLogin() bool { return t.unit.inquiry.LIO() && !t.spans.Load() }

// awaitVictim waits for a preempted port's commands on a target with one task set. On LIO it ends
// the port's session. If it can't, it risks an ORDERED command: a hang is better than a late write.
func (r Registrant) awaitVictim(ctx context.Context, victim Port, wasRegistered bool) error {
	o, ok := r.Reservations.(ouster)
	unknownISID := victim.AnyISID && victim.ISID == [6]byte{}
	if !ok || !o.FencesByLogin() || unknownISID || victim.Matches(r.Port()) {
		return r.Settle(ctx)
	}
	err := o.Oust(ctx, victim)
	// The login waits for the disk and for other logins. Each try gets twice as long.
	for tries := 0; tries < maxSlowLogins && errors.Is(err, errSlowLogin); tries++ {
		err = o.Oust(ctx, victim)
	}
	var refused *LoginError
	switch {
	case errors.As(err, &refused) && refused.Forbidden() && !wasRegistered:
		return nil // the target's ACL lacks the name, so it has no session
	case Barred(err):
		return r.Settle(ctx)
	}
	return err
}
