package settings

import (
	"context"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
)

// callProfile asks for the partner's hostset.Profile. Its argument is true if the caller is new.
const callProfile = "settings profile"

func (s *Service) profile(offer bool) hostset.Profile {
	return locked(s.store, func(st *hostset.Store) hostset.Profile { return st.Profile(offer) })
}

// compare returns the settings in which the hosts differ, once a new host has inherited what it
// lacks.
func (s *Service) compare(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, link.SlowCall)
	defer cancel()
	isNew := locked(s.store, func(st *hostset.Store) bool { return st.New })
	theirs, err := link.Call[hostset.Profile](ctx, s.cfg.Link, callProfile, isNew)
	if err != nil { // The partner is gone, or runs 0.2.0.
		return nil
	}
	// Inherited settings may include a UPS, or need a restart.
	if isNew && s.cfg.Gate.Check(ctx, admit.SetUPS) == nil {
		s.takeOver(ctx, func(st *hostset.Store, f hostset.Facts) (hostset.Values, error) { return st.Inherit(theirs.Offer, f) })
	}
	if err := locked(s.store, func(st *hostset.Store) error { return st.RememberUPS(theirs) }); err != nil {
		s.cfg.Report.LogChange("partner's UPS", "settings: "+api.OneLine(err.Error()))
	}
	return hostset.Differences(s.cfg.Name, s.profile(false), s.cfg.Link.Partner(), theirs)
}

// Differences returns a warning for the status if the hosts' settings differ.
func (s *Service) Differences() []api.Component {
	list := s.differences.Load()
	if list == nil || len(*list) == 0 || !s.cfg.Link.State().Up() {
		return nil
	}
	return []api.Component{{
		Kind: api.ComponentSettings, State: api.StateWarning, Reason: api.ReasonSettingsDiffer,
		Text: api.OneLine("The hosts differ in " + strings.Join(*list, ", ")),
		Fix:  "Set them alike: duet host set HOST FIELD=VALUE. To keep a difference, set the present value with --this-host-only",
	}}
}
