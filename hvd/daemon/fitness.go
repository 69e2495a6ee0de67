package daemon

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/fleet"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

const (
	// How often the sensors are read, unless Options.Poll is shorter.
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

func (h *health) state() (wire.Fitness, []fitness.Counter) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.report, h.counters
}

// keepFit watches this host until ctx ends, and hands its VMs over when the policy says so.
func (d *instance) keepFit(ctx context.Context) {
	h, start := &d.health, time.Now()
	var all sync.WaitGroup
	every := func(period time.Duration, do func()) {
		all.Go(func() {
			for tick := time.Tick(min(period, d.opt.Poll)); ctx.Err() == nil; {
				do()
				select {
				case <-ctx.Done():
				case <-tick:
				}
			}
		})
	}
	every(probeEvery, func() {
		gateway, answered := d.opt.Sensors.Probe(ctx)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.policy.Probed(gateway, answered)
	})
	every(countEvery, func() {
		counters := d.opt.Sensors.Counters()
		h.mu.Lock()
		h.counters = counters
		risen := h.policy.Counted(time.Since(start), counters)
		h.mu.Unlock()
		for _, c := range risen {
			d.report.Emit(api.EventHardware, api.ReasonHardwareErrors, "", "detail", c)
		}
	})
	var moving sync.Map // a VM that is slow to move doesn't hold up the others
	told := false       // that the host is unfit: a flapping cable makes one event
	every(carrierEvery, func() {
		report, leave := d.judgeFitness(start)
		switch {
		case report.Fit && told:
			told = false
			d.report.Emit(api.EventHardware, api.ReasonHostFit, "")
		case fitness.Present(api.Reason(report.Reason)) && !told:
			told = true
			d.report.Emit(api.EventHardware, api.ReasonHostUnfit, "", "detail", report.Why)
		}
		if !leave {
			return
		}
		for _, v := range d.fleet.List() {
			if _, busy := moving.LoadOrStore(v, true); !busy {
				all.Go(func() {
					defer moving.Delete(v)
					supervise.Sleep(ctx, d.handOver(ctx, v, report))
				})
			}
		}
	})
	all.Wait()
}

// judgeFitness runs one step of the policy, whose clock began at start, and tells the partner.
func (d *instance) judgeFitness(start time.Time) (report wire.Fitness, leave bool) {
	h, up, link := &d.health, d.opt.Sensors.Uplink(), d.link.State()
	onBattery := d.power.onBattery()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.policy.OnBattery(onBattery)
	h.policy.Heard(cmp.Or(link.FitnessAt, start).Sub(start), link.Fitness)
	h.report, leave = h.policy.Step(time.Since(start), up)
	d.link.SetFitness(h.report)
	return h.report, leave && link.Partner != nil && !link.Partner.Drained
}

// handOver switches a VM over if it runs here with a replica, and returns when to look at it again.
func (d *core) handOver(ctx context.Context, v *fleet.VM, report wire.Fitness) (pause time.Duration) {
	if s := v.State(ctx); !s.Live || !s.Protected {
		return min(time.Second, d.opt.Poll)
	}
	ctx, cancel := context.WithTimeout(ctx, handOverLimit)
	defer cancel()
	// A mirror is reached over the direct link, whatever becomes of the other ports.
	if api.Reason(report.Reason) == api.ReasonNoCarrier && !d.config().Volume.IsMirror() && !d.hasStoragePort() {
		// A switchover needs the volume. The partner takes over once it hears that this host has none.
		_, _ = v.Socket.Do(ctx, http.MethodPost, "/volume-cut") // else the process finds out by itself
		return time.Second
	}
	begun := time.Now()
	if reply, err := v.Socket.Do(ctx, http.MethodPost, "/hand-over"); err != nil || reply.Status != http.StatusOK {
		// The VM's events say why. An attempt stops the guest, so a long one is repeated later.
		return 5 * time.Since(begun)
	}
	d.report.Emit(api.EventHardware, api.ReasonHandedOver, v.Name, "detail", report.Why)
	return 0
}

// hasStoragePort reports whether there is a way to the volume beside the VMs' network.
func (d *core) hasStoragePort() bool {
	nics, _ := platform.UsedNICs(d.config(), d.opt.NICs())
	return slices.ContainsFunc(nics, func(n checkup.NIC) bool { return n.Use == platform.Storage && n.Carrier })
}

// mayDrain refuses a drain that would move VMs to a worse host. Updates drain with nobody watching;
// they retry.
func (d *core) mayDrain(ctx context.Context) error {
	other := d.link.State().Fitness
	if !fitness.Worse(d.link.OwnFitness(), other) || d.drained() {
		return nil
	}
	vms, _ := d.VMs(ctx) // if they aren't known, none runs
	for _, v := range vms {
		if v.Live {
			return api.Refusef(http.StatusConflict, api.ReasonPartnerUnfit,
				"host %s isn't drained, as VM %s would move to host %s, which is unfit: %s; "+
					"fix that, shut the VM down, or use duet host drain %[1]s --force",
				d.name, v.Name, d.link.Partner(), other.Why)
		}
	}
	return nil
}
