package iscsi

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Reservations are the commands by which a [Registrant] works. A Session has them, and so has a simulated volume. Errors
// are those of Session's methods.
type Reservations interface {
	// Port is the session's own initiator port.
	Port() Port
	// List returns who is registered. named is false where the target lists keys alone.
	List(ctx context.Context) (list []Registration, named bool, err error)
	// Reservation returns the key of the holder and the type of the reservation; zeros: there is none.
	Reservation(ctx context.Context) (holder uint64, typ byte, err error)
	// Register registers a key for the port, in the place of the one before; 0 removes it.
	Register(ctx context.Context, key uint64) error
	// Reserve takes the reservation, by the port's key.
	Reserve(ctx context.Context, key uint64) error
	// Preempt removes the registrations that have the key victim, by the port's own key, and takes the reservation over if one of
	// them held it. With abort, the target makes an end to their commands first; ErrUnsupported: it can't.
	Preempt(ctx context.Context, key, victim uint64, abort bool) error
	// Settle returns when all commands are over that the target had taken, those of other sessions included.
	Settle(ctx context.Context) error
	// Separate says that the target keeps each session's commands apart: Settle waits for this session's alone there.
	Separate(ctx context.Context) (bool, error)
	// ResetUnit makes an end to all commands that the target had taken; ErrUnsupported: it can't.
	ResetUnit(ctx context.Context) error
}

// Registrant joins those that may write to a volume, and shuts others out.
//
// # The reservation
//
// It is of type 5: registered ports write, all others only read. It ends when its holder removes its own registration
// (SPC-4, section 5.13.11.2.2), and then everybody may write. So a holder never leaves.
type Registrant struct{ Reservations }

// Port returns the session's own port.
func (s *Session) Port() Port {
	return Port{Initiator: s.cfg.Initiator, ISID: s.cfg.ISID, AnyISID: s.cfg.OwnName}
}

func (s *Session) registrant() Registrant { return Registrant{onTarget{s}} }

// Join makes this session one of those that may write: its port is registered,
// with a fresh random key unless it is already, and there is a reservation
// (write exclusive, registrants only) that keeps others out. It may be repeated.
//
// A host that may have been fenced must find out first (Registered, and the
// arbiter): Join lets it in again.
func (s *Session) Join(ctx context.Context) error {
	if s.cfg.Second != "" {
		// One that was here before may have left a registration for the other portal's group.
		if _, err := s.adopt(ctx); err != nil && !errors.Is(err, errShared) {
			return s.title(err)
		}
	}
	return s.title(s.registrant().Join(ctx))
}

// Stay is Join for a session that has joined: it takes the reservation again where that has gone with its holder. It never registers, so it lets
// no fenced host in again: ErrFenced says that the registration was removed.
func (s *Session) Stay(ctx context.Context) error { return s.title(s.registrant().Stay(ctx)) }

// Leave removes this session's registration: it can't write any more. The one that holds the reservation stays registered as long as
// others are: the reservation would go with it.
func (s *Session) Leave(ctx context.Context) error {
	if (onTarget{s}).FencesByLogin() { // others wait only for sessions that they find registered
		if err := s.Settle(ctx); err != nil {
			return err
		}
	}
	return s.title(s.registrant().Leave(ctx))
}

// Fence removes every registration of victim's port and returns when none is
// left, and no write of it is executed any more. This session has to have joined.
func (s *Session) Fence(ctx context.Context, victim Port) error {
	return s.FenceListed(ctx, victim, nil)
}

// FenceListed is Fence for a caller that has just read the list of registrations.
func (s *Session) FenceListed(ctx context.Context, victim Port, list []Registration) error {
	err := s.registrant().fenceListed(ctx, victim, list)
	if err == nil {
		s.unsettled.Delete(victim)
	} else if errors.Is(err, errUnsettled) {
		s.unsettled.Store(victim, nil)
	}
	return s.title(err)
}

// title names the volume in a Registrant's own errors. Those of commands have its name already.
func (s *Session) title(err error) error {
	var own *registrantError
	if errors.As(err, &own) {
		return s.named(err)
	}
	return err
}

// registrantError is what a Registrant itself has found.
type registrantError struct{ error }

func (e *registrantError) Unwrap() error { return e.error }

func refusal(format string, args ...any) error { return &registrantError{fmt.Errorf(format, args...)} }

// Join is Session.Join.
func (r Registrant) Join(ctx context.Context) error {
	list, named, err := r.List(ctx)
	if err != nil {
		return err
	}
	if find(list, r.Port()) == nil {
		key := portKey(r.Port())
		if named {
			key = freshKey()
		}
		if err := r.register(ctx, key); err != nil {
			return err
		}
		list = nil // it is from before
	}
	return r.ensure(ctx, list)
}

// Stay is Session.Stay.
func (r Registrant) Stay(ctx context.Context) error {
	list, _, err := r.List(ctx)
	if err != nil {
		return err
	}
	if find(list, r.Port()) == nil {
		return refusal("%w: our registration was removed", ErrFenced)
	}
	return r.ensure(ctx, list)
}

// register registers a key, or removes the port's with 0. Linux's target, as Debian installs it, does so and then fails the command, since
// the folder is missing in which it would keep registrations: so the list counts.
func (r Registrant) register(ctx context.Context, key uint64) error {
	err := r.Register(ctx, key)
	var failed *CommandError
	if !errors.As(err, &failed) || failed.Status != statusCheckCondition {
		return err
	}
	if list, _, e := r.List(ctx); e == nil {
		own := find(list, r.Port())
		if own == nil && key == 0 || own != nil && own.Key == key {
			return nil
		}
	}
	return err
}

// Leave is Session.Leave.
func (r Registrant) Leave(ctx context.Context) error {
	list, _, err := r.List(ctx)
	if err != nil {
		return err
	}
	own := find(list, r.Port())
	if own == nil {
		return nil
	}
	if len(list) > 1 {
		holder, _, err := r.Reservation(ctx)
		if err != nil {
			return err
		}
		if own.Holder || holder == own.Key {
			return nil
		}
	}
	return r.register(ctx, 0)
}

// ensure takes the reservation if nobody holds it. The list that the caller has just read, if any,
// may show that somebody does.
func (r Registrant) ensure(ctx context.Context, listed []Registration) error {
	t, ok := r.Reservations.(onTarget)
	if ok && !t.otherType.Load() && slices.ContainsFunc(listed, func(x Registration) bool { return x.Holder }) {
		return nil
	}
	holder, typ, err := r.Reservation(ctx)
	if err != nil {
		return err
	}
	if holder == 0 && typ == 0 {
		list, _, err := r.List(ctx)
		if err != nil {
			return err
		}
		own := find(list, r.Port())
		if own == nil {
			return refusal("%w: our registration was removed", ErrFenced)
		}
		// Another host may be faster: then the conflict is what we want.
		if err := r.Reserve(ctx, own.Key); err != nil && !errors.Is(err, ErrReservationConflict) {
			return err
		}
		if _, typ, err = r.Reservation(ctx); err != nil {
			return err
		}
	}
	if typ != WriteExclusiveRegistrantsOnly {
		return refusal("somebody holds a reservation of type %d; expected type %d (write exclusive, registrants only)", typ, WriteExclusiveRegistrantsOnly)
	}
	return nil
}

// maxFenceRounds limits the rounds of Fence.
const maxFenceRounds = 16

// Fence is Session.Fence.
//
// # What is under way
//
// A target may have accepted writes of the victim before it removes the registration. Where each
// session has its own task set, PREEMPT AND ABORT ends them. Elsewhere the fence waits for them
// (see awaitVictim), since an abort or a reset during any COMPARE AND WRITE hangs Linux's target.
//
// # Keys
//
// It goes by port and not by key, because keys can't be trusted: istgt
// (20111008) forgets to move the keys when it removes a registration from the
// middle of its list, so that ports end up listed under each other's keys. It
// decides by port who may write, and removes by the key that it lists: so the
// list is read, the key listed for the victim's port is preempted, and the list
// is read again. Fresh keys (Join) keep the listed keys distinct, which is what
// keeps others from being hit. On targets that do it right, this is one PREEMPT.
func (r Registrant) Fence(ctx context.Context, victim Port) error {
	return r.fenceListed(ctx, victim, nil)
}

func (r Registrant) fenceListed(ctx context.Context, victim Port, list []Registration) error {
	if victim.Matches(r.Port()) {
		return refusal("a session can't fence itself")
	}
	return r.fence(ctx, victim, list, func(list []Registration) (own, hit *Registration) {
		return find(list, r.Port()), find(list, victim)
	})
}

// fence is Fence for the registration hit that parties finds, by the one that is this session's own.
// Its first round goes by list, unless that is nil.
func (r Registrant) fence(ctx context.Context, victim Port, list []Registration,
	parties func([]Registration) (own, hit *Registration),
) (err error) {
	var separate bool
	if own, _ := parties(list); own == nil || !own.Bare { // on istgt the answer changes nothing
		if separate, err = r.Separate(ctx); err != nil {
			return err
		}
	}
	aborted, lingers := false, false // whether the newest preemption has ended what the victim had under way, or can't have
	for round := range maxFenceRounds {
		if round > 0 || list == nil {
			if list, _, err = r.List(ctx); err != nil {
				return err
			}
		}
		own, hit := parties(list)
		if own == nil {
			return refusal("%w: our own registration was removed", ErrFenced)
		}
		if hit == nil {
			if err := r.ensure(ctx, list); err != nil { // else a late write could come behind
				return err
			}
			if aborted || own.Bare {
				return nil
			}
			return r.settle(ctx, victim, separate, lingers)
		}
		err = ErrUnsupported
		if separate || own.Bare {
			err = r.Preempt(ctx, own.Key, hit.Key, true)
			aborted = err == nil
		}
		if errors.Is(err, ErrUnsupported) {
			err, lingers = r.Preempt(ctx, own.Key, hit.Key, false), true
		}
		// An unknown outcome shows in the next round, and so does a key that was
		// removed meanwhile.
		if err != nil && !errors.Is(err, ErrUnknownOutcome) && !errors.Is(err, ErrReservationConflict) {
			return err
		}
	}
	return refusal("%s stays registered after %d attempts to preempt it", victim.Initiator, maxFenceRounds)
}

// settle returns when the victim's commands are over. lingers says that it was just preempted
// without an abort; if not, a target that lacks the reset does without.
func (r Registrant) settle(ctx context.Context, victim Port, separate, lingers bool) (err error) {
	if !separate {
		err = r.awaitVictim(ctx, victim, lingers)
	} else {
		for range maxFenceRounds { // a lost connection is no reason not to try again: a reset does no harm twice
			if err = r.ResetUnit(ctx); !errors.Is(err, ErrUnknownOutcome) || ctx.Err() != nil {
				break
			}
		}
		if errors.Is(err, ErrUnsupported) && !lingers {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnsettled, err)
	}
	return nil
}

// freshKey is a random key, never zero.
func freshKey() uint64 {
	var b [8]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(err) // documented never to happen
	}
	return binary.BigEndian.Uint64(b[:]) | 1
}
