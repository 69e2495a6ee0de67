package storage

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// member keeps the daemon's session registered with the volume's reservation.
type member struct {
	joined    atomic.Bool // whether a new login has to join again
	writeBack atomic.Bool // iscsi.Session.SharesWriteErrors, at the last login
}

// join implements Store.Join.
func (m *member) join(ctx context.Context, s *iscsi.Session) (warning string, err error) {
	if err := s.RequireCompareAndWrite(ctx); err != nil {
		return "", err
	}
	writeBack, err := s.SharesWriteErrors(ctx)
	if err != nil {
		return "", err
	}
	m.writeBack.Store(writeBack)
	err = s.Join(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) {
		return "the volume's target has no persistent reservations, so no VM can be protected", nil
	}
	if err != nil {
		return "", fmt.Errorf("persistent reservation: %w", err)
	}
	return "", nil
}

// errUnregistered ends a session that finds its registration gone after a new login.
var errUnregistered = fmt.Errorf("%w: the target has restarted, or another host took this one for dead", iscsi.ErrFenced)

// rejoin is the session's iscsi.Config.OnReconnect. A session that isn't registered any more ends,
// and so do the writes that were still waiting. That holds after a restart of the target, too:
// another host may have fenced this one since, which leaves no trace there.
func (m *member) rejoin(ctx context.Context, s *iscsi.Session) error {
	if !m.joined.Load() {
		return nil
	}
	in, err := s.Registered(ctx)
	if err == nil && !in {
		err = errUnregistered
	}
	if err != nil && !errors.Is(err, iscsi.ErrUnsupported) {
		return err
	}
	_, err = m.join(ctx, s)
	return err
}

// stay implements Store.Stay.
func (m *member) stay(ctx context.Context, s *iscsi.Session) error {
	err := s.Stay(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) {
		return nil
	}
	return err
}
