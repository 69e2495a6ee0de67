package iscsi

import (
	"context"
	"errors"
	"fmt"
)

// WriteExclusiveRegistrantsOnly is the type of reservation that is used here:
// everybody reads, registered initiators write (SPC-4, table 216).
const WriteExclusiveRegistrantsOnly = 5

// maxReserveIn limits the bytes of an answer to PERSISTENT RESERVE IN: 64 VMs on two hosts take 16 KiB.
const maxReserveIn = 64<<10 - 4

// Service actions of PERSISTENT RESERVE OUT (SPC-4, section 6.16.2).
const (
	actionRegister        = 0x00
	actionReserve         = 0x01
	actionPreempt         = 0x04
	actionPreemptAndAbort = 0x05
	actionRegisterIgnore  = 0x06
)

// Register registers key for this session's initiator port (name and ISID),
// whatever was registered for it before (REGISTER AND IGNORE EXISTING KEY). Key
// 0 unregisters. Targets that can are asked to remember registrations and
// reservation when they lose power; others (istgt, tgt) forget them, and then
// everybody may write until somebody joins again, and after that nobody else: so
// each session has to join again by itself (Config.OnReconnect).
func (s *Session) Register(ctx context.Context, key uint64) error {
	const op = "REGISTER"
	if key != 0 && !s.noPersist.Load() {
		err := s.reserveOut(ctx, op, actionRegisterIgnore, reserveParameters(0, key, true))
		var ce *CommandError
		if !errors.As(err, &ce) || ce.Status != statusCheckCondition {
			return err
		}
		s.noPersist.Store(true)
	}
	return s.reserveOut(ctx, op, actionRegisterIgnore, reserveParameters(0, key, false))
}

// Reserve takes the reservation, type 5 (write exclusive, registrants only),
// for the registered key. ErrReservationConflict: another one holds it, or the
// key isn't registered.
func (s *Session) Reserve(ctx context.Context, key uint64) error {
	return s.reserveOut(ctx, "RESERVE", actionReserve, reserveParameters(key, 0, false))
}

// onTarget is a Session as [Reservations].
type onTarget struct{ *Session }

// List implements Reservations.
func (t onTarget) List(ctx context.Context) (list []Registration, named bool, err error) {
	list, _, named, err = t.registrations(ctx)
	return list, named, err
}

// Preempt implements Reservations. Some targets lose track of keys then: see Registrant.Fence.
func (t onTarget) Preempt(ctx context.Context, key, victim uint64, abort bool) error {
	op, action := "PREEMPT", byte(actionPreempt)
	if abort {
		op, action = "PREEMPT AND ABORT", actionPreemptAndAbort
	}
	return t.reserveOut(ctx, op, action, reserveParameters(key, victim, false))
}

// Settle implements Reservations: a command with the task attribute ORDERED (SAM-5, section 8.6.3) is executed behind all that came before it.
func (t onTarget) Settle(ctx context.Context) error {
	_, err := t.exec(ctx, command{op: "ordered TEST UNIT READY", ordered: true})
	return err
}

// Separate implements Reservations. Of a target that doesn't say, the worse is assumed.
func (t onTarget) Separate(ctx context.Context) (bool, error) {
	separate, err := t.taskSets(ctx)
	return separate != No, err
}

// taskSets says whether each session has a task set of its own: the field TST of the control mode page (SPC-4, section 7.5.8).
func (s *Session) taskSets(ctx context.Context) (separate Answer, err error) {
	const page = 0x0a
	b, err := s.ask(ctx, "MODE SENSE", cdb{scsiModeSense, 0x08, page, 0, 192}, 192)
	if err := refused(err); err != nil {
		return Unknown, s.named(err)
	}
	at := 4
	if len(b) >= at {
		at += int(b[3]) // block descriptors
	}
	if len(b) < at+3 || b[at]&0x3f != page {
		return Unknown, nil
	}
	return answerOf(b[at+2]>>5 != 0), nil
}

func (s *Session) reserveOut(ctx context.Context, op string, action byte, p []byte) error {
	c := cdbReserve(scsiReserveOut, action, WriteExclusiveRegistrantsOnly, uint32(len(p)))
	_, err := s.exec(ctx, command{op: op, cdb: c, out: p, once: true})
	return err
}

// Reservation returns the key of the holder and the type of the reservation;
// zero and zero when there is none.
func (s *Session) Reservation(ctx context.Context) (holder uint64, typ byte, err error) {
	p := make([]byte, 24)
	c := cdbReserve(scsiReserveIn, 1, 0, uint32(len(p)))
	t, err := s.exec(ctx, command{op: "READ RESERVATION", cdb: c, in: p, short: true})
	if err != nil {
		return 0, 0, err
	}
	if holder, typ, err = parseReservation(p[:t.got]); err != nil {
		return 0, 0, s.named(err)
	}
	return holder, typ, nil
}

// Keys returns all registered keys, one for each registered initiator port,
// and the generation, which counts changes.
func (s *Session) Keys(ctx context.Context) (keys []uint64, generation uint32, err error) {
	for n := 1 << 10; ; {
		p := make([]byte, n)
		c := cdbReserve(scsiReserveIn, 0, 0, uint32(n))
		t, err := s.exec(ctx, command{op: "READ KEYS", cdb: c, in: p, short: true})
		if err != nil {
			return nil, 0, err
		}
		keys, generation, total, err := parseKeysIn(p[:t.got])
		if err != nil {
			return nil, 0, s.named(err)
		}
		if total <= t.got {
			return keys, generation, nil
		}
		if total <= n {
			return nil, 0, s.named(fmt.Errorf("READ KEYS: %d bytes of %d arrived", t.got, total))
		}
		n = total
	}
}
