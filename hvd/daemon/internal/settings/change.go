package settings

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/ops"
)

func invalid(err error) error { return api.Errorf(http.StatusBadRequest, "%v", err) }

// patch implements ops.ChangeSettings.
func (s *Service) patch(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
	facts := s.facts()
	var p hostset.Plan
	plan := func(st *hostset.Store) (err error) {
		if err := s.cfg.Gate.Check(ctx, admit.ChangeSettings); err != nil {
			return err
		}
		switch p, err = st.Plan(r.Patch, facts); {
		case errors.Is(err, hostset.ErrOnTrial):
			return cmp.Or(s.cfg.Gate.Check(ctx, admit.StageSettings), err)
		case err != nil:
			return invalid(err)
		}
		return nil
	}
	if err := locked(s.store, plan); err != nil {
		return api.Settings{}, err
	}
	volumeNote, err := s.check(ctx, p, r.Alone)
	if err != nil {
		return api.Settings{}, err
	}
	if r.DryRun {
		out := s.describe(&p, "")
		out.VolumeNote = volumeNote
		if answer := s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.ApplySettings}); p.Stages() && answer.Err() == nil {
			appliesByItself(&out, answer.Waits())
		}
		return out, nil
	}
	announce := func(name string) error {
		if !p.Changed.Has("name") {
			return nil
		}
		return s.cfg.AnnounceName(ctx, name)
	}
	if err := announce(p.Next.Text("name")); err != nil {
		return api.Settings{}, err
	}
	hasVolume := s.cfg.Volume.State().Line == "ok"
	terms := hostset.Terms{
		Alone: r.Alone, NeedsVolume: p.Next.Has("volume") && (p.Staged.Has("volume") || hasVolume),
		Worked: s.cfg.Link.State().Up() && hasVolume,
	}
	if err := locked(s.store, func(st *hostset.Store) error {
		if err := plan(st); err != nil { // The check ran unlocked, so the plan may be stale.
			return err
		}
		err := errors.Join(st.Meet(s.cfg.Link.PartnerKey()), st.Commit(p, terms, facts.Now))
		if err == nil {
			s.changed(p.Changed)
		}
		return err
	}); err != nil {
		return api.Settings{}, errors.Join(err, announce(s.cfg.Name))
	}
	out := s.describe(nil, s.spread(ctx, p, r.Alone))
	out.Changed, out.VolumeNote = p.Changed.Paths(), volumeNote
	return out, nil
}

// spread passes a stored change to the partner and applies it here. It returns a note for the user.
func (s *Service) spread(ctx context.Context, p hostset.Plan, alone bool) (note string) {
	if p.Given.Has(hostset.Shared...) && !alone && !p.Changed.Has("name") {
		note = s.shareNow(ctx)
	}
	problem, _ := s.cfg.Loaded.Problems()
	damaged := strings.HasPrefix(problem, "host.json") && len(p.Changed) > 0
	if damaged {
		note = "host.json was damaged. It is kept as host.json.damaged: set again what else it had"
	}
	if p.Stages() || damaged {
		s.apply(ctx)
	}
	return note
}

// requests returns the questions to the admission policy for a change.
func requests(p hostset.Plan) (list []admit.Request) {
	add := func(applies bool, a admit.Action, subject string) {
		if applies {
			list = append(list, admit.Request{Action: a, Subject: subject})
		}
	}
	add(p.Stages(), admit.StageSettings, "")
	add(p.Changed.Has("ups"), admit.SetUPS, "")
	add(p.Changed["backup.no_verify"] == "true", admit.SetNewField, "backup.no_verify")
	add(p.Changed.Has("name"), admit.RenameHost, "")
	add(p.Changed.Has(hostset.Proxy) && p.Next.Has(hostset.Proxy), admit.SetNewField, hostset.Proxy)
	return list
}

// check fails for a well-formed change that isn't admitted, or leads to a volume that doesn't work.
// note is a remark on that volume for the user.
func (s *Service) check(ctx context.Context, p hostset.Plan, alone bool) (note string, err error) {
	cfg, err := p.Next.Config()
	if err != nil {
		return "", err
	}
	for _, r := range requests(p) {
		if err := s.cfg.Gate.Ask(ctx, r).Err(); err != nil {
			return "", err
		}
	}
	switch {
	case p.Changed.Has("mirror") && cfg.Mirror != nil: // An unused mirror may still be removed.
		return "", invalid(errors.New("mirror is set by duet volume mirror and duet volume witness, or adopted by duet volume use mirror"))
	case cfg.Volume == nil || !p.Changed.Has("volume") && !(p.Changed.Has("name") && s.cfg.Volume.State().Line == "ok"):
		return "", nil
	case p.Staged.HasNetwork(): // The trial checks the volume, whose route may not exist yet.
		return "", nil
	}
	note, err = s.cfg.Storage.Try(ctx, cfg, p.Live.Has("volume") && s.cfg.Loaded.Config().Volume != nil && !alone)
	if err != nil {
		return "", api.Refusef(http.StatusConflict, api.ReasonInvalid, "nothing is changed, as the host couldn't use the volume: %v", err)
	}
	return note, nil
}

// changed applies the settings that need no restart. The caller has locked the store.
func (s *Service) changed(diff hostset.Values) {
	if len(diff) == 0 {
		return
	}
	s.cfg.Report.Emit(api.EventCommand, api.ReasonSettingsChanged, "", "settings", strings.Join(diff.Paths(), ", "))
	if err := s.cfg.Loaded.Reload(); err != nil {
		s.cfg.Report.Log(err.Error())
	}
	s.cfg.Changed(diff)
	s.cfg.Volume.Wake()
}
