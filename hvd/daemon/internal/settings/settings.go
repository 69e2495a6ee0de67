// Package settings reads and changes a host's settings, and keeps those of the pair the same on
// both hosts. Package hostset decides what a change means, and stores it.
//
// Some settings apply at once. The others are staged, and apply when the daemon restarts
// (restart.go). A change of network or storage is then on trial, and is undone unless a user
// confirms it (trial.go).
package settings

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// Config is what a Service needs.
type Config struct {
	Name   string // of this host
	Poll   time.Duration
	Loaded *Loaded
	Store  *Store
	// Changed is called with the settings that have just changed, while the Store is locked.
	Changed func(hostset.Values)
	// AnnounceName sends this host's new name to the partner.
	AnnounceName func(ctx context.Context, name string) error
	// Restart asks the updater to restart the host, after its VMs have left.
	Restart func(context.Context) error
	Drained func() bool
	// NICs are the host's network interfaces, and Addresses those of its API.
	NICs      func() []checkup.NIC
	Addresses func() []string
	// Definitions returns the definitions of all VMs.
	Definitions func() []volume.Definition

	Volume  *storage.Session
	Storage *storage.Service
	Gate    *admit.Gate
	Link    *link.Link
	Report  *journal.Reporter
}

// Service manages one host's settings. Its methods may be called concurrently.
type Service struct {
	cfg   Config
	store *Store

	restart     chan admit.Action // from restartSoon to awaitRestart
	restarting  atomic.Bool
	ended       atomic.Bool              // set when Run returns
	differences atomic.Pointer[[]string] // the last result of compare
	following   sync.RWMutex             // keeps keepExclusions out of Renaming
}

// New registers the operations, the partner's calls and the conditions.
func New(cfg Config, t ops.Table) *Service {
	s := &Service{cfg: cfg, store: cfg.Store, restart: make(chan admit.Action, 1)}
	cfg.Gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		f.Set(admit.SettingsTrial, s.store.OnTrial())
		f.Set(admit.SettingsApply, s.Restarting() || s.ended.Load())
	}, admit.SettingsTrial, admit.SettingsApply)
	ops.RegisterSettings(t, s.Configure)
	link.Serve(cfg.Link, callShared, func(ctx context.Context, theirs map[string]hostset.Entry) (sharedReply, error) {
		note := s.adoptShared(ctx, theirs)
		return sharedReply{Note: note, Entries: s.sharedEntries(ctx)}, nil
	})
	link.Serve(cfg.Link, callImpose, s.impose)
	link.Serve(cfg.Link, callProfile, func(_ context.Context, offer bool) (hostset.Profile, error) { return s.profile(offer), nil })
	s.reportUndone(s.store.undone)
	s.store.undone = nil
	return s
}

// Run watches host.json and the trial, and syncs with the partner, until ctx ends. It calls restart
// when the daemon has to start again with other settings.
func (s *Service) Run(ctx context.Context, restart func()) {
	var all sync.WaitGroup
	all.Go(func() { s.watchFile(ctx) })
	all.Go(func() { s.keepShared(ctx) })
	all.Go(func() { s.keepExclusions(ctx) })
	all.Go(func() { s.watchTrial(ctx) })
	if s.awaitRestart(ctx) {
		restart()
	}
	all.Wait()
	// A partner's call can outlive the daemon's instance, and the next one wouldn't notice its
	// change. Taking the lock waits for a change that is under way.
	locked(s.store, func(*hostset.Store) bool { return s.ended.Swap(true) })
}

// Configure carries out any of the operations on settings.
func (s *Service) Configure(ctx context.Context, r ops.SettingsRequest) (api.Settings, error) {
	var err error
	note := ""
	switch r.Action {
	case "get":
	case "patch":
		return s.patch(ctx, r)
	case "confirm":
		if err = s.confirmForUser(ctx); err == nil {
			note = s.shareNow(ctx)
		}
	case "undo":
		err = s.undo(ctx)
	case "restart":
		err = s.restartToApply(ctx)
	default:
		err = api.Errorf(http.StatusNotImplemented, "settings: no action %.40q", r.Action)
	}
	if err != nil {
		return api.Settings{}, err
	}
	return s.describe(nil, note), nil
}

// describe returns the settings. With a plan, it returns them as they would be after it.
func (s *Service) describe(p *hostset.Plan, note string) api.Settings {
	out := locked(s.store, func(st *hostset.Store) api.Settings { return st.Describe(p, time.Now()) })
	out.Host, out.Ports, out.Addresses, out.Note = s.cfg.Name, s.ports(), append([]string{}, s.cfg.Addresses()...), note
	if waits := s.waits(); s.Restarting() || waits != "" && (p == nil || len(p.Staged) > 0) {
		appliesByItself(&out, waits)
	}
	return out
}

// appliesByItself corrects a description for a host that needs no restart by a user, because its
// daemon restarts now, or when the work in waits has ended.
func appliesByItself(out *api.Settings, waits string) {
	out.Restart, out.Waits = nil, waits
	if out.Unconfirmed != nil && waits == "" {
		out.Unconfirmed.SecondsLeft = new(int(api.ConfirmWithin.Seconds()))
	}
}

func (s *Service) ports() []api.NetworkPort {
	ports := []api.NetworkPort{}
	for _, n := range s.cfg.NICs() {
		ports = append(ports, api.NetworkPort{Name: n.Name, MAC: n.MAC, Carrier: n.Carrier, Use: n.Use})
	}
	return ports
}

// facts returns what hostset checks new settings against.
func (s *Service) facts() hostset.Facts {
	f := hostset.Facts{Now: time.Now(), Ports: s.ports()}
	if peer := s.cfg.Loaded.Config().Peer; peer != nil { // Its addresses stay taken if it is off.
		f.Taken = hostcfg.PartnerStation(s.cfg.Loaded.path, peer).Addresses
	}
	return f
}
