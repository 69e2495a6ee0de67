package monitor

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/internal/system"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/internal/fitness"
)

// host is a Monitor with fakes for the host's power and its VMs' processes.
type host struct {
	*storagetest.Host
	m     *Monitor
	asked atomic.Int32 // how often the processes were asked although a recent listing exists
}

func (*host) Describe(*api.Host)                         {}
func (*host) DescribePartner(*api.Partner)               {}
func (*host) Findings() []api.Finding                    { return nil }
func (*host) Fitness() (wire.Fitness, []fitness.Counter) { return wire.Fitness{}, nil }
func (*host) SATA() string                               { return "ok" }
func (*host) MaxCPUs() (int, string)                     { return 1, "" }

func (h *host) VM(ctx context.Context, name string) (api.VM, error) {
	return h.Fleet.State(ctx, name), nil
}

func (h *host) VMs(ctx context.Context) ([]api.VM, error) {
	h.asked.Add(1)
	return h.Fleet.VMs(ctx)
}

func (h *host) Recent(ctx context.Context, _ time.Duration) vms.Listing {
	return vms.Listing{At: time.Now(), VMs: h.Fleet.States(ctx)}
}

func newHost(t testing.TB, base *storagetest.Host) *host {
	file := func(name string) string { return filepath.Join(base.Dir, name) }
	text, err := json.Marshal(map[string]any{"name": base.Name, "peer": base.Settings().Peer})
	if err != nil || os.WriteFile(file("host.json"), text, 0o600) != nil {
		t.Fatal("host.json wasn't written")
	}
	store := &settings.Store{Files: hostset.Files{Config: file("host.json"), Password: file("password")}}
	if err := store.Apply(base.Name); err != nil {
		t.Fatal(err)
	}
	loaded := settings.Load(file("host.json"))
	id := system.LoadKey(system.Files{Key: file("host.key"), Token: file("token"), RunDir: base.Dir}, base.Report.Log)
	if err := id.Identify(loaded.Config()); err != nil {
		t.Fatal(err)
	}
	h := &host{Host: base}
	h.m = New(Config{
		HostJSON: file("host.json"), HistoryDir: file("history"), Poll: 3 * time.Second,
		NICs: func() []checkup.NIC { return nil }, Addresses: func() []string { return nil },
		Mirror:      func(context.Context) *api.Mirror { return nil },
		Spool:       func() *api.Spool { return nil },
		Backups:     func() status.Backups { return status.Backups{} },
		Differences: func() []api.Component { return nil },
		Pairing:     func() partner.State { return partner.State{} },
		KVM:         system.NewKVM(func() (platform.Hardware, error) { return platform.Hardware{}, nil }, h.Gate, h.Report),
		Programs:    system.NewPrograms(nil, func() bool { return false }, h.Gate, h.Ops),
		Identity:    id, Loaded: loaded, Store: store, Power: h, Fleet: h.Fleet, VMs: h,
		Volume: h.Session, Storage: h.Service, Link: h.Link, Report: h.Report,
	}, h.Ops)
	return h
}

// startPair runs two monitors. Host a has the primary of db, and host b its secondary.
func startPair(t *testing.T) (p *daemontest.Pair, a, b *host) {
	p = daemontest.NewPair(t)
	s := storagetest.New(t, p)
	s.Create("db")
	a, b = newHost(t, s.A), newHost(t, s.B)
	a.set(api.VM{Role: "primary", Live: true, Protected: true})
	b.set(api.VM{Role: "secondary"})
	p.Start()
	for _, h := range []*host{a, b} {
		p.Go(func(ctx context.Context) { h.m.Run(ctx, func(api.Status) {}) })
	}
	time.Sleep(30 * time.Second)
	return p, a, b
}

// set changes the replica of db, and what the partner hears of it.
func (h *host) set(v api.VM) {
	v.Name = "db"
	h.Fleet.Set(v)
	h.SetSelf(api.Partner{CPUs: 1, VMs: []api.Copy{v.Copy()}})
}

func (h *host) scrape() string {
	w := httptest.NewRecorder()
	ops.GetMetrics.From(h.Ops)(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// Nobody asks for the outages while the guest is off, so only the samples can record it.
func TestCrashIsInAllReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := startPair(t)
		off := api.VM{Role: "standby", Owner: api.OwnerNobody}
		crashed := off
		crashed.Record = &api.GuestRecord{LastEnd: api.GuestEnd{At: time.Now(), Cause: api.ReasonGuestHalted, Line: "oops", Console: "oops", State: api.EndOff}}
		a.set(crashed)
		b.set(off)
		time.Sleep(time.Minute)
		for _, h := range []*host{a, b} {
			alerts, _ := h.m.alerter.List(t.Context())
			if !slices.ContainsFunc(alerts.Active, func(a api.Alert) bool { return a.Reason == api.AlertVMCrashed && a.Console == "oops" }) {
				t.Errorf("the alerts of host %s are %+v", h.Name, alerts.Active)
			}
			if text := h.scrape(); !strings.Contains(text, `duet_vm_state{state="failed",vm="db"} 1`) || !strings.Contains(text, `duet_vm_protection_wanted{vm="db"} 1`) {
				t.Errorf("the metrics of host %s miss the crash", h.Name)
			}
		}
		a.set(off)
		time.Sleep(time.Minute)
		for _, h := range []*host{a, b} {
			list := h.m.Outages(t.Context())
			if len(list) != 1 || list[0].To == nil || (list[0].To.Sub(*list[0].From)-time.Minute).Abs() > sampleEvery {
				t.Errorf("the outages of host %s are %+v", h.Name, list)
			}
			shown := slices.DeleteFunc(h.m.Events(t.Context(), time.Time{}, "db", true), func(e api.Event) bool { return e.Importance == api.ImportantDetail })
			if len(shown) != 1 || !strings.HasPrefix(shown[0].Text, "db has crashed") {
				t.Errorf("the pair's events at host %s are %+v", h.Name, shown)
			}
		}
	})
}

func TestBothHostsListANewOutageAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := startPair(t)
		a.set(api.VM{Role: "primary", Live: true})
		theirs, own := b.m.Outages(t.Context()), a.m.Outages(t.Context())
		if len(own) != 1 || len(theirs) != 1 || theirs[0].Text != own[0].Text {
			t.Errorf("host a lists %+v, and host b %+v", own, theirs)
		}
	})
}

// TestSamplesReuseTheListing guards the goal of 1 % of a processor.
func TestSamplesReuseTheListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, _ := startPair(t)
		before := a.asked.Load()
		time.Sleep(time.Minute)
		a.scrape()
		if n := a.asked.Load() - before; n > 0 {
			t.Errorf("the processes were asked %d times", n)
		}
	})
}

func TestStatusHasBothHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := startPair(t)
		for label, replicas := range map[string][2]api.VM{
			"lagging": {{Role: "primary", Live: true, Protected: true, LagMS: 4000}, {Role: "secondary"}},
			"off":     {{Role: "standby"}, {Role: "standby"}}, // Only the volume has that.
		} {
			a.set(replicas[0])
			b.set(replicas[1])
			time.Sleep(sampleEvery)
			for _, h := range []*host{a, b} {
				s := h.m.Status(t.Context())
				if s.VMs[0].Label != label || s.VolumeFreeBytes == 0 || s.VolumeFreeBytes >= s.VolumeBytes {
					t.Errorf("host %s: db is %s, want %s; %d of %d bytes are free", h.Name, s.VMs[0].Label, label, s.VolumeFreeBytes, s.VolumeBytes)
				}
				known := slices.DeleteFunc(s.Loads, func(l api.HostLoad) bool { return l.AvailableBytes == 0 || l.AvailableBytes > l.MemoryBytes })
				if len(known) != 2 || known[0].Host == known[1].Host {
					t.Errorf("host %s has the loads %+v", h.Name, known)
				}
			}
		}
	})
}

func TestCheckNamesAMissingDirectNIC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, storagetest.New(t, daemontest.NewPair(t)).A)
		if err := os.WriteFile(h.m.cfg.HostJSON, []byte(`{"name": "a", "direct": "eth7"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		h.m.cfg.Loaded = settings.Load(h.m.cfg.HostJSON)
		findings := h.m.Check(t.Context())
		if !slices.ContainsFunc(findings, func(f api.Finding) bool {
			return f.What == "direct link" && f.Grade == api.Missing && strings.Contains(f.Line, "eth7 was not found")
		}) {
			t.Errorf("got %+v", findings)
		}
	})
}
