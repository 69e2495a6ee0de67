package daemon

import (
	"context"
	"strings"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
)

// callProfile asks for the partner's hostset.Profile. Its argument says whether the caller is new.
const callProfile = "settings profile"

func (d *configurer) profile(offer bool) hostset.Profile {
	return withStore(d, func(s *hostset.Store) hostset.Profile { return s.Profile(offer) })
}

// compare returns the settings in which the hosts differ, after a new host has taken what it lacks.
func (d *configurer) compare(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	isNew := withStore(d, func(s *hostset.Store) bool { return s.New })
	theirs, err := link.Call[hostset.Profile](ctx, d.link, callProfile, isNew)
	if err != nil { // the partner is gone, or runs 0.2.0
		return nil
	}
	if isNew && !d.updateOnTrial(ctx) {
		d.takeOver(ctx, func(s *hostset.Store, f hostset.Facts) (hostset.Values, error) { return s.Inherit(theirs.Offer, f) })
	}
	if err := withStore(d, func(s *hostset.Store) error { return s.RememberUPS(theirs) }); err != nil {
		d.report.LogChange("partner's UPS", "settings: "+api.OneLine(err.Error()))
	}
	return hostset.Differences(d.name, d.profile(false), d.link.Partner(), theirs)
}

// unlike returns the status's warning, if the hosts differ.
func (d *configurer) unlike() []api.Component {
	list := d.differences.Load()
	if list == nil || len(*list) == 0 || !d.link.State().Up() {
		return nil
	}
	return []api.Component{{
		Kind: api.ComponentSettings, State: api.StateWarning, Reason: api.ReasonSettingsDiffer,
		Text: api.OneLine("The hosts differ in " + strings.Join(*list, ", ")),
		Fix:  "Set them alike: duet host set HOST FIELD=VALUE. To keep a difference, set the present value with --this-host-only",
	}}
}
