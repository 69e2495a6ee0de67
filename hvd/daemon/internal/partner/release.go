package partner

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// Learned implements link.Host. It stores what the partner's release can do, because the VMs'
// processes need that also while the partner is down.
func (s *Service) Learned(now api.Partner) {
	for _, c := range now.VMs {
		if c.Live {
			s.cfg.Fleet.Pressed(c.Name, c.PowerButton)
		}
	}
	peer := s.cfg.Settings().Peer
	if peer == nil {
		return
	}
	can := AbilitiesOf(now)
	at := hostcfg.Station{MAC: now.MAC, Addresses: slices.Concat(now.Addresses, now.LinkLocal)}
	// The comparison is with the file, so that a write that has failed is tried again.
	stored := hostcfg.PartnerStation(s.cfg.HostJSON, peer)
	if hostcfg.PartnerAbilities(s.cfg.HostJSON, peer, can) == can && stored.MAC == at.MAC && slices.Equal(stored.Addresses, at.Addresses) {
		return
	}
	if err := hostcfg.StorePartnerAt(s.cfg.HostJSON, *peer, can, at); err != nil {
		// The cause lacks the temporary file's name, which would make each line a new one.
		cause := cmp.Or(errors.Unwrap(err), err)
		s.cfg.Report.LogChange("partner's abilities", "what the partner's release can do isn't kept: "+api.OneLine(cause.Error()))
	}
}

// AbilitiesOf returns what the release of a partner can do.
func AbilitiesOf(p api.Partner) hostcfg.Abilities {
	return hostcfg.Abilities{
		Names: p.Names, Machine: p.Machine, Jails: p.Jails, CPUs: p.CPUs, Features: p.Features,
		Extents: p.Extents, Definitions: p.Definitions,
	}
}

// stored returns what the partner's release can do. Without a partner, that is everything.
func (s *Service) stored() hostcfg.Abilities {
	all := hostcfg.Abilities{CPUs: volume.MaxCPUs, Definitions: volume.NewestVersion}
	return hostcfg.PartnerAbilities(s.cfg.HostJSON, s.cfg.Settings().Peer, all)
}

// Abilities returns what both hosts can do, even after a rollback. A host whose update is on
// trial may return to a release that can't read the newest definitions.
func (s *Service) Abilities() hostcfg.Abilities {
	can := s.stored()
	if !s.cfg.ReleaseStays() {
		can.Definitions = 0
	}
	return can
}

// Extents reports whether both hosts read definitions of version 6, even after a rollback.
func (s *Service) Extents() bool {
	return s.cfg.ReleaseStays() && hostcfg.PartnerAbilities(s.cfg.HostJSON, s.cfg.Settings().Peer, hostcfg.Abilities{Extents: true}).Extents
}

// senseRelease prefers the partner's own report, in case the file couldn't be written.
func (s *Service) senseRelease(_ context.Context, _ string, f admit.Facts) {
	if p := s.cfg.Link.State().Partner; p != nil {
		f.Set(admit.PartnerBefore030, !p.Mirrors)
	} else {
		f.Set(admit.PartnerBefore030, s.stored().Definitions == 0)
	}
}
