package power

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/power/nut"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// host runs a Service, and is its UPS, its sensors and its mirror.
type host struct {
	*daemontest.Host
	*Service
	t           *testing.T
	status      atomic.Value // of the UPS
	off, pulled atomic.Bool
	onLeave     func() error
	parkTakes   time.Duration
}

func (h *host) Read(context.Context, hostcfg.UPS) (nut.Reading, error) {
	return nut.Reading{Status: h.status.Load().(string)}, nil
}

func (h *host) Close()                               {}
func (h *host) Probe(context.Context) (string, bool) { return "192.0.2.1", true }
func (h *host) Counters() []fitness.Counter          { return nil }
func (h *host) Leave(context.Context) error          { return h.onLeave() }
func (h *host) Park(context.Context, bool) error {
	time.Sleep(h.parkTakes)
	return nil
}

func (h *host) Uplink() fitness.Uplink {
	return fitness.Uplink{Name: "eth0", Carrier: !h.pulled.Load()}
}

// onPair runs a test in virtual time, on two hosts that share a UPS and have no VMs.
func onPair(t *testing.T, test func(t *testing.T, a, b *host)) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t, admit.Move, admit.PartnerUnfit, admit.PartnerDrained)
		a, b := newHost(t, p.A), newHost(t, p.B)
		p.OnStart(a.Run, b.Run)
		p.Start()
		pass(5 * time.Second)
		test(t, a, b)
	})
}

func newHost(t *testing.T, base *daemontest.Host) *host {
	h := &host{Host: base, t: t}
	h.status.Store("OL")
	h.Configure(func(c *hostcfg.Config) { c.UPS = &hostcfg.UPS{Server: "nas", Name: "ups"} })
	h.Gate.Watch(func(ctx context.Context, _ string, f admit.Facts) { f.VMs(h.Fleet.States(ctx)) }, admit.OfVMs...)
	h.Fleet.OnCommand = func(ctx context.Context, vm, action string) error {
		leaves := action == "/hand-over" || action == "/drain" && h.Fleet.State(ctx, vm).Protected
		if leaves || action == "/shutdown" {
			h.Fleet.Set(api.VM{Name: vm, Role: "standby"})
		}
		return nil
	}
	h.Service = New(Config{
		Name: h.Name, HostJSON: filepath.Join(h.Dir, "host.json"), RunDir: h.Dir, Settings: h.Settings,
		Poll: daemontest.Poll, Retry: daemontest.Retry, Warn: func(context.Context) {}, Flush: func() {},
		Off:   func() error { h.off.Store(true); return nil },
		Host:  func(context.Context) (state api.Host) { h.Describe(&state); return state },
		NICs:  func() []checkup.NIC { return nil },
		Fleet: h.Fleet, VMs: h.Fleet.VMs, Mirror: h, UPS: h, Sensors: h, Gate: h.Gate, Link: h.Link, Report: h.Report,
	}, h.Ops)
	return h
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

var (
	protectedVM = api.VM{Name: "db", Role: "primary", Live: true, Protected: true}
	loneVM      = api.VM{Name: "web", Role: pair.Alone.String(), Live: true}
)

func (h *host) shutDown(force bool) string {
	h.t.Helper()
	out, err := h.ShutDownHost(h.t.Context(), "", api.ShutdownRequest{Force: force})
	if err != nil {
		h.t.Fatal(err)
	}
	return out.Line
}

func (h *host) startJob() (api.Admission, func()) {
	job := admit.Claim{Condition: admit.Job, Detail: "VM new is being imported"}
	return h.Gate.Claim(h.t.Context(), admit.Request{Action: admit.StartJob}, job)
}

func (h *host) wantOff(after time.Duration, off bool) {
	h.t.Helper()
	pass(after)
	if h.off.Load() != off {
		h.t.Fatalf("host %s after %v: off is %t; %q", h.Name, after, !off, h.report().ShuttingDown)
	}
}

func wantRefusal(t *testing.T, err error, reason api.Reason) {
	t.Helper()
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != reason {
		t.Errorf("%v, want the reason %s", err, reason)
	}
}

func TestShutdownWaitsForAMoveAndShowsIt(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		const waits = "it waits while the volume is being moved"
		b.Set(admit.Facts{admit.Move: ""})
		answer := b.shutDown(false)
		b.wantOff(10*time.Minute, false) // That is longer than any limit of a shutdown.
		var partner api.Partner
		a.DescribePartner(&partner)
		for _, text := range []string{answer, b.report().ShuttingDown, partner.ShuttingDown} {
			if !strings.HasSuffix(text, waits) {
				t.Errorf("%q doesn't end in %q", text, waits)
			}
		}
		if b.Drained() {
			t.Error("the host is drained before the work has ended")
		}
		b.Set(nil)
		b.wantOff(3*time.Second, true)
		a.wantOff(time.Minute, false)
	})
}

func TestJobThatBeginsDuringAShutdownIsFinished(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.Fleet.Set(api.VM{Name: "db", Role: "secondary"})
		a.shutDown(false)
		a.wantOff(5*time.Second, false)
		answer, finish := a.startJob()
		if !answer.Allowed() || !a.Drained() {
			t.Fatalf("%+v; drained: %t", answer, a.Drained())
		}
		a.Fleet.Set(api.VM{Name: "db", Role: "standby"})
		a.wantOff(10*time.Minute, false)
		finish()
		a.wantOff(time.Second, true)
	})
}

// A last step between the two would hand the volume over to the partner that is off.
func TestMirrorIsParkedBeforeThePartnerCountsAsOff(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.Configure(func(c *hostcfg.Config) { c.Mirror = new(hostcfg.Mirror) })
		a.Fleet.Set(api.VM{Name: "db", Role: "secondary"})
		a.shutDown(false)
		a.parkTakes = time.Second
		pass(stepEvery * 5 / 2) // Between two exchanges, this report is the latest.
		go a.serveReport(t.Context(), report{Off: true, MirrorParked: true})
		for _, after := range []time.Duration{time.Millisecond, time.Second} {
			pass(after)
			var partner api.Partner
			a.DescribePartner(&partner)
			if parked := a.mirrorParked.Load(); parked != (after == time.Second) || !parked && partner.PoweredOff != "" {
				t.Errorf("after %v: parked is %t, and the partner has powered off: %q", after, parked, partner.PoweredOff)
			}
		}
	})
}

// The last step takes seconds on a mirror. If it fails, the host stays on and takes jobs again.
func TestNoJobBeginsDuringTheLastStep(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		left := make(chan error)
		a.onLeave = func() error { return <-left }
		a.Configure(func(c *hostcfg.Config) { c.Mirror = new(hostcfg.Mirror) })
		a.shutDown(false)
		a.wantOff(3*time.Second, false)
		answer, _ := a.startJob()
		wantRefusal(t, answer.Err(), api.ReasonUnavailable)
		left <- errors.New("the partner is slow")
		synctest.Wait()
		answer, finish := a.startJob()
		if !answer.Allowed() {
			t.Errorf("after the failed step: %+v", answer)
		}
		finish()
		left <- nil
		a.wantOff(time.Second, true)
	})
}

func TestForceEndsTheWait(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		b.Set(admit.Facts{admit.Move: ""})
		b.shutDown(false)
		b.wantOff(time.Minute, false)
		b.shutDown(true)
		b.wantOff(3*time.Second, true)
	})
}

// Host b is already waiting with a user's shutdown when the battery runs low.
func TestLowBatteryWaitsForNothing(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.Fleet.Set(loneVM)
		a.startJob()
		a.Set(admit.Facts{admit.Move: ""})
		b.Set(admit.Facts{admit.Move: ""})
		b.shutDown(false)
		b.wantOff(time.Minute, false)
		a.status.Store("FSD OB LB")
		b.status.Store("FSD OB LB")
		a.wantOff(10*time.Second, true)
		b.wantOff(0, true)
		if a.Fleet.State(t.Context(), "web").Live {
			t.Error("the guest wasn't shut down")
		}
	})
}

func TestPairShutdownNeedsBothPolicies(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.Fleet.Set(loneVM)
		_, finish := b.startJob()
		_, err := a.ShutDownPair(t.Context(), api.ShutdownRequest{})
		wantRefusal(t, err, api.ReasonBusy)
		a.wantOff(time.Minute, false)
		finish()
		if _, err := a.ShutDownPair(t.Context(), api.ShutdownRequest{}); err != nil {
			t.Fatal(err)
		}
		a.wantOff(10*time.Second, true)
		b.wantOff(0, true)
	})
}

func TestDrainNamesWhatStays(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		kept := loneVM
		kept.Unprotected = true
		a.Fleet.Set(protectedVM, kept)
		a.Set(admit.Facts{admit.PartnerUnfit: "its uplink is down"})
		_, err := a.Drain(t.Context(), "", false)
		wantRefusal(t, err, api.ReasonPartnerUnfit)
		if commands := a.Fleet.Commands(); a.Drained() || len(commands) > 0 {
			t.Fatalf("a refused drain has begun: %q", commands)
		}
		state, err := a.Drain(t.Context(), "", true)
		if err != nil || !state.Drained || !strings.HasPrefix(state.Stuck, "VM web can't leave") || a.Fleet.State(t.Context(), "db").Live {
			t.Errorf("%+v, %v", state, err)
		}
		if state, err = a.Undrain(t.Context(), ""); err != nil || state.Drained {
			t.Errorf("%+v, %v", state, err)
		}
	})
}

func TestUnfitHostHandsOverOnlyProtectedVMs(t *testing.T) {
	onPair(t, func(t *testing.T, a, b *host) {
		a.Configure(func(c *hostcfg.Config) { c.Volume = new(hostcfg.Volume) })
		a.Fleet.Set(protectedVM, loneVM)
		pass(time.Minute)
		if commands := a.Fleet.Commands(); len(commands) > 0 {
			t.Fatalf("a fit host sent %q", commands)
		}
		a.Set(admit.Facts{admit.PartnerDrained: ""})
		a.pulled.Store(true)
		pass(time.Minute)
		if commands := a.Fleet.Commands(); len(commands) > 0 {
			t.Fatalf("beside a drained partner, an unfit host sent %q", commands)
		}
		a.Set(nil)
		pass(time.Minute)
		commands := strings.Join(a.Fleet.Commands(), ", ")
		if !strings.Contains(commands, "db /volume-cut") || strings.Contains(commands, "web") {
			t.Errorf("an unfit host sent %q", commands)
		}
	})
}
