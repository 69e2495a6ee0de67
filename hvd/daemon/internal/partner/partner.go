// Package partner is this host's relation to the other one. It finds the other host and pairs with
// it, remembers what that host's release can do, reports its conditions to the admission policy,
// and forwards operations to it. Package link has the session between the two.
package partner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/system"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// ServiceConfig is what a Service needs.
type ServiceConfig struct {
	HostJSON string
	Identity *system.Identity
	Settings func() *hostcfg.Config
	// Reload reads the settings again, after pairing has changed their files.
	Reload func() error
	// MarkNew makes this host inherit the settings that it lacks from its next partner.
	MarkNew func() error
	// WakeVolume makes the volume's session read the settings again.
	WakeVolume func()
	// ReleaseStays is false while an update of this host is on trial.
	ReleaseStays func() bool
	// Host returns the answer to a change of the pairing.
	Host func(context.Context) api.Host
	NICs func() []checkup.NIC

	Fleet  Fleet
	Gate   *admit.Gate
	Link   *link.Link
	Report *journal.Reporter
}

// Fleet is the VMs' processes, as in package fleet.
type Fleet interface {
	Introduce(context.Context)
	Pressed(vm string, at *time.Time)
}

// Service manages one host's pairing. Its methods may be called concurrently.
type Service struct {
	cfg  ServiceConfig
	name string
	// Search looks for the other host. The caller runs it.
	Search *Search

	storing sync.Mutex // held while the file about the partner changes
}

// NewService registers the operations and the partner's conditions.
func NewService(cfg ServiceConfig, t ops.Table) (s *Service, err error) {
	s = &Service{cfg: cfg, name: cfg.Identity.Name}
	cfg.Gate.Watch(s.sense, admit.NoKey, admit.NoPartner, admit.PartnerUp, admit.PartnerDown, admit.PartnerDrained,
		admit.PartnerUnfit, admit.PartnerRuns, admit.PartnerResident)
	cfg.Gate.Watch(s.senseRelease, admit.PartnerBefore030)
	ops.PairHost.Register(t, s.Pair)
	ops.UnpairHost.Register(t, s.Unpair)
	link.Serve(cfg.Link, callRename, s.renamePeer)
	s.Search, err = newSearch(searchConfig{
		Name: s.name, Key: cfg.Identity.Key, NICs: s.cabled, Settings: s.offer, Pin: s.Pin, Forbidden: s.forbidden,
		HasPeer: func() bool { return cfg.Settings().Peer != nil },
		Log:     func(reason api.Reason, values ...any) { cfg.Report.Emit(api.EventPartner, reason, "", values...) },
	})
	return s, err
}

func (s *Service) sense(_ context.Context, _ string, f admit.Facts) {
	f.Describe(admit.NoKey, s.cfg.Identity.KeyProblem)
	state := s.cfg.Link.State()
	f.Set(admit.PartnerUp, state.Up())
	switch p := state.Partner; {
	case s.cfg.Settings().Peer == nil:
		f.Set(admit.NoPartner, true)
	case !state.Up() || p == nil:
		f[admit.PartnerDown] = state.Session
	default:
		f.Set(admit.PartnerDrained, p.Drained)
	}
	if fitness.Worse(s.cfg.Link.OwnFitness(), state.Fitness) {
		f[admit.PartnerUnfit] = state.Fitness.Why
	}
	// What the partner reported last still counts if it is down, since it may only be cut off.
	if p := state.Partner; p != nil {
		f.Set(admit.PartnerRuns, slices.ContainsFunc(p.VMs, func(c api.Copy) bool { return c.Live }))
		f.Set(admit.PartnerResident, slices.ContainsFunc(p.VMs, func(c api.Copy) bool { return c.Live || c.Role == "secondary" }))
	}
}
