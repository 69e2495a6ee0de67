package storage

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/duet-ft/duet/hvd/iscsi"
)

// member keeps the right of the daemon's session to write to the volume.
type member struct {
	joined atomic.Bool // set before the session is used by more than one goroutine, and read when it has to log in again
	// generation is the target's count of changes to its registrations, when this session looked last. A target that has started again begins at 0.
	generation atomic.Uint32
	writeBack  atomic.Bool // iscsi.Session.SharesWriteErrors, at the last login
}

// join gets the session the right to write. warning says what the target lacks, or is empty.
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
	if err == nil {
		err = m.look(ctx, s)
	}
	if err != nil {
		return "", fmt.Errorf("persistent reservation: %w", err)
	}
	return "", nil
}

// look notes the generation.
func (m *member) look(ctx context.Context, s *iscsi.Session) error {
	_, generation, err := s.Registrations(ctx)
	if err == nil {
		m.generation.Store(generation)
	}
	return err
}

// rejoin is the session's iscsi.Config.OnReconnect. If the target has forgotten the session, it joins again. If another host has shut it out, the session
// ends, and so do the writes that were still waiting.
func (m *member) rejoin(ctx context.Context, s *iscsi.Session) error {
	if !m.joined.Load() {
		return nil
	}
	in, err := s.Registered(ctx)
	if err == nil && !in {
		err = m.forgotten(ctx, s)
	}
	if err != nil && !errors.Is(err, iscsi.ErrUnsupported) {
		return err
	}
	_, err = m.join(ctx, s)
	return err
}

// forgotten fails with ErrFenced if the target hasn't started again since this session looked last: then another host has removed the session's
// registration. It gives the same answer until the session joins again.
func (m *member) forgotten(ctx context.Context, s *iscsi.Session) error {
	_, generation, err := s.Registrations(ctx)
	if err == nil && generation >= m.generation.Load() {
		err = fmt.Errorf("%w: another host took this one for dead", iscsi.ErrFenced)
	}
	return err
}

// stay makes sure that the volume is reserved, and that this session may write.
func (m *member) stay(ctx context.Context, s *iscsi.Session) error {
	err := s.Stay(ctx)
	if errors.Is(err, iscsi.ErrUnsupported) {
		return nil
	}
	if err == nil {
		err = m.look(ctx, s)
	}
	return err
}
