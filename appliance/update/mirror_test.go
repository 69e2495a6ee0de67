package main

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

func (f *fake) Status(context.Context) (api.Status, error) { return f.status, nil }

func (f *fake) LeaveMirror(context.Context) error {
	if f.stays == nil {
		f.left++
	}
	return f.stays
}

const onlyCopy = "host b has the only current copy"

// onMirror is a host with a staged update, whose VM is on a mirror without a witness.
func onMirror(t *testing.T) (*program, *fake) {
	t.Helper()
	p, f, _ := newProgram(t)
	f.host.OnMirror, f.status.Mirror = true, &api.Mirror{State: api.MirrorMirrored}
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Replicated: true}}
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	return p, f
}

// ticks lets twice the time pass for which an update waits, or less if the host restarts.
func ticks(t *testing.T, p *program, f *fake, each func()) {
	for end := p.uptime() + 2*trial.Patience; f.boots == 0 && p.watches() && p.uptime() < end; each() {
		p.tick(t.Context())
	}
}

func post(t *testing.T, p *program, path string, status int) string {
	t.Helper()
	got, code := ask(t, p, http.MethodPost, "/v1/update/"+path, nil)
	if code != status {
		t.Fatalf("%s: %d %s", path, code, got)
	}
	return got
}

func TestOnlyCopyStaysOn(t *testing.T) {
	p, f := onMirror(t)
	f.vms, f.status.Mirror.State = nil, api.MirrorDegraded // the VM runs on the partner
	f.refuse(api.ReasonOnlyCopy, onlyCopy, api.ActionTryUpdate, api.ActionRestartHost)
	for _, path := range []string{"try", "restart"} {
		if got := post(t, p, path, http.StatusConflict); !strings.Contains(got, onlyCopy) || !strings.Contains(got, `"only-copy"`) {
			t.Errorf("%s: %s", path, got)
		}
	}
	f.stays = api.Errorf(http.StatusConflict, onlyCopy)
	post(t, p, "restart?force=1", http.StatusOK)
	if ticks(t, p, f, func() {}); f.boots != 1 {
		t.Error("a forced restart has waited")
	}
}

func TestMirrorDegradesBeforeTheRestart(t *testing.T) {
	for _, path := range []string{"try", "restart"} {
		p, f := onMirror(t)
		post(t, p, path, http.StatusOK)
		f.status.Mirror.State = api.MirrorDegraded
		f.wait(api.ReasonOnlyCopy, onlyCopy)
		if ticks(t, p, f, func() {}); f.boots != 0 || !p.m.Failed || !strings.Contains(p.m.Last, onlyCopy) {
			t.Errorf("%s: %d restarts, %+v", path, f.boots, p.m.State)
		}
	}
}

func TestRestartNeedsTheHandover(t *testing.T) {
	for _, path := range []string{"try", "restart"} {
		p, f := onMirror(t)
		f.stays = api.Errorf(http.StatusConflict, onlyCopy)
		post(t, p, path, http.StatusOK)
		if ticks(t, p, f, func() {}); f.boots != 0 || p.m.Tries != 0 {
			t.Fatalf("%s: %d restarts without a handover, %+v", path, f.boots, p.m.State)
		}
		f.stays = nil
		if ticks(t, p, f, func() {}); f.boots != 1 || f.left != 1 {
			t.Errorf("%s: %d restarts, %d handovers", path, f.boots, f.left)
		}
	}
}

func TestSecondHostWaitsForTheResync(t *testing.T) {
	p, f := onMirror(t)
	progress := &api.MirrorProgress{LeftBytes: 1 << 40}
	f.status = api.Status{Mirror: &api.Mirror{State: api.MirrorResyncing, Resync: progress}}
	f.wait(api.ReasonOnlyCopy, onlyCopy)
	post(t, p, "try", http.StatusOK)
	if ticks(t, p, f, func() { progress.LeftBytes-- }); f.boots != 0 || f.drains != 0 || p.m.Waits() != onlyCopy {
		t.Fatalf("%d restarts, %d drains, waits for %q, %+v", f.boots, f.drains, p.m.Waits(), p.m.State)
	}
	f.status = api.Status{Mirror: &api.Mirror{State: api.MirrorMirrored}}
	clear(f.policy)
	if ticks(t, p, f, func() {}); f.boots != 1 || f.left != 1 {
		t.Errorf("%d restarts, %d handovers, %+v", f.boots, f.left, p.m.State)
	}
}

func TestMirrorInATrial(t *testing.T) {
	for name, c := range map[string]struct {
		state   api.MirrorState
		step    int64
		witness bool
		lacks   string
	}{
		"resync advances": {api.MirrorResyncing, 1, true, ""},
		"resync is stuck": {api.MirrorResyncing, 0, true, "the mirror: it is resyncing"},
		"degraded":        {api.MirrorDegraded, 0, true, "the mirror: it is degraded"},
		"no vote":         {api.MirrorMirrored, 0, false, "the witness: it can't vote"},
	} {
		p, f := onMirror(t)
		f.status.Mirror.Witness = api.MirrorWitness{Address: "192.0.2.7:7444", OK: true}
		post(t, p, "try", http.StatusOK)
		ticks(t, p, f, func() {})
		m, progress := trial.New(p.m.State, trial.Boot{Running: 1}), &api.MirrorProgress{LeftBytes: 1 << 40}
		f.status.Mirror.State, f.status.Mirror.Resync, f.status.Mirror.Witness.OK = c.state, progress, c.witness
		m.Drained = false
		kept := false
		for ; !kept && !m.Failed; progress.LeftBytes -= c.step {
			kept = m.Tick(p.look(t.Context()), p.uptime()) == trial.Keep
		}
		if kept != (c.lacks == "") || m.Last != c.lacks {
			t.Errorf("%s: kept: %t, %q", name, kept, m.Last)
		}
	}
}
