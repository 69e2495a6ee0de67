package storage

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage/continuity"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/volume"
)

// continuity.Ledger decides whether the volume has gone back in time. This file gives it the facts,
// and ends or starts VMs according to its verdict.

const (
	callContinuity = "volume continuity"
	// refreshLimit bounds a comparison for which a user or a shutdown waits.
	refreshLimit = 2 * time.Second
	// forcedLimit is how long the daemon may take to log in to a mirror that was forced to start.
	// After that, the owner has to accept its state.
	forcedLimit = 2 * time.Minute
	// forcedEvery is how often it tries meanwhile.
	forcedEvery = 200 * time.Millisecond
)

func (s *Service) newLedger() *continuity.Ledger {
	cfg := s.cfg
	// Hosts that use two copies of the volume each have their own history.
	ours := func(m continuity.Message) continuity.Message {
		if s.Sharing.apart() != nil {
			return continuity.Message{}
		}
		return m
	}
	l := continuity.New(continuity.Config{
		Path: filepath.Join(cfg.Dir, "continuity.json"), Poll: cfg.Poll, Now: time.Now, Wake: cfg.Session.Wake,
		Unit: func() string { return UnitAddress(cfg.Settings().Volume) },
		Halted: func(ctx context.Context, vm string) bool {
			return cfg.Fleet.State(ctx, vm).Here() == api.HereNothing && (cfg.Link.Halted(vm) || !cfg.Link.State().Up())
		},
		Stalled: func(ctx context.Context) ([]continuity.Replica, bool) {
			if cfg.Session.State().Line == "ok" {
				return nil, false
			}
			return s.Replicas(ctx), true
		},
		Exchange: func(ctx context.Context, own continuity.Message) (continuity.Message, error) {
			theirs, err := link.Call[continuity.Message](ctx, cfg.Link, callContinuity, own)
			return ours(theirs), err
		},
		Emit: func(reason api.Reason, values ...any) { cfg.Report.Emit(api.EventVolume, reason, "", values...) },
		Log:  func(line string) { cfg.Report.LogChange("continuity", line) },
	})
	link.Serve(cfg.Link, callContinuity, func(ctx context.Context, theirs continuity.Message) (continuity.Message, error) {
		return l.Exchange(ctx, ours(theirs)), nil
	})
	return l
}

// UnitAddress identifies a copy of the volume. It changes when the settings lead to another one.
func UnitAddress(v *hostcfg.Volume) string {
	if v == nil {
		return "none"
	}
	return v.Portal + " " + UnitName(v)
}

// Outdated returns what the volume lacks, or nil.
func (s *Service) Outdated() *api.Outdated { return s.Ledger.Verdict().Outdated }

// Line returns "ok", or why VMs can't start on the volume.
func (s *Service) Line() string {
	line, outdated := s.cfg.Session.State().Line, s.Ledger.Refusal()
	if line == "ok" && outdated != nil {
		return outdated.Line
	}
	return line
}

// Read is Config.Read. It decides which replicas keep running on an outdated volume. If the volume
// has gone back under them, none does, because their further writes would be lost when the owner
// brings the newer data back. After a forced start, the owner has decided already.
func (s *Service) Read(ctx context.Context, v *volume.Volume) (volume.Contents, error) {
	was := s.Ledger.Verdict()
	c, err := s.Ledger.Check(ctx, v)
	now, spared := s.Ledger.Verdict(), map[string]bool{}
	if now.Outdated != nil {
		forcedAt := s.forcedAt.Load()
		endsAll := now.Sudden && (forcedAt == nil || time.Since(*forcedAt) >= forcedLimit)
		for _, vm := range s.cfg.Fleet.States(ctx) {
			switch runs := vm.Here() != api.HereNothing; {
			case runs && !endsAll && !vm.Booting && vm.Role != "starting":
				spared[vm.Name] = true
			case was.Outdated == nil && endsAll && (runs || slices.Contains(now.Interrupted, vm.Name)):
				s.cfg.Report.Emit(api.EventVolume, api.ReasonVMEnded, vm.Name)
			}
		}
	}
	s.spared.Store(&spared)
	return c, err
}

// Refresh compares the volume ahead of the next poll. If that fails, the last verdict stays.
func (s *Service) Refresh(ctx context.Context) {
	if s.cfg.Session.State().Line == "ok" {
		ctx, cancel := context.WithTimeout(ctx, refreshLimit)
		defer cancel()
		_ = s.cfg.Session.Changed(ctx)
	}
}

// Flush saves the volume's present state in the ledger, before the host powers off.
func (s *Service) Flush() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*refreshLimit)
	defer cancel()
	s.Refresh(ctx)
	s.Ledger.Flush(ctx)
}

// AcceptVolume implements ops.AcceptVolume.
func (s *Service) AcceptVolume(ctx context.Context) (api.Accepted, error) {
	spared := *s.spared.Load()
	verdict, err := s.accept(ctx, false)
	if err != nil {
		return api.Accepted{}, err
	}
	s.startAll(ctx, "start", verdict.Stopped)
	resumed := slices.DeleteFunc(slices.Clone(verdict.Resumes), func(vm string) bool { return spared[vm] })
	return verdict.Accepted(verdict.Stopped, resumed), nil
}

// accept calls continuity.Ledger.Accept, and rereads the definitions.
func (s *Service) accept(ctx context.Context, always bool) (continuity.Verdict, error) {
	v, err := s.cfg.Session.Volume()
	if err != nil {
		return continuity.Verdict{}, err
	}
	verdict, err := s.Ledger.Accept(ctx, v, always)
	if err == nil {
		_ = s.cfg.Session.Changed(ctx) // The next poll does the same.
	}
	return verdict, Refusal(err)
}

// startAll starts VMs in the background.
func (s *Service) startAll(ctx context.Context, action string, vms []string) {
	for _, vm := range vms {
		go func() {
			if _, err := s.cfg.Act(context.WithoutCancel(ctx), vm, action); err != nil {
				s.cfg.Report.Log(err.Error())
			}
		}()
	}
}

// Replicas returns this host's replicas of running VMs, each with the writes that it relies on.
func (s *Service) Replicas(ctx context.Context) (list []continuity.Replica) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, def := range s.cfg.Fleet.Definitions() {
		all.Go(func() {
			if s.cfg.Fleet.State(ctx, def.Name).Here() == api.HereNothing {
				return
			}
			r := continuity.Replica{Definition: def}
			if proof, err := s.cfg.Fleet.Proof(ctx, def.Name); err == nil {
				r.Proof = &proof
			}
			mu.Lock()
			defer mu.Unlock()
			list = append(list, r)
		})
	}
	all.Wait()
	return list
}

// PrepareForce ends these VMs' processes before a forced start of the mirror. The next ones start
// when the volume has been compared.
func (s *Service) PrepareForce(ctx context.Context, vms []string) error {
	s.forcedAt.Store(new(time.Now()))
	var all errgroup.Group
	for _, vm := range vms {
		all.Go(func() error { return s.cfg.Fleet.End(ctx, vm) })
	}
	return all.Wait()
}

// AcceptForced accepts the volume's state as soon as the daemon has it, and restarts the VMs that
// were ended. The owner has agreed to that with the forced start.
func (s *Service) AcceptForced(ended []string) {
	ctx, cancel := context.WithTimeout(context.Background(), forcedLimit)
	defer cancel()
	for {
		s.cfg.Session.Wake()
		verdict, err := s.accept(ctx, true)
		switch {
		case err != nil && supervise.Sleep(ctx, forcedEvery):
			continue
		case err != nil:
			s.cfg.Report.Log("the forced volume's state couldn't be accepted: " + err.Error())
			return
		case s.cfg.Link.State().Up():
			s.startAll(ctx, "start", slices.DeleteFunc(verdict.Stopped, func(vm string) bool { return !slices.Contains(ended, vm) }))
		default: // The older state may assign them to the host that is off.
			s.startAll(ctx, "force-start", ended)
		}
		s.forcedAt.Store(nil)
		return
	}
}
