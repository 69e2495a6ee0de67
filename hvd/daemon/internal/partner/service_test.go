package partner

import (
	"context"
	"crypto/ed25519"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/ftlink/pairing"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/internal/system"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
)

func newService(t *testing.T, h *daemontest.Host) *Service {
	path := filepath.Join(h.Dir, "host.json")
	s, err := NewService(ServiceConfig{
		HostJSON: path, Identity: &system.Identity{Name: h.Name, Key: hostkey.New()}, Settings: h.Settings,
		Reload: func() error {
			cfg, err := hostcfg.Load(path)
			if err == nil {
				h.Configure(func(c *hostcfg.Config) { *c = *cfg })
			}
			return err
		},
		MarkNew: func() error { return nil }, WakeVolume: func() {}, ReleaseStays: func() bool { return true },
		Host: func(context.Context) api.Host { return api.Host{} }, NICs: func() []checkup.NIC { return nil },
		Fleet: h.Fleet, Gate: h.Gate, Link: h.Link, Report: h.Report,
	}, h.Ops)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func TestOnlyADeadPartnerWithoutReplicasIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t, admit.Replicating)
		a, c := newService(t, p.A), pairing.Side{Name: "c", Key: hostkey.New().Public().(ed25519.PublicKey)}
		p.Start()
		wantError(t, a.Pin(c, "eth1", nil), "host b, which is alive")
		p.Cut()
		p.A.Set(admit.Facts{admit.Replicating: "VM db is in lockstep"})
		wantError(t, a.Pin(c, "eth1", nil), "VM db is in lockstep")
		wantError(t, a.unpair(t.Context()), "VM db is in lockstep")
		p.A.Set(nil)
		err := a.Pin(c, "eth1", []byte(`{"volume": {"portal": "192.0.2.1", "target": "iqn.c", "lun": 0}}`))
		if err != nil || p.A.Link.Partner() != "c" || !slices.Equal(p.A.Fleet.Commands(), []string{"* introduce"}) {
			t.Errorf("the partner is %q: %v", p.A.Link.Partner(), err)
		}
		err = a.unpair(t.Context())
		if cfg := p.A.Settings(); err != nil || cfg.Peer != nil || cfg.Volume == nil || a.Search.State().Code == "" {
			t.Errorf("unpaired: %+v, %v", cfg, err)
		}
		wantError(t, a.unpair(t.Context()), "has no partner")
	})
}

func TestPartnerAnswersARenameBeforeItReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t)
		a, _ := newService(t, p.A), newService(t, p.B)
		p.Start()
		err := a.AnnounceName(t.Context(), "left")
		synctest.Wait()
		before := p.B.Link.Partner()
		time.Sleep(time.Second)
		if err != nil || before != "a" || p.B.Link.Partner() != "left" {
			t.Errorf("host b's partner is %s, then %s: %v", before, p.B.Link.Partner(), err)
		}
	})
}

func TestPartnersReleaseIsKnownWhileItIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := daemontest.NewPair(t).A
		s := newService(t, h)
		s.Learned(api.Partner{CPUs: 1})
		wantError(t, h.Gate.Check(t.Context(), admit.SetNewField), "needs both hosts updated")
		s.Learned(api.Partner{CPUs: 4, Extents: true, Definitions: 7})
		if err := h.Gate.Check(t.Context(), admit.SetNewField); err != nil || !s.Extents() || s.Abilities().Definitions != 7 {
			t.Errorf("%+v, %v", s.Abilities(), err)
		}
		s.cfg.ReleaseStays = func() bool { return false }
		if s.Extents() || s.Abilities().Definitions != 0 {
			t.Errorf("with an update on trial: %+v", s.Abilities())
		}
	})
}

func TestOperationsRunOnTheNamedHost(t *testing.T) {
	for _, older := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := daemontest.NewPair(t)
			for _, h := range []*daemontest.Host{p.A, p.B} {
				configure := func(context.Context, ops.SettingsRequest) (api.Settings, error) {
					return api.Settings{Host: h.Name}, nil
				}
				if older && h == p.B {
					v020.Serve(h.Link, v020.Host{Configure: configure})
					continue
				}
				ops.RegisterSettings(h.Ops, configure)
				Forwarder{Name: h.Name, Link: h.Link, Older: v020.Operations(h.Link, nil)}.Wrap(h.Ops)
			}
			p.Start()
			get := ops.GetSettings.From(p.A.Ops)
			for name, want := range map[string]string{"": "a", "A ": "a", "B": "b"} {
				if s, err := get(t.Context(), name); err != nil || s.Host != want {
					t.Errorf("host %q: %+v, %v", name, s, err)
				}
			}
			_, err := get(t.Context(), "c")
			wantError(t, err, "neither this host, a, nor its partner")
			_, err = ops.ConfirmSettings.From(p.A.Ops)(t.Context(), "b")
			wantError(t, err, "doesn't reach host b over the network (at no address)")
		})
	}
}

func TestLostAnswerIsNotSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := daemontest.NewPair(t)
		ops.RegisterActions(p.A.Ops, func(context.Context, string, string) (api.Outcome, error) { return api.Outcome{}, ops.ErrElsewhere })
		Forwarder{Name: "a", Link: p.A.Link, Older: v020.Operations(p.A.Link, func(string) (*api.Client, error) {
			t.Error("the partner is asked a second time")
			return nil, errors.New("no API")
		})}.Wrap(p.A.Ops)
		link.Serve(p.B.Link, "stopVM", func(context.Context, []string) (any, error) { p.Cut(); return nil, nil })
		p.Start()
		for _, want := range []string{"its answer was lost", "ask host b itself"} {
			_, err := ops.Actions["stop"].From(p.A.Ops)(t.Context(), "db")
			wantError(t, err, want)
			synctest.Wait()
		}
	})
}
