package storage

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/speed"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/survey"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/stamp"
	"github.com/duet-ft/duet/hvd/volume"
)

// ProbeLimit bounds a login to a volume and a few reads of it.
const ProbeLimit = 20 * time.Second

// ServiceConfig is what a Service needs.
type ServiceConfig struct {
	Name     string // of this host
	Dir      string // for the files that survive a reboot
	Poll     time.Duration
	Settings func() *hostcfg.Config
	Open     func(context.Context, Login) (Store, error)
	// Extents reports whether a disk may consist of several extents.
	Extents func() bool
	// VMs asks the VMs' processes, and LastVMs returns the last answer without waiting.
	VMs     func(context.Context) ([]api.VM, error)
	LastVMs func() []api.VM
	// Act carries out an action on a VM, such as "start".
	Act func(ctx context.Context, vm, action string) (api.Outcome, error)

	Session *Session
	Fleet   Fleet
	Gate    *admit.Gate
	Link    *link.Link
	Report  *journal.Reporter
}

// Fleet is the VMs' processes, as in package fleet.
type Fleet interface {
	Definitions() []volume.Definition
	State(ctx context.Context, vm string) api.VM
	States(context.Context) []api.VM
	Proof(ctx context.Context, vm string) (stamp.Proof, error)
	End(ctx context.Context, vm string) error
}

// Service checks the volume for one host. Its methods may be called concurrently.
type Service struct {
	cfg         ServiceConfig
	Ledger      *continuity.Ledger
	Sharing     *Sharing
	WriteErrors *WriteErrors

	surveyor survey.Surveyor
	visiting sync.Mutex                      // All visits use one initiator port.
	spared   atomic.Pointer[map[string]bool] // the VMs that keep running on an outdated volume
	forcedAt atomic.Pointer[time.Time]       // of a forced start that is under way
}

// NewService loads what the host remembers of the volume, and registers the operations.
func NewService(cfg ServiceConfig, t ops.Table) *Service {
	s := &Service{cfg: cfg, Sharing: newSharing(cfg), WriteErrors: newWriteErrors(cfg)}
	s.spared.Store(&map[string]bool{})
	s.Ledger = s.newLedger()
	cfg.Gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		f.Set(admit.NoVolume, cfg.Session.State().Line != "ok")
	}, admit.NoVolume)
	cfg.Gate.Watch(s.sense, admit.VolumeOutdated, admit.VMOutdated, admit.VolumeCopy)
	ops.GetVolume.Register(t, s.Volume)
	ops.MeasureSpeed.Register(t, s.Speed)
	ops.DiscoverUnits.Register(t, s.DiscoverUnits)
	ops.CheckUnit.Register(t, s.CheckUnit)
	ops.FormatUnit.Register(t, s.FormatUnit)
	ops.AcceptVolume.Register(t, s.AcceptVolume)
	ops.AcknowledgeAlerts.Register(t, s.WriteErrors.Acknowledge)
	return s
}

// Run runs the session and the checks until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var all sync.WaitGroup
	for _, run := range []func(context.Context){s.cfg.Session.Run, s.Ledger.Run, s.Sharing.run, s.WriteErrors.run} {
		all.Go(func() { run(ctx) })
	}
	all.Wait()
}

// Observe takes an event of a VM's process.
func (s *Service) Observe(e api.Event) {
	s.WriteErrors.observe(e)
	if e.Reason == pair.ReasonOff { // The VM's last stamp should be remembered at once.
		s.cfg.Session.Wake()
	}
}

// sense must not use the fleet, which asks the policy while it is locked.
func (s *Service) sense(_ context.Context, vm string, f admit.Facts) {
	if found := s.Sharing.apart(); found != nil && !slices.Contains(found.Keeps, vm) {
		f.Describe(admit.VolumeCopy, s.Sharing.Trouble())
	}
	if s.Ledger.Reported(vm) {
		f.Describe(admit.VMOutdated, "the volume has gone back in time")
	}
	if why := s.Ledger.Refusal(); why != nil {
		f.Describe(admit.VolumeOutdated, why.Line)
		if !(*s.spared.Load())[vm] {
			f.Describe(admit.VMOutdated, why.Line)
		}
	}
}

// Volume implements ops.GetVolume.
func (s *Service) Volume(ctx context.Context) (api.Report, error) {
	blocks, err := s.cfg.Session.Blocks()
	if err != nil {
		return api.Report{}, err
	}
	r, err := s.surveyor.Report(ctx, blocks, s.hosts())
	if s.cfg.Extents() { // One disk can then have all free space, in whole MiB.
		r.LargestBytes = r.FreeBytes >> 20 << 20
	}
	return r, Refusal(err)
}

// hosts returns the names of this host and its partner, if it has one.
func (s *Service) hosts() []string {
	if peer := s.cfg.Link.Partner(); peer != "" {
		return []string{s.cfg.Name, peer}
	}
	return []string{s.cfg.Name}
}

// PortalFaults logs in at each portal of the volume, and returns the errors by portal. The surveyor
// limits how often it does so.
func (s *Service) PortalFaults(ctx context.Context, blocks volume.Blocks) map[string]string {
	faults := map[string]string{}
	for _, t := range s.surveyor.Portals(ctx, blocks) {
		if t.Err != nil {
			faults[t.Portal] = api.OneLine(t.Err.Error())
		}
	}
	return faults
}

// Speed implements ops.MeasureSpeed.
func (s *Service) Speed(ctx context.Context, part string) (api.Finding, error) {
	m := speed.Meter{Now: time.Now}
	switch part {
	case api.TestLink:
		way := "the cable"
		if s.cfg.Link.State().Path == session.Management {
			way = "the management network, of which a state transfer takes a quarter"
		}
		return m.Link(ctx, s.cfg.Link, way), nil
	case api.TestVolume:
		v, err := s.cfg.Session.Volume()
		if err != nil {
			return speed.Unmeasured(part, err), nil
		}
		return m.Volume(ctx, v.Gauge()), nil
	}
	return api.Finding{}, api.Errorf(http.StatusNotFound, "the link and the volume can be measured, and not %.40q", part)
}
