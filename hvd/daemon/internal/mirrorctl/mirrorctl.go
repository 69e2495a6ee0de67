// Package mirrorctl manages a volume that is mirrored on the hosts' own disks. It runs the mirror's
// process, reports its state, carries out what users ask of it, and moves the volume between a LUN
// and the mirror. The mirror itself is hvd/internal/mirror.
package mirrorctl

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/localdisk"
	"github.com/duet-ft/duet/hvd/internal/mirror"
)

// callCare does nothing. A partner that doesn't know it has release 0.3.0 or an older one.
const callCare = "mirror care"

var errNoMirror = conflictf(api.ReasonNoMirror, "this pair has no mirror: duet volume mirror creates one")

// Config is what a Service needs.
type Config struct {
	Name, HostJSON, RunDir string
	Poll, Retry            time.Duration
	// Settings are those in effect, and Damaged reports whether host.json can't be used.
	Settings func() *hostcfg.Config
	Damaged  func() bool
	// Open logs in to a volume.
	Open func(context.Context, storage.Login) (storage.Store, error)
	VMs  func(context.Context) ([]api.VM, error)
	// ExportDisk exports a VM's disk from the volume, and PartnerAPI connects to the partner.
	ExportDisk func(ctx context.Context, vm, disk string, size func(int64), w io.Writer) error
	PartnerAPI func(vm string) (*api.Client, error)

	Process *Process
	Client  Client
	Disks   localdisk.Disks
	Change  Change
	Volume  *storage.Session
	Storage *storage.Service
	Jobs    *jobs.Table
	Gate    *admit.Gate
	Link    *link.Link
	Report  *journal.Reporter
}

// Client is the connection to the mirror's process. Outside tests it is a mirror.Client.
type Client interface {
	Status(context.Context) (api.Mirror, error)
	CanForce(ctx context.Context, partial bool) (api.MirrorDisk, error)
	Force(ctx context.Context, partial bool) error
	Grow(ctx context.Context, size int64) error
	Keep(ctx context.Context, host string) error
	Replace(ctx context.Context, device string) error
	Scrub(context.Context) error
	UseOlderCopy(context.Context) error
	ZeroUnreadable(context.Context) error
	Leave(context.Context) error
	Park(ctx context.Context, on bool) error
	OwnDevice(ctx context.Context, device string) (*mirror.OwnDisk, error)
}

// Change changes both hosts' settings, as package settings does.
type Change interface {
	CheckMirror(*hostcfg.Mirror) (*hostcfg.Mirror, error)
	UseMirror(context.Context, *hostcfg.Mirror) error
	UseVolume(context.Context, *hostcfg.Volume) error
	Restarting() bool
}

// Service manages the mirror for one host. Its methods may be called concurrently.
type Service struct {
	cfg   Config
	mover *mover
}

// New registers the operations, the partner's calls and the conditions.
func New(cfg Config, t ops.Table) *Service {
	s := &Service{cfg: cfg}
	s.mover = newMover(s, t)
	cfg.Gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		f.Set(admit.HasMirror, cfg.Settings().Mirror != nil)
		f.Set(admit.OnMirror, cfg.Settings().Volume.IsMirror())
	}, admit.HasMirror, admit.OnMirror)
	cfg.Gate.Watch(s.sense, admit.OnlyCopy, admit.Resyncing, admit.MirrorDegraded, admit.MirrorConflict, admit.LeadsMirror,
		admit.PartnerDiskUnknown)
	cfg.Gate.Watch(func(ctx context.Context, _ string, f admit.Facts) {
		_, err := link.Call[struct{}](ctx, cfg.Link, callCare, struct{}{})
		f.Set(admit.PartnerBefore040, link.UnknownCall(err))
	}, admit.PartnerBefore040)
	link.Serve(cfg.Link, callCare, func(context.Context, struct{}) (struct{}, error) { return struct{}{}, nil })
	s.registerSetup(t)
	s.registerForce(t)
	s.registerRepairs(t)
	ops.ExportDisk.Register(t, s.exportDisk)
	ops.LeaveMirror.Register(t, s.Leave)
	return s
}

// registerRepairs adds the operations that the mirror's process carries out by itself.
func (s *Service) registerRepairs(t ops.Table) {
	c := s.cfg.Client
	ops.ScrubMirror.Register(t, func(ctx context.Context) (api.Mirror, error) {
		return s.onMirror(ctx, admit.ChangeMirror, func() error { return refusal(api.ReasonConflict, c.Scrub(ctx)) })
	})
	ops.ZeroUnreadable.Register(t, func(ctx context.Context, _ string) (api.Mirror, error) {
		return s.onMirror(ctx, admit.ChangeMirror, func() error { return refusal(api.ReasonConflict, c.ZeroUnreadable(ctx)) })
	})
	ops.UseOlderCopy.Register(t, func(ctx context.Context, _ string) (api.Mirror, error) {
		return s.withPartner(ctx, "use an older copy", func() error { return c.UseOlderCopy(ctx) })
	})
	ops.GrowMirror.Register(t, func(ctx context.Context, g api.MirrorGrowth) (api.Mirror, error) {
		return s.withPartner(ctx, "grow the mirror", func() error { return c.Grow(ctx, g.Bytes) })
	})
	ops.KeepCopy.Register(t, func(ctx context.Context, k api.MirrorKeep) (api.Mirror, error) {
		host, err := s.hostNamed(k.Host)
		if err != nil {
			return api.Mirror{}, err
		}
		return s.withPartner(ctx, "keep one copy", func() error { return c.Keep(ctx, host) })
	})
}

// Run keeps the mirror's process running and completes moves, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var moving sync.WaitGroup
	moving.Go(func() { s.mover.run(ctx) })
	s.watch(ctx)
	moving.Wait()
}

// change runs do if the policy allows a, and excludes other changes of the mirror meanwhile.
func (s *Service) change(ctx context.Context, a admit.Action, do func() error) error {
	answer, release := s.cfg.Gate.Claim(ctx, admit.Request{Action: a}, admit.Claim{Condition: admit.MirrorChange})
	defer release()
	if err := answer.Err(); err != nil {
		return err
	}
	return do()
}

// onMirror changes an existing mirror, and returns its state after that.
func (s *Service) onMirror(ctx context.Context, a admit.Action, do func() error) (api.Mirror, error) {
	return s.state(ctx, s.change(ctx, a, func() error {
		if s.cfg.Settings().Mirror == nil {
			return errNoMirror
		}
		return do()
	}))
}

// state returns the mirror's state after a change, or the change's error.
func (s *Service) state(ctx context.Context, err error) (api.Mirror, error) {
	if err != nil {
		return api.Mirror{}, err
	}
	return *cmp.Or(s.Status(ctx), &api.Mirror{}), nil
}

// withPartner is onMirror for a request to the mirror's process in which the partner takes part.
func (s *Service) withPartner(ctx context.Context, what string, do func() error) (api.Mirror, error) {
	return s.onMirror(ctx, admit.ChangeMirror, func() error {
		if err := s.partnerCan(ctx, what); err != nil {
			return err
		}
		return refusal(api.ReasonConflict, do())
	})
}

func (s *Service) partnerCan(ctx context.Context, what string) error {
	return s.cfg.Gate.Ask(ctx, admit.Request{Action: admit.RepairMirror, Subject: what}).Err()
}

// Leave implements ops.LeaveMirror.
func (s *Service) Leave(ctx context.Context) error {
	if err := s.cfg.Gate.Check(ctx, admit.LeaveMirror); err != nil {
		return err
	}
	if m := s.Status(ctx); m == nil || !status.TwoCopies(*m) {
		return nil
	}
	if err := s.cfg.Client.Leave(ctx); err != nil {
		return conflictf(api.ReasonBusy, "host %s can't hand the volume over now: %v", s.cfg.Name, err)
	}
	return nil
}

// Park sets whether the mirror expects both hosts to shut down.
func (s *Service) Park(ctx context.Context, on bool) error { return s.cfg.Client.Park(ctx, on) }

func conflictf(why api.Reason, format string, args ...any) error {
	return api.Refusef(http.StatusConflict, why, format, args...)
}

func invalid(err error) error { return api.Errorf(http.StatusBadRequest, "%v", err) }

// refusal gives a reason to an error of the mirror's process or of a disk. nil stays nil.
func refusal(why api.Reason, err error) error {
	if err == nil {
		return nil
	}
	return conflictf(why, "%v", err)
}
