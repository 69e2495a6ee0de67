package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/durable"
	"github.com/duet-ft/duet/hvd/internal/fitness"
	"github.com/duet-ft/duet/image/tier"
)

// fakeSensors are those of a fit host, until a test breaks something.
type fakeSensors struct {
	pulled, noGateway atomic.Bool
	errors            atomic.Uint64
}

func (s *fakeSensors) Uplink() fitness.Uplink {
	return fitness.Uplink{Name: "eth0", Carrier: !s.pulled.Load()}
}

func (s *fakeSensors) Probe(context.Context) (string, bool) { return "192.0.2.1", !s.noGateway.Load() }

func (s *fakeSensors) Counters() []fitness.Counter {
	return []fitness.Counter{{Kind: fitness.MemoryCorrected, Device: "mc0", N: s.errors.Load()}}
}

// runOn has db run on a host with a replica, and web without one.
func runOn(t *testing.T, h *host) {
	t.Helper()
	for vm, state := range map[string]string{
		"db":  `{"role": "primary", "live": true, "protected": true}`,
		"web": `{"role": "solo", "live": true}`,
	} {
		if err := durable.WriteFile(filepath.Join(h.opt.RunDir, vm+".state"), []byte(state)); err != nil {
			t.Fatal(err)
		}
	}
}

func (h *host) statusSays(t *testing.T, c *api.Client, text string) {
	t.Helper()
	h.eventually(t, "the status says "+text, func() bool {
		s, err := c.Status(t.Context())
		return err == nil && strings.Contains(s.Text(s.At), text)
	})
}

func withStoragePort(t *testing.T, h *host) {
	h.write(t, strings.Replace(string(h.config(t)), "{", `{"storage": [{"nic": "eth2"}], `, 1))
	h.nics = []checkup.NIC{{Name: "eth2", Carrier: true}}
}

func TestUnfitHostWithOnePortGivesUpTheVolume(t *testing.T) {
	a, _, ca, _ := scripted(t)
	runOn(t, a)
	a.sensors.pulled.Store(true)
	a.eventually(t, "db's process is told", func() bool {
		vm, err := ca.VM(t.Context(), "db")
		return err == nil && vm.Epoch == 9
	})
}

func TestUnfitHostHandsOver(t *testing.T) {
	tier.In(t, "slow")
	for name, c := range map[string]struct {
		harm        func(*fakeSensors)
		why, counts string
	}{
		"carrier": {func(s *fakeSensors) { s.pulled.Store(true) }, "its network port eth0 has no carrier", "none"},
		"gateway": {func(s *fakeSensors) { s.noGateway.Store(true) }, "the gateway 192.0.2.1 answers only its partner", "none"},
		"memory":  {func(s *fakeSensors) { s.errors.Store(12) }, "a rising count of corrected memory errors at mc0", "at mc0: 12"},
	} {
		t.Run(name, func(t *testing.T) {
			a, _, ca, _ := scripted(t, withStoragePort)
			runOn(t, a)
			c.harm(&a.sensors)
			a.eventually(t, "db is handed over", func() bool { return a.count("VM db: handed over, as this host is unfit: "+c.why) == 1 })
			a.statusSays(t, ca, "Host a is unfit and still runs web: "+c.why)
			list, err := ca.Check(t.Context())
			for what, text := range map[string]string{"fitness": c.why, "errors": c.counts} {
				if !slices.ContainsFunc(list, func(f api.Finding) bool { return f.What == what && strings.Contains(f.Line, text) }) {
					t.Errorf("host check lacks %s: %s; %v, %v", what, text, list, err)
				}
			}
			if name == "memory" {
				a.eventually(t, "an event", func() bool { return a.count("the hardware reports corrected memory errors at mc0: 12") == 1 })
			}
		})
	}
}

func TestNothingIsSentToAnUnfitPartner(t *testing.T) {
	a, b, ca, _ := scripted(t)
	runOn(t, a)
	b.sensors.pulled.Store(true)
	a.statusSays(t, ca, "Host b is unfit: its network port eth0 has no carrier")
	_, drain := ca.Drain(t.Context())
	for _, err := range []error{drain, ca.Switchover(t.Context(), "db"), ca.TestFailover(t.Context(), "db")} {
		if refused, ok := errors.AsType[*api.Error](err); !ok || refused.Reason != api.ReasonPartnerUnfit {
			t.Errorf("%v, want a refusal", err)
		}
	}
	if _, err := os.Stat(filepath.Join(a.dir, "drained")); err == nil {
		t.Error("the host is drained all the same")
	}
	b.sensors.pulled.Store(false)
	a.eventually(t, "a drain is taken", func() bool { _, err := ca.Drain(t.Context()); return err == nil })
}
