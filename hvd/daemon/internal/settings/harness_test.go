package settings

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/checkup"
	"github.com/duet-ft/duet/hvd/daemon/internal/settings/hostset"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

var errUpdater = errors.New("the updater was asked")

// host runs a Service, and replaces it by a new one whenever it asks for a restart.
type host struct {
	*storagetest.Host
	t       *testing.T
	pair    *daemontest.Pair
	units   *storagetest.Pair
	turn    chan struct{} // held by the host that restarts, since both share the link
	service atomic.Pointer[Service]
	facts   atomic.Pointer[admit.Facts]
	starts  atomic.Int32
	crash   chan struct{}
}

// onPair runs a test in virtual time, on two hosts that have their session and their volume.
func onPair(t *testing.T, test func(t *testing.T, a, b *host)) {
	synctest.Test(t, func(t *testing.T) {
		p, turn := daemontest.NewPair(t), make(chan struct{}, 1)
		units := storagetest.New(t, p)
		var hosts []*host
		for _, base := range []*storagetest.Host{units.A, units.B} {
			h := &host{Host: base, t: t, pair: p, units: units, turn: turn, crash: make(chan struct{})}
			h.set(nil)
			h.write("host.json", fmt.Sprintf(`{"name": %q, "peer": {"name": %q, "key": %q}, "volume": {"portal": "192.0.2.5", "target": %q, "lun": 0}}`,
				h.Name, h.Link.Partner(), h.Link.PartnerKey(), storagetest.Target))
			store := h.newStore()
			_ = store.Apply(h.Name) // Nothing is staged yet.
			h.start(store)
			p.OnStart(h.run)
			hosts = append(hosts, h)
		}
		p.Start()
		pass(5 * time.Second)
		test(t, hosts[0], hosts[1])
	})
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (h *host) newStore() *Store {
	path := func(name string) string { return filepath.Join(h.Dir, name) }
	files := hostset.Files{Config: path("host.json"), Password: path("password"), Certificates: path("ssl"), Booted: path("booted")}
	return &Store{Files: files, Services: h.Dir, ConfirmWithin: api.ConfirmWithin}
}

func (h *host) start(store *Store) {
	gate := admit.NewGate(func() admit.Hosts { return admit.Hosts{Self: h.Name, Partner: h.Link.Partner()} })
	gate.Watch(func(_ context.Context, _ string, f admit.Facts) { maps.Copy(f, *h.facts.Load()) }, admit.Occupied, admit.UpdateTrial, admit.Move)
	loaded := Load(store.Files.Config)
	changed := func(hostset.Values) { h.Configure(func(c *hostcfg.Config) { *c = *loaded.Config() }) }
	changed(nil)
	h.service.Store(New(Config{
		Name: h.Name, Poll: daemontest.Poll, Loaded: loaded, Store: store, Changed: changed,
		AnnounceName: func(context.Context, string) error { return nil },
		Restart:      func(context.Context) error { return errUpdater },
		Drained:      func() bool { return false },
		Addresses:    func() []string { return nil },
		NICs: func() []checkup.NIC {
			return []checkup.NIC{{Name: "eth0", MAC: "52:54:00:00:00:01", Use: "management"}, {Name: "eth2", MAC: "52:54:00:00:00:03"}}
		},
		Definitions: h.Fleet.Definitions, Volume: h.Session, Storage: h.Service, Gate: gate, Link: h.Link, Report: h.Report,
	}, ops.Table{}))
	h.starts.Add(1)
}

func (h *host) run(ctx context.Context) {
	for {
		life, end := context.WithCancel(ctx)
		s, crashed := h.service.Load(), make(chan bool, 1)
		go func() {
			select {
			case <-h.crash:
				crashed <- true
				end()
			case <-life.Done():
				crashed <- false
			}
		}()
		s.Run(life, end)
		end()
		if ctx.Err() != nil {
			return
		}
		store := s.store
		if <-crashed {
			store = h.newStore()
		}
		if err := store.Apply(h.Name); err != nil {
			h.t.Error(err)
		}
		h.turn <- struct{}{}
		h.pair.Cut()
		h.start(store)
		h.LogOut()
		h.pair.Connect()
		<-h.turn
	}
}

func (h *host) set(f admit.Facts) { h.facts.Store(&f) }

func (h *host) write(name, text string) {
	if err := os.WriteFile(filepath.Join(h.Dir, name), []byte(text), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

// has reports whether host.json contains text.
func (h *host) has(text string) bool {
	return strings.Contains(string(content(filepath.Join(h.Dir, "host.json"))), text)
}

func (h *host) ask(r ops.SettingsRequest) (api.Settings, error) {
	return h.service.Load().Configure(h.t.Context(), r)
}

func (h *host) must(r ops.SettingsRequest) api.Settings {
	h.t.Helper()
	s, err := h.ask(r)
	if err != nil {
		h.t.Fatalf("%s %s: %v", r.Action, r.Patch, err)
	}
	return s
}

func (h *host) refuses(r ops.SettingsRequest, want string) {
	h.t.Helper()
	if _, err := h.ask(r); err == nil || !strings.Contains(err.Error(), want) {
		h.t.Errorf("%s %s: %v, want %q", r.Action, r.Patch, err, want)
	}
}

func (h *host) wantRestarts(n int32) {
	h.t.Helper()
	if got := h.starts.Load() - 1; got != n {
		h.t.Fatalf("host %s has restarted %d times, want %d", h.Name, got, n)
	}
}

func (h *host) warnings() string { return strings.Join(h.service.Load().store.Warnings(), "; ") }

func do(action string) ops.SettingsRequest { return ops.SettingsRequest{Action: action} }

func patch(text string) ops.SettingsRequest {
	return ops.SettingsRequest{Action: "patch", Patch: json.RawMessage(text)}
}

func dry(text string) ops.SettingsRequest {
	r := patch(text)
	r.DryRun = true
	return r
}
