package iscsi

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"
)

const (
	// freshLook is how old a look at a block may be when the block is swapped. In less time, no other host misses this one and fences it.
	freshLook = 100 * time.Millisecond
	// maxLooks limits the looks at a block before a swap, where the target takes longer for each.
	maxLooks = 3
)

// worthSwapping says whether a COMPARE AND WRITE can succeed. Only then may a target get it.
func (s *Session) worthSwapping(ctx context.Context, lba uint64, old []byte) (bool, error) {
	worth, err := s.registrant().WorthSwapping(ctx, old, func(now []byte) error { return s.Read(ctx, lba, now) }, time.Now)
	return worth, s.title(err)
}

// WorthSwapping says whether a COMPARE AND WRITE can succeed on blocks that have to hold old for it. read reads them. If it can't succeed, the
// target must not get it.
//
// Linux's target has a fault: once it has refused a COMPARE AND WRITE for a reservation or a unit attention, it works on several at a time until
// it is started again, and several hosts win the same block. (compare_and_write_callback, in its target_core_sbc.c, gives back a semaphore that
// such a command never took.) So the session first asks whether it may write, which also brings any unit attention, and reads the block.
//
// That is enough when another host fences this one, since the other host changes the block first. From then on, this host reads the change and
// sends no COMPARE AND WRITE that the target would refuse. One that it had sent before is over, as the target executed the other host's after it.
//
// If this host froze while it read the block, the other one may have fenced it since, so it reads the block again. One case is left: the network
// holds a COMPARE AND WRITE up until the other host has fenced this one.
// So the winner of a block ends its rivals' sessions and reads the block again, as
// arbiter.Executor and volume.Swap do.
func (r Registrant) WorthSwapping(ctx context.Context, old []byte, read func([]byte) error, clock func() time.Time) (bool, error) {
	if err := r.permitted(ctx); err != nil {
		return false, err
	}
	now := make([]byte, len(old))
	for range maxLooks {
		begun := clock()
		if err := read(now); err != nil || !bytes.Equal(now, old) {
			return false, err
		}
		if clock().Sub(begun) < freshLook {
			break
		}
	}
	return true, nil
}

// permitted fails if the target would refuse this session's writes, with the same error.
func (r Registrant) permitted(ctx context.Context) error {
	var refused *CommandError
	list, _, err := r.List(ctx)
	if errors.As(err, &refused) {
		return nil // it has no reservations
	}
	if err != nil || len(list) == 0 || find(list, r.Port()) != nil { // without registrations, there is no reservation
		return err
	}
	for _, other := range list {
		if strings.EqualFold(other.Port.Initiator, r.Port().Initiator) {
			return nil // the target may decide by the name alone
		}
	}
	if _, typ, err := r.Reservation(ctx); err != nil || typ == 0 {
		return err
	}
	return refusal("%w", &CommandError{Op: "COMPARE AND WRITE", Status: statusConflict})
}
