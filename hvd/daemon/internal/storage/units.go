package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/survey"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// discoverLimit ends a discovery in time to answer with what it has found.
const discoverLimit = time.Minute

// ParseVolume reads the object "volume" of host.json on top of defaults.
func ParseVolume(defaults hostset.Values, text []byte) (*hostcfg.Volume, error) {
	v, err := defaults.Patched(fmt.Appendf(nil, `{"volume": %s}`, text))
	if err != nil {
		return nil, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	cfg, err := v.Config()
	if err == nil && cfg.Volume == nil {
		err = errors.New(`the body must be such as {"portal": "192.0.2.5", "target": "iqn.2026-01.example:duet"}`)
	}
	if err != nil {
		return nil, api.Errorf(http.StatusBadRequest, "%v", err)
	}
	return cfg.Volume, nil
}

// DiscoverUnits implements ops.DiscoverUnits.
func (s *Service) DiscoverUnits(ctx context.Context, text json.RawMessage) ([]api.Unit, error) {
	v, err := ParseVolume(hostset.Values{"volume.target": `"iqn.any"`}, text)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, discoverLimit)
	defer cancel()
	s.visiting.Lock()
	defer s.visiting.Unlock()
	units, err := Discover(ctx, Login{Volume: *v, Host: s.cfg.Name, Aside: true})
	return units, Refusal(err)
}

// Visit logs in to a unit as the host of that name, beside the daemon's own session.
func (s *Service) Visit(ctx context.Context, v *hostcfg.Volume, host string, do func(volume.Blocks) error) error {
	s.visiting.Lock()
	defer s.visiting.Unlock()
	store, err := s.cfg.Open(ctx, Login{Volume: *v, Host: host, Aside: true})
	if err != nil {
		return Refusal(err)
	}
	defer store.Close()
	return Refusal(do(store.Blocks))
}

// CheckUnit implements ops.CheckUnit.
func (s *Service) CheckUnit(ctx context.Context, text json.RawMessage) (api.UnitCheck, error) {
	return s.checkUnit(ctx, text, false)
}

// FormatUnit implements ops.FormatUnit.
func (s *Service) FormatUnit(ctx context.Context, text json.RawMessage) (api.UnitCheck, error) {
	return s.checkUnit(ctx, text, true)
}

func (s *Service) checkUnit(ctx context.Context, text []byte, format bool) (check api.UnitCheck, err error) {
	v, err := ParseVolume(nil, text)
	if err != nil {
		return check, err
	}
	err = s.Visit(ctx, v, s.cfg.Name, func(b volume.Blocks) (err error) {
		if format {
			if err := volume.Format(ctx, b); err != nil {
				return api.Refusef(http.StatusConflict, api.ReasonInvalid, "%v", err)
			}
		}
		var foreign error
		check.Content = api.ContentDuet
		if _, err := volume.Open(ctx, b); errors.Is(err, volume.ErrNotDuet) {
			check.Content, foreign = api.ContentEmpty, volume.Vacant(ctx, b)
		}
		surveyor := survey.Surveyor{Empty: check.Content == api.ContentEmpty && foreign == nil}
		check.Report, err = surveyor.Report(ctx, b, s.hosts())
		if foreign != nil {
			check.Content, check.Verdict = api.ContentForeign, api.OneLine(foreign.Error())
		}
		return err
	})
	return check, err
}

// UnitName identifies a LUN without its address, which may change.
func UnitName(v *hostcfg.Volume) string {
	return fmt.Sprintf("%s LUN %d", strings.ToLower(v.Target), v.LUN)
}

// Try checks that this host could use the volume in next, and returns a note for the user. With
// bothHosts, the target must accept the same CHAP secret for the partner's initiator names.
func (s *Service) Try(ctx context.Context, next *hostcfg.Config, bothHosts bool) (note string, err error) {
	ctx, cancel := context.WithTimeout(ctx, ProbeLimit)
	defer cancel()
	err = s.Visit(ctx, next.Volume, next.Name, func(b volume.Blocks) error {
		v, err := volume.Open(ctx, b)
		if errors.Is(err, volume.ErrNotDuet) {
			return fmt.Errorf("%w: duet volume format does that, if it's empty", err)
		}
		if err != nil {
			return err
		}
		if name := s.RefusedName(ctx, b, bothHosts); name != "" {
			return fmt.Errorf("the target refuses this CHAP secret for %s, and both hosts need the same one", name)
		}
		// An unchanged unit needs no proof by a nonce, which it may be too full to store.
		if was, now := s.cfg.Settings().Volume, next.Volume; was != nil && was.Portal == now.Portal && was.Target == now.Target && was.LUN == now.LUN {
			return nil
		}
		s.Refresh(ctx)
		verdict, err := s.Ledger.Compare(ctx, v, UnitAddress(next.Volume), nil)
		switch {
		case err != nil:
			return err
		case verdict.Outdated != nil:
			note = status.Lower(verdict.Outdated.Text) + "; no VM starts on it without duet volume accept"
		case !verdict.Known:
			note = "neither host remembers this volume, so Duet can't check that it has the VMs' last writes"
		}
		return s.Sharing.mayUse(ctx, v, verdict.Outdated, s.Ledger.Refusal() != nil)
	})
	return note, err
}
