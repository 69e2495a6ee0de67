package iscsi

import (
	"context"
	"errors"
	"fmt"
)

// A target executes what it was sent by one portal group also after the session has logged in to another group. Arrays have one group for each
// controller.

// rejoin prepares a new connection for the commands that wait.
func (s *Session) rejoin(c *conn) error {
	ctx := withConn(s.ctx, c)
	s.mu.Lock()
	same := s.sameGroup(c.p.portalGroup, s.portal)
	s.mu.Unlock()
	if !same {
		if err := s.leaveGroup(ctx); err != nil {
			return err
		}
		s.mu.Lock()
		s.home, s.group = s.portal, c.p.portalGroup
		s.mu.Unlock()
	}
	if s.cfg.OnReconnect == nil {
		return nil
	}
	return s.cfg.OnReconnect(ctx, s)
}

// sameGroup says whether a login is by the same portal group as the connection before it: then the login has ended what that had under way. If a
// target doesn't tell its groups, only the same portal counts as the same group. s.mu is held.
func (s *Session) sameGroup(group, portal int) bool {
	return group == s.group && (group != unknownGroup || portal == s.home)
}

// leaveGroup returns when the target executes no command any more that this session has sent to its former portal group; ctx carries the
// new connection, by another group. It preempts the session's registration for the former group, as if that were a host to be fenced: the old
// controller refuses commands that it has yet to read, and has ended those that it had taken. Where that can't be done, a login to the old portal
// ends them.
func (s *Session) leaveGroup(ctx context.Context) error {
	if !s.wrote.Load() {
		return nil
	}
	err := s.succeed(ctx)
	if err == nil || !errors.Is(err, errShared) {
		return lasting(err)
	}
	s.mu.Lock()
	old := s.cfg.portals()[s.home]
	group := s.group
	s.mu.Unlock()
	got, e := replace(ctx, s.cfg, old)
	if e == nil && (got != group || got == unknownGroup) {
		e = errors.New("it is of another portal group now")
	}
	if e != nil {
		return fmt.Errorf("this portal is of another portal group than %s, and what the target had taken there may still be executed: %w; %s: %w", old, err, old, e)
	}
	return nil
}

// lasting keeps an error from ending the session for good: Config.OnReconnect decides whether another host has taken over.
func lasting(err error) error {
	if errors.Is(err, ErrFenced) || errors.Is(err, ErrReservationConflict) {
		return errors.New(err.Error())
	}
	return err
}

// errShared says that the target has one registration for all portal groups by which an initiator logs in.
var errShared = errors.New("the target doesn't tell this session's registrations by portal group")

// succeed replaces the registration that the session has for another portal group by one for this connection. If the session has none at all
// and the volume is reserved, the target refuses all its writes anyway, and there is nothing to do.
func (s *Session) succeed(ctx context.Context) error {
	switch replaced, err := s.adopt(ctx); {
	case err != nil || replaced:
		return err
	case s.apart.Load(): // an earlier connection has preempted the old one, and was lost then
		return s.registrant().succeed(ctx)
	}
	switch in, err := s.Registered(ctx); {
	case err != nil:
		return err
	case in:
		return errShared
	}
	_, typ, err := s.Reservation(ctx)
	if err == nil && typ != WriteExclusiveRegistrantsOnly {
		err = errShared
	}
	return err
}

// adopt replaces registrations that this session's port has for another portal group, of this process or of one before, if there are any.
func (s *Session) adopt(ctx context.Context) (replaced bool, err error) {
	r := s.registrant()
	list, named, err := r.List(ctx)
	if err != nil {
		if errors.Is(err, ErrUnsupported) {
			err = errShared
		}
		return false, err
	}
	for _, x := range list {
		if !named || x.Bare || !x.is(r.Port()) || x.Port.AnyISID && !r.Port().AnyISID { // the last: it may be another session's
			continue
		}
		here, err := s.registeredHere(ctx, x.Key)
		if err != nil {
			return false, err
		}
		if !here {
			s.apart.Store(true)
			return true, r.succeed(ctx)
		}
	}
	return false, nil
}

// registeredHere says whether one of this session's keys is for the portal group that it uses now: the target takes a key from a registered
// port only (SPC-4, table 49).
func (s *Session) registeredHere(ctx context.Context, key uint64) (bool, error) {
	err := s.reserveOut(ctx, "REGISTER", actionRegister, reserveParameters(key, key, !s.noPersist.Load()))
	if errors.Is(err, ErrReservationConflict) {
		return false, nil
	}
	err = refused(err) // the target looks at the key first, so with any other error the key was right
	return err == nil, err
}

// succeed registers a port by another portal group than before, and preempts what it had registered there.
func (r Registrant) succeed(ctx context.Context) error {
	key := freshKey()
	if err := r.register(ctx, key); err != nil {
		return err
	}
	return r.fence(ctx, r.Port(), nil, func(list []Registration) (own, hit *Registration) {
		for i, x := range list {
			switch {
			case x.Key == key:
				own = &list[i]
			case x.is(r.Port()):
				hit = &list[i]
			}
		}
		return own, hit
	})
}
