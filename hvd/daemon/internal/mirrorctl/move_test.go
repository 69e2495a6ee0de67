package mirrorctl

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/arbiter"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/define"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// site is a pair with the stopped VM db on a LUN, and a blank mirror.
type site struct {
	*testing.T
	link   *daemontest.Pair
	units  *storagetest.Pair
	mirror *volume.Memory
	a, b   *host
}

// host also takes the places of the mirror's process and of package settings.
type host struct {
	*storagetest.Host
	Client
	Change
	service *Service
	jobs    *jobs.Table
	state   atomic.Value // of the mirror
	scrub   chan error   // ends a call of Scrub
	uses    atomic.Pointer[hostcfg.Volume]
	reading atomic.Pointer[func()] // runs once, at the end of the next reading of the definitions
}

func (h *host) Status(context.Context) (api.Mirror, error) {
	return api.Mirror{State: h.state.Load().(api.MirrorState), Disks: make([]api.MirrorDisk, 2)}, nil
}

func (h *host) Scrub(context.Context) error          { return <-h.scrub }
func (h *host) ZeroUnreadable(context.Context) error { return nil }

func (h *host) UseVolume(_ context.Context, v *hostcfg.Volume) error {
	h.uses.Store(v)
	return nil
}

func onSite(t *testing.T, test func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, link: daemontest.NewPair(t), mirror: volume.NewMemory(1<<17, 512)}
		s.units = storagetest.New(t, s.link)
		s.a, s.b = s.newHost(s.units.A), s.newHost(s.units.B)
		s.units.Serve(s.a.Settings().MirrorVolume().Target, s.mirror)
		s.units.Create("db")
		s.link.Start()
		settle()
		test(s)
	})
}

func (s *site) newHost(base *storagetest.Host) *host {
	h := &host{Host: base, scrub: make(chan error), jobs: jobs.New(base.Name, base.Gate, func(api.Job) {})}
	h.state.Store(api.MirrorState(""))
	h.Configure(func(c *hostcfg.Config) { c.Mirror = &hostcfg.Mirror{ID: strings.Repeat("1", 32)} })
	h.Defined = func(*volume.Volume, volume.Contents) {
		if do := h.reading.Swap(nil); do != nil {
			(*do)()
		}
	}
	h.service = New(Config{
		Name: h.Name, HostJSON: filepath.Join(h.Dir, "perm", "host.json"), Poll: daemontest.Poll, Retry: daemontest.Retry,
		Settings: h.Settings, Open: h.Open, VMs: h.Fleet.VMs, Process: new(Process), Client: h, Change: h,
		Volume: h.Session, Storage: h.Service, Jobs: h.jobs, Gate: h.Gate, Link: h.Link, Report: h.Report,
	}, h.Ops)
	s.link.OnStart(h.service.mover.run)
	return h
}

func settle() {
	time.Sleep(2 * (daemontest.Poll + daemontest.Retry))
	synctest.Wait()
}

func (h *host) move(ctx context.Context) error {
	_, err := ops.MoveVolume.From(h.Ops)(ctx, api.VolumeMove{})
	return err
}

// stall blocks a host's accesses of one kind to the mirror, until resume gives their result.
func (h *host) stall(at volume.Op) (resume func(error)) {
	resumed := make(chan struct{})
	var result error
	h.SetFault(func(target string, op volume.Op) error {
		if target == storagetest.Target || op != at {
			return nil
		}
		<-resumed
		return result
	})
	return func(err error) {
		result = err
		h.SetFault(nil)
		close(resumed)
	}
}

func (s *site) wantReason(what string, err error, want api.Reason) {
	s.Helper()
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != want {
		s.Errorf("%s: %v, want the reason %s", what, err, want)
	}
}

// wantClaims checks that both hosts keep VMs, changes, jobs and stops off the volume, or none does.
func (s *site) wantClaims(held bool) {
	s.Helper()
	synctest.Wait()
	for _, h := range []*host{s.a, s.b} {
		for _, a := range []admit.Action{admit.KeepProcess, admit.ChangeVolume, admit.StartJob, admit.ApplySettings, admit.PowerOff} {
			if got := h.Gate.Ask(s.Context(), admit.Request{Action: a, Subject: "db"}); got.Allowed() == held {
				s.Errorf("host %s, %s: %+v", h.Name, a, got)
			}
		}
	}
}

// wantOnMirror checks that exactly one unit has a usable volume, and that host a changes the
// settings only for a move that was committed.
func (s *site) wantOnMirror(want bool) {
	s.Helper()
	settle()
	_, lun := volume.Open(s.Context(), s.units.Memory.Session("test"))
	_, mirror := volume.Open(s.Context(), s.mirror.Session("test"))
	if (lun != nil) != want || (mirror == nil) != want || s.a.uses.Load().IsMirror() != want {
		s.Errorf("the LUN: %v; the mirror: %v; the new setting: %v", lun, mirror, s.a.uses.Load())
	}
	if _, err := os.Stat(s.a.service.mover.path); err == nil {
		s.Error("the move is still pending")
	}
}

func TestMoveClaimsBothHostsUntilItEnds(t *testing.T) {
	onSite(t, func(s *site) {
		resume := s.a.stall(volume.OpWrite)
		must(s.T, s.a.move(s.Context()))
		settle()
		s.wantClaims(true)
		s.wantReason("a second move", s.a.move(s.Context()), api.ReasonBusy)
		s.wantReason("a move by the partner", s.b.move(s.Context()), api.ReasonBusy)
		s.wantClaims(true)
		resume(nil)
		s.wantClaims(false)
		s.wantOnMirror(true)
	})
}

func TestFailedMoveReleasesBothHosts(t *testing.T) {
	for name, end := range map[string]func(s *site, resume func(error)){
		"a write fails": func(_ *site, resume func(error)) { resume(errors.New("no space")) },
		"it is cancelled": func(s *site, resume func(error)) {
			go s.a.jobs.Cancel(s.Context(), s.a.jobs.List()[0].ID)
			synctest.Wait()
			resume(nil)
		},
		"the partner restarts": func(s *site, resume func(error)) {
			s.link.Cut()
			s.link.Connect()
			synctest.Wait()
			// The moving host may die in the same way, so the partner must not wait for its call.
			if err := s.b.Gate.Check(s.Context(), admit.ChangeVolume); err != nil {
				s.Errorf("host b in a new session: %v", err)
			}
			resume(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s *site) {
				resume := s.a.stall(volume.OpWrite)
				must(s.T, s.a.move(s.Context()))
				s.wantClaims(true)
				end(s, resume)
				s.wantClaims(false)
				s.wantOnMirror(false)
				must(s.T, s.a.move(s.Context())) // The unfinished copy needs no consent to be erased.
				s.wantOnMirror(true)
			})
		})
	}
}

func (s *site) startDB() {
	session := s.units.Memory.Session("test")
	v, err := volume.Open(s.Context(), session)
	must(s.T, err)
	share, err := v.ShareOf(s.Context(), "db")
	must(s.T, err)
	b, err := define.Block(s.Context(), v, share.Definition)
	b.Epoch, b.Kind, b.Owner = b.Epoch+1, pair.Solo, 1
	must(s.T, errors.Join(err, session.Write(s.Context(), share.Arbiter, arbiter.Encode(b, 512))))
}

func TestRefusedMoveLeavesNoClaim(t *testing.T) {
	backUp := func(s *site, h *host) {
		_, err := h.jobs.Start(api.JobBackup, "db", "", func(context.Context, func(_, _ int64)) (string, error) {
			time.Sleep(time.Second)
			return "", nil
		})
		must(s.T, err)
	}
	for name, c := range map[string]struct {
		before func(*site)
		want   api.Reason
	}{
		"a VM runs":                           {(*site).startDB, api.ReasonNotStopped},
		"a VM runs, and is being backed up":   {func(s *site) { s.startDB(); backUp(s, s.a) }, api.ReasonNotStopped},
		"this host has a job":                 {func(s *site) { backUp(s, s.a) }, api.ReasonDisksBusy},
		"the partner has a job":               {func(s *site) { backUp(s, s.b) }, api.ReasonDisksBusy},
		"the partner is down":                 {func(s *site) { s.link.Cut() }, api.ReasonPartnerDown},
		"the partner can't reach the new one": {func(s *site) { s.b.SetFault(refuseLogins) }, api.ReasonInvalid},
		"the mirror is degraded":              {func(s *site) { s.a.state.Store(api.MirrorDegraded) }, api.ReasonBusy},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s *site) {
				c.before(s)
				s.wantReason("the move", s.a.move(s.Context()), c.want)
				s.wantClaims(false)
				s.wantOnMirror(false)
			})
		})
	}
}

func refuseLogins(_ string, op volume.Op) error {
	if op == storagetest.OpLogin {
		return errors.New("connection refused")
	}
	return nil
}

// The partner takes its claim after a login that may be slow. By then, the move may be over.
func TestLateAnswerLeavesNoClaim(t *testing.T) {
	for name, meanwhile := range map[string]func(s *site, hangUp func()){
		"the client hangs up": func(_ *site, hangUp func()) { hangUp() },
		"the session is replaced": func(s *site, _ func()) {
			s.link.Cut()
			synctest.Wait()
			s.link.Connect()
			synctest.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s *site) {
				resume := s.b.stall(storagetest.OpLogin)
				ctx, hangUp := context.WithCancel(s.Context())
				defer hangUp()
				var moving sync.WaitGroup
				moving.Go(func() {
					if s.a.move(ctx) == nil {
						s.Error("the move has begun")
					}
				})
				synctest.Wait()
				meanwhile(s, hangUp)
				resume(nil)
				moving.Wait()
				s.wantClaims(false)
			})
		})
	}
}

// A reading that began before the commit would start the VMs' processes on the old volume. They
// could then keep the daemon from restarting with the new one.
func TestClaimOutlastsAReadingOfTheOldVolume(t *testing.T) {
	onSite(t, func(s *site) {
		resume := s.a.stall(volume.OpWrite)
		must(s.T, s.a.move(s.Context()))
		synctest.Wait()
		s.b.reading.Store(new(func() {
			resume(nil)
			// This holds the session's mutex, so neither synctest.Wait nor a sleep would return.
			for err := volume.ErrNotDuet; err != nil; runtime.Gosched() {
				_, err = volume.Open(s.Context(), s.mirror.Session("test"))
			}
			for range 10000 {
				runtime.Gosched()
				if s.b.Gate.Check(s.Context(), admit.StartProcess) == nil {
					s.Error("host b may start processes by the old definitions")
					return
				}
			}
		}))
		s.wantOnMirror(true)
		s.wantClaims(false)
	})
}

// The destination is activated by COMPARE AND WRITE, after the source has been marked as moved.
func TestCommittedMoveIsFinishedAfterItsJobFailed(t *testing.T) {
	onSite(t, func(s *site) {
		s.a.SetFault(func(target string, op volume.Op) error {
			if target != storagetest.Target && op == volume.OpCompareAndWrite {
				return errors.New("connection lost")
			}
			return nil
		})
		must(s.T, s.a.move(s.Context()))
		settle()
		if j := s.a.jobs.List()[0]; j.State != api.JobFailed || s.a.uses.Load() != nil || s.a.Logged("isn't finished yet") != 1 {
			s.Errorf("the job: %+v; the new setting: %v", j, s.a.uses.Load())
		}
		s.a.SetFault(nil)
		s.wantOnMirror(true)
	})
}

func TestOneChangeOfTheMirrorExcludesAnother(t *testing.T) {
	onSite(t, func(s *site) {
		ctx, scrubbed := s.Context(), make(chan error)
		go func() {
			_, err := ops.ScrubMirror.From(s.a.Ops)(ctx)
			scrubbed <- err
		}()
		synctest.Wait()
		_, err := ops.ZeroUnreadable.From(s.a.Ops)(ctx, "")
		s.wantReason("a repair", err, api.ReasonBusy)
		_, err = s.a.service.ReplaceMirrorDisk(ctx, "", api.MirrorChoice{})
		s.wantReason("a replacement", err, api.ReasonBusy)
		_, err = s.a.service.ForceMirror(ctx, api.MirrorForce{Off: "b"})
		s.wantReason("a forced start", err, api.ReasonBusy)
		s.a.scrub <- errors.New("it is resyncing")
		s.wantReason("the scrub", <-scrubbed, api.ReasonConflict)
		_, err = ops.ZeroUnreadable.From(s.a.Ops)(ctx, "")
		must(s.T, err)
	})
}
