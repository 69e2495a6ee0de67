package power

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

const (
	// These are the periods of the sensors, unless Config.Poll is shorter.
	carrierEvery = 250 * time.Millisecond
	probeEvery   = time.Second
	countEvery   = 3 * time.Second
	// handOverLimit bounds the request; the VM's process answers sooner than that.
	handOverLimit = 20 * time.Second
)

// Sensors measure what a host's fitness depends on, as sensors.Host does.
type Sensors interface {
	Uplink() fitness.Uplink
	Probe(ctx context.Context) (gateway string, answered bool)
	Counters() []fitness.Counter
}

// health is what is known of this host's fitness.
type health struct {
	mu       sync.Mutex
	policy   fitness.Policy
	report   wire.Fitness
	counters []fitness.Counter // replaced, never changed
}

// Fitness returns this host's fitness and its counters of hardware errors.
func (s *Service) Fitness() (wire.Fitness, []fitness.Counter) {
	h := &s.health
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.report, h.counters
}

// watchFitness reads the sensors until ctx ends, and hands the VMs over when fitness.Policy decides
// so.
func (s *Service) watchFitness(ctx context.Context) {
	h, start := &s.health, time.Now()
	var all sync.WaitGroup
	every := func(period time.Duration, do func()) {
		all.Go(func() {
			for tick := time.Tick(min(period, s.cfg.Poll)); ctx.Err() == nil; {
				do()
				select {
				case <-ctx.Done():
				case <-tick:
				}
			}
		})
	}
	every(probeEvery, func() {
		gateway, answered := s.cfg.Sensors.Probe(ctx)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.policy.Probed(gateway, answered)
	})
	every(countEvery, func() {
		counters := s.cfg.Sensors.Counters()
		h.mu.Lock()
		h.counters = counters
		risen := h.policy.Counted(time.Since(start), counters)
		h.mu.Unlock()
		for _, c := range risen {
			s.cfg.Report.Emit(api.EventHardware, api.ReasonHardwareErrors, "", "detail", c)
		}
	})
	var moving sync.Map // A VM that is slow to move doesn't hold up the others.
	reported := false   // A flapping cable makes only one event.
	every(carrierEvery, func() {
		report, leave := s.judgeFitness(start)
		switch {
		case report.Fit && reported:
			reported = false
			s.cfg.Report.Emit(api.EventHardware, api.ReasonHostFit, "")
		case fitness.Present(api.Reason(report.Reason)) && !reported:
			reported = true
			s.cfg.Report.Emit(api.EventHardware, api.ReasonHostUnfit, "", "detail", report.Why)
		}
		if !leave || s.cfg.Gate.Check(ctx, admit.Evacuate) != nil {
			return
		}
		for _, def := range s.cfg.Fleet.Definitions() {
			v := def.Name
			if _, busy := moving.LoadOrStore(v, true); !busy {
				all.Go(func() {
					defer moving.Delete(v)
					supervise.Sleep(ctx, s.handOver(ctx, v, report))
				})
			}
		}
	})
	all.Wait()
}

// judgeFitness runs one step of that policy, whose clock began at start, and informs the partner.
func (s *Service) judgeFitness(start time.Time) (report wire.Fitness, leave bool) {
	h, up, link := &s.health, s.cfg.Sensors.Uplink(), s.cfg.Link.State()
	s.mu.Lock()
	onBattery := s.out.Unfit
	s.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.policy.OnBattery(onBattery)
	h.policy.Heard(cmp.Or(link.FitnessAt, start).Sub(start), link.Fitness)
	h.report, leave = h.policy.Step(time.Since(start), up)
	s.cfg.Link.SetFitness(h.report)
	return h.report, leave
}

// handOver switches a VM over if it is protected, and returns how long to wait before the next try.
func (s *Service) handOver(ctx context.Context, vm string, report wire.Fitness) (pause time.Duration) {
	if state := s.cfg.Fleet.State(ctx, vm); !state.Live || !state.Protected {
		return min(time.Second, s.cfg.Poll)
	}
	ctx, cancel := context.WithTimeout(ctx, handOverLimit)
	defer cancel()
	// A mirror is reached over the direct link, whatever becomes of the other ports.
	if api.Reason(report.Reason) == api.ReasonNoCarrier && !s.cfg.Settings().Volume.IsMirror() && !s.hasStoragePort() {
		// A switchover needs the volume. The partner takes over once this host reports it lost.
		_ = s.cfg.Fleet.Command(ctx, vm, "/volume-cut") // On failure, the process finds out later.
		return time.Second
	}
	begun := time.Now()
	if s.cfg.Fleet.Command(ctx, vm, "/hand-over") != nil {
		// The VM's events have the cause. An attempt pauses the guest, so the retry backs off.
		return 5 * time.Since(begun)
	}
	s.cfg.Report.Emit(api.EventHardware, api.ReasonHandedOver, vm, "detail", report.Why)
	return 0
}

// hasStoragePort reports whether the volume can be reached without the VMs' network.
func (s *Service) hasStoragePort() bool {
	nics, _ := platform.UsedNICs(s.cfg.Settings(), s.cfg.NICs())
	return slices.ContainsFunc(nics, func(n checkup.NIC) bool { return n.Use == platform.Storage && n.Carrier })
}
