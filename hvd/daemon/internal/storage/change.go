package storage

import (
	"context"
	"errors"
	"net/http"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/iscsi"
	"github.com/duet-ft/duet/hvd/volume"
)

// State returns the state of the volume, including a lost connection that no command has noticed
// yet. Once it is "ok", Known succeeds.
func (s *Session) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.state
	if now.Line == "ok" && !s.seen {
		now.Line = unreadLine
	}
	if now.Line == "ok" && s.store.Err != nil {
		if err := s.store.Err(); err != nil {
			now.Line = "no volume: " + api.OneLine(err.Error())
		}
	}
	if s.store.WriteBack != nil && s.store.WriteBack() {
		now.Risk = iscsi.WriteBackRisk
	}
	return now
}

// Known fails while the definitions have never been read.
func (s *Session) Known() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen {
		return nil
	}
	line := s.state.Line
	if line == "ok" {
		line = unreadLine
	}
	return api.Refusef(http.StatusServiceUnavailable, pair.ReasonVolumeLost, "%s", line)
}

// Volume returns the volume, or why there is none.
func (s *Session) Volume() (*volume.Volume, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.volume == nil {
		return nil, api.Refusef(http.StatusServiceUnavailable, pair.ReasonVolumeLost, "%s", s.state.Line)
	}
	return s.volume, nil
}

// Definition reads a VM's definition. An error is an *api.Error.
func (s *Session) Definition(ctx context.Context, vm string) (volume.Definition, error) {
	v, err := s.Volume()
	if err != nil {
		return volume.Definition{}, err
	}
	def, err := v.Definition(ctx, vm)
	return def, Refusal(err)
}

// Blocks returns the blocks of the volume, even if it isn't Duet's.
func (s *Session) Blocks() (volume.Blocks, error) {
	now := s.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.blocks == nil {
		return nil, api.Refusef(http.StatusServiceUnavailable, pair.ReasonVolumeLost, "%s", now.Line)
	}
	return s.blocks, nil
}

// Change calls do if the policy allows it, and once more if this host was fenced meanwhile.
func (s *Session) Change(ctx context.Context, do func(v *volume.Volume) error) error {
	v, err := s.Volume()
	if err == nil {
		err = s.cfg.Gate.Check(ctx, admit.ChangeVolume)
	}
	if err != nil {
		return err
	}
	if err = do(v); errors.Is(err, iscsi.ErrReservationConflict) {
		if err = s.Rejoin(ctx); err == nil {
			err = do(v)
		}
	}
	return Refusal(err)
}

// Changed reads the definitions now, so that the VMs follow a change.
func (s *Session) Changed(ctx context.Context) error {
	v, err := s.Volume()
	if err != nil {
		return err
	}
	return Refusal(s.read(ctx, v))
}

// Rejoin lets this host write again after it was fenced. It cancels its earlier writes first.
func (s *Session) Rejoin(ctx context.Context) error {
	s.cfg.GiveUp(false)
	store := s.joined()
	if store.Stay != nil && errors.Is(store.Stay(ctx), iscsi.ErrFenced) {
		s.cfg.Report.Emit(api.EventVolume, api.ReasonShutOut, "")
	}
	if store.Join == nil {
		return nil
	}
	_, err := store.Join(ctx)
	return err
}

func (s *Session) joined() Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.store
}

// ShutOut calls Store.ShutOut, if there is one.
func (s *Session) ShutOut(ctx context.Context, keeper pair.HostID) error {
	if do := s.joined().ShutOut; do != nil {
		return do(ctx, keeper)
	}
	return nil
}

// ShutOutVM calls Store.ShutOutVM, if there is one.
func (s *Session) ShutOutVM(ctx context.Context, slot int) error {
	if do := s.joined().ShutOutVM; do != nil {
		return do(ctx, slot)
	}
	return nil
}

// Refusal converts an error of the volume to an *api.Error with a fitting status. nil stays nil.
func Refusal(err error) error {
	if err == nil {
		return nil
	}
	var known *api.Error
	if errors.As(err, &known) {
		return known
	}
	for _, m := range refusals {
		if errors.Is(err, m.err) {
			return api.Refusef(m.status, m.reason, "%v", err)
		}
	}
	return api.Errorf(http.StatusServiceUnavailable, "%v", err)
}

// refusals are the errors that are due to the request, or to the state of its VM.
var refusals = []struct {
	err    error
	status int
	reason api.Reason
}{
	{volume.ErrOldFormat, http.StatusConflict, api.ReasonOlderPartner},
	{volume.ErrLocked, http.StatusConflict, api.ReasonLocked},
	{volume.ErrDrafted, http.StatusConflict, api.ReasonDisksBusy},
	{volume.ErrChanged, http.StatusConflict, api.ReasonChangedMeanwhile},
	{volume.ErrFull, http.StatusInsufficientStorage, api.ReasonVolumeFull},
	{volume.ErrNotFound, http.StatusNotFound, api.ReasonNotFound},
	{volume.ErrImage, http.StatusBadRequest, api.ReasonInvalid},
	{volume.ErrNotReady, http.StatusConflict, api.ReasonDisksUnready},
	{define.ErrHeld, http.StatusConflict, api.ReasonDisksBusy},
	{define.ErrNotStopped, http.StatusConflict, api.ReasonNotStopped},
	{volume.ErrExists, http.StatusConflict, api.ReasonExists},
	{volume.ErrName, http.StatusBadRequest, api.ReasonInvalid},
	{volume.ErrInvalid, http.StatusBadRequest, api.ReasonInvalid},
}
