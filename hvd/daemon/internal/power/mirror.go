package power

import (
	"context"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	// leaveLimit bounds the handover of the mirror before the host powers off.
	leaveLimit = 15 * time.Second
	// parkLimit bounds a request that the mirror's process answers from memory.
	parkLimit = 2 * time.Second
)

// Mirror is this host's half of a mirrored volume, as in package mirrorctl.
type Mirror interface {
	Leave(context.Context) error
	Park(ctx context.Context, on bool) error
}

// leaveMirror hands the volume over, and reports whether the host may power off. If both hosts shut
// down, the mirror is parked instead, so that the disks stay paired and need no resync.
func (s *Service) leaveMirror(ctx context.Context) bool {
	if s.cfg.Settings().Mirror == nil {
		return true
	}
	session := s.cfg.Link.State()
	s.mu.Lock()
	own, partner := s.machine.State, s.recent(session)
	s.mu.Unlock()
	if s.mirrorParked.Load() || own.Parked && partner != nil && partner.Going() && partner.Parked && len(partner.Guests) == 0 {
		s.parkMirror(ctx, true)
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	err := s.cfg.Mirror.Leave(ctx)
	if err == nil {
		return true
	}
	s.cfg.Report.LogChange("leave", api.OneLine(err.Error()))
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Reason == api.ReasonOnlyCopy {
		return own.TakesVolume // Otherwise the next step calls it off, or stops the VMs.
	}
	return own.Pair || own.Force || own.Battery
}

// parkMirror sets whether the mirror expects the partner to go, and doesn't treat that as a
// failure.
func (s *Service) parkMirror(ctx context.Context, on bool) {
	if s.cfg.Settings().Mirror == nil || s.mirrorParked.Load() == on {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, parkLimit)
	defer cancel()
	if s.cfg.Mirror.Park(ctx, on) == nil { // A failure costs only a resync.
		s.mirrorParked.Store(on)
	}
}
