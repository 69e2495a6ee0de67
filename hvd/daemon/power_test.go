package daemon

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/v020"
	"github.com/duet-ft/duet/hvd/daemon/upstest"
	"github.com/duet-ft/duet/image/tier"
)

// The shutdowns of real VM processes are tested on a native pair, in image/internal/nativetest.

const poweredOff = "the power is off"

func canPowerOff(_ *testing.T, h *host) {
	h.opt.PowerOff = func() error {
		h.log(poweredOff)
		return nil
	}
}

func wantRefusedShutdown(t *testing.T, err error, reason api.Reason, text string) {
	t.Helper()
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Reason != reason || !strings.Contains(e.Line, text) {
		t.Errorf("%v, want the refusal %s: %s", err, reason, text)
	}
}

func TestShutdownRefused(t *testing.T) {
	a, _, ca, cb := scripted(t, canPowerOff)
	runOn(t, a)
	_, err := ca.ShutdownHost(t.Context(), "", false)
	wantRefusedShutdown(t, err, api.ReasonEndsVMs, "would end VM web, which no other host protects")
	_, err = cb.ShutdownHost(t.Context(), " A", false)
	wantRefusedShutdown(t, err, api.ReasonEndsVMs, "would end VM web")
	_, err = ca.ShutdownHost(t.Context(), "c", true)
	wantRefusedShutdown(t, err, api.ReasonNotFound, `host "c" is neither`)

	l, err := service.Listen(a.opt.Services, "update")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		api.WriteJSON(w, api.Update{Phase: api.UpdateTrial})
	}))
	_, err = cb.ShutdownPair(t.Context(), false)
	wantRefusedShutdown(t, err, api.ReasonBusy, "host a is being updated")
	for _, c := range []*api.Client{ca, cb} {
		if h, err := c.Host(t.Context()); err != nil || h.ShuttingDown != "" || h.Drained {
			t.Errorf("after refusals: %+v, %v", h, err)
		}
	}
}

// stalled is a stream whose runs never come.
type stalled struct{ stream.Source }

func (stalled) Next(ctx context.Context) (stream.Run, error) {
	<-ctx.Done()
	return stream.Run{}, ctx.Err()
}

func TestShutdownSparesARestore(t *testing.T) {
	a, _, ca, _ := scripted(t, canPowerOff)
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	a.ready(t, ca, "db", "root")
	a.ready(t, ca, "web", "root")
	var from stream.Source
	a.eventually(t, "the stream begins", func() bool { // the VM may still be held for its zeroing
		from, _ = ca.ReadVM(ctx, "db", "", 0)
		return from != nil
	})
	from.Close()
	go ca.WriteVM(ctx, "copy", false, stalled{from})
	a.eventually(t, "the restore is all that runs", func() bool {
		jobs, _ := ca.Jobs(ctx)
		vms, _ := ca.VMs(ctx)
		return slices.ContainsFunc(jobs, func(j api.Job) bool { return j.Kind == api.JobRestore && j.State == api.JobRunning }) &&
			!slices.ContainsFunc(vms, func(v api.VM) bool { return v.DiskWork != nil })
	})
	_, err := ca.ShutdownHost(ctx, "", false)
	wantRefusedShutdown(t, err, api.ReasonBusy, "VM copy has a restore job under way")
}

// TestNoPowerOffElsewhere: a daemon on a developer's computer leaves that on.
func TestNoPowerOffElsewhere(t *testing.T) {
	h := newHost(t, goodConfig)
	h.start(t)
	_, err := h.client(t, "s3cret").ShutdownPair(t.Context(), true)
	wantRefusedShutdown(t, err, api.ReasonNoPowerOff, "isn't a Duet host")
}

func TestShutdownOutlivesDaemon(t *testing.T) {
	h := newHost(t, goodConfig)
	var works atomic.Bool
	h.opt.PowerOff = func() error {
		if !works.Load() {
			return errors.New("no ACPI")
		}
		h.log(poweredOff)
		return nil
	}
	end := h.start(t)
	c := h.client(t, "s3cret")
	if _, err := c.ShutdownHost(t.Context(), "", false); err != nil {
		t.Fatal(err)
	}
	h.statusSays(t, c, "it can't power off, so switch it off by hand: no ACPI")
	_, err := c.Undrain(t.Context())
	wantRefusedShutdown(t, err, "shutting-down", "host a is shutting down")
	end()
	works.Store(true)
	h.start(t)
	h.eventually(t, "the next daemon powers off", func() bool { return h.count(poweredOff) == 1 })
}

// withoutPowerCalls is the handler of a release that knows none of them.
type withoutPowerCalls struct{ session.Handler }

func (h withoutPowerCalls) Frame(c *session.Conn, f wire.Frame) {
	for _, call := range []string{"power report", v020.CallShutDown} {
		f.Payload = bytes.ReplaceAll(f.Payload, []byte(`"`+call+`"`), []byte(`"unknown"`))
	}
	h.Handler.Frame(c, f)
}

func TestPairShutdownWithOlderPartner(t *testing.T) {
	a, b, ca, cb := scripted(t, canPowerOff, func(_ *testing.T, h *host) {
		dial := h.opt.Link
		h.opt.Link = func(ctx context.Context, cfg session.Config) error {
			if cfg.Self.Name == "b" {
				cfg.Handler = withoutPowerCalls{cfg.Handler}
			}
			return dial(ctx, cfg)
		}
	})
	_, err := ca.ShutdownPair(t.Context(), false)
	wantRefusedShutdown(t, err, api.ReasonOlderPartner, "host b has an older release")
	if s, err := ca.ShutdownPair(t.Context(), true); err != nil || !slices.Equal(s.Hosts, []string{"a"}) {
		t.Fatalf("with force: %+v, %v", s, err)
	}
	a.eventually(t, "host a drains", func() bool { h, err := ca.Host(t.Context()); return err == nil && h.Drained })
	if h, err := cb.Host(t.Context()); err != nil || h.ShuttingDown != "" || b.count(poweredOff) > 0 {
		t.Errorf("host b: %+v, %v", h, err)
	}
}

// TestUPSIsSetAtRunTime gives a running host a UPS at Debian's nut-server, and then another one.
func TestUPSIsSetAtRunTime(t *testing.T) {
	tier.In(t, "slow")
	server := upstest.Start(t, "full", "empty")
	server.Set("empty", "OB LB")
	server.ForceShutdown("empty")
	h := newHost(t, `{"name": "a", "token": "s3cret"}`)
	canPowerOff(t, h)
	h.start(t)
	c := h.client(t, "s3cret")
	set := func(ups, line string) {
		t.Helper()
		if _, err := c.ChangeSettings(t.Context(), []byte(`{"ups": `+ups+`}`), api.SettingsChange{}); err != nil {
			t.Fatal(err)
		}
		h.eventually(t, "the UPS's line is "+line, func() bool { s, err := c.Host(t.Context()); return err == nil && s.UPS == line })
	}
	at := server.Address()
	set(`{"server": "`+at+`", "name": "full"}`, "full@"+at+" is on mains, charged to 80 %")
	set("null", "")
	if h.count("the host shuts down") > 0 {
		t.Fatal("it shuts down on mains")
	}
	set(`{"server": "`+at+`", "name": "empty"}`, "empty@"+at+" is about to cut the power (FSD OB LB), charged to 80 %")
	h.eventually(t, "the host powers off", func() bool { return h.count(poweredOff) == 1 })
}
