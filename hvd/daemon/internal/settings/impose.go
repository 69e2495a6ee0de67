package settings

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// callImpose makes the partner change settings without a trial.
const callImpose = "impose settings"

// imposed is the whole value of the field "mirror" or "volume".
type imposed struct {
	Field string          `json:"field"`
	Value json.RawMessage `json:"value"`
}

func imposing(field string, value any) []imposed {
	b, _ := json.Marshal(value) // Settings have only strings and numbers.
	return []imposed{{field, b}}
}

// impose changes settings of this host without a trial, one after the other.
func (s *Service) impose(_ context.Context, list []imposed) (struct{}, error) {
	facts, had := s.facts(), s.cfg.Loaded.Config().Volume != nil
	return struct{}{}, locked(s.store, func(st *hostset.Store) error {
		if s.ended.Load() {
			return errors.New("the host restarts or shuts down")
		}
		err := st.Meet(s.cfg.Link.PartnerKey())
		for ; err == nil && len(list) > 0; list = list[1:] {
			var diff hostset.Values
			diff, err = st.Impose(list[0].Field, list[0].Value, facts, time.Now())
			s.changed(diff)
			if had && diff.Has("volume") { // The daemon logs in to the new one when it starts.
				s.restartSoon(admit.RevertSettings)
			}
		}
		return err
	})
}

// imposeOnBoth runs impose on both hosts, and returns only this host's error. A partner that misses
// the call adopts the settings when they are next shared.
func (s *Service) imposeOnBoth(ctx context.Context, list []imposed) error {
	_, err := s.impose(ctx, list)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, link.SlowCall)
		defer cancel()
		_, _ = link.Call[struct{}](ctx, s.cfg.Link, callImpose, list)
	}
	return err
}

// UseVolume makes v the volume of both hosts. If they had another one, their daemons restart. An
// external volume ends the mirror; its disks stay as they are.
func (s *Service) UseVolume(ctx context.Context, v *hostcfg.Volume) error {
	list := imposing("volume", v)
	if !v.IsMirror() {
		list = append(list, imposing("mirror", nil)...)
	}
	return s.imposeOnBoth(ctx, list)
}

// UseMirror sets the mirror of both hosts, or removes it for nil.
func (s *Service) UseMirror(ctx context.Context, m *hostcfg.Mirror) error {
	if m == nil {
		return s.imposeOnBoth(ctx, imposing("mirror", nil))
	}
	return s.imposeOnBoth(ctx, imposing("mirror", m))
}

// CheckMirror returns the settings of a mirror as UseMirror would store them.
func (s *Service) CheckMirror(m *hostcfg.Mirror) (checked *hostcfg.Mirror, err error) {
	facts := s.facts()
	if err := locked(s.store, func(st *hostset.Store) error {
		values, err := st.Replaced("mirror", m, facts)
		if err != nil {
			return err
		}
		cfg, err := values.Config()
		if err == nil {
			checked = cfg.Mirror
		}
		return err
	}); err != nil {
		return nil, invalid(err)
	}
	return checked, nil
}
