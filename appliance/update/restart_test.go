package main

import (
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/duet-ft/duet/appliance/bundle"
	"github.com/duet-ft/duet/appliance/update/trial"
	"github.com/duet-ft/duet/hvd/api"
)

const movesToDisk = "this host's system moves to disk sda, and starts from there next"

// TestOtherDisk puts the host's system on another disk: what the old one gets wouldn't come along, and what it has hasn't.
func TestOtherDisk(t *testing.T) {
	p, f, _ := newProgram(t)
	f.refuse(api.ReasonRestartFirst, movesToDisk, api.ActionReceiveUpdate, api.ActionTryUpdate)
	for method, path := range map[string]string{http.MethodPut: "/v1/update", http.MethodPost: "/v1/update/try"} {
		if got, code := ask(t, p, method, path, nil); code != http.StatusConflict || !strings.Contains(got, "moves to disk sda, and starts from there next") {
			t.Errorf("%s: %d %s", path, code, got)
		}
	}
	for _, s := range []trial.State{
		{Phase: trial.Staged, Slot: 1},
		{Phase: trial.Restarting, Slot: 1},
		{Phase: trial.Trial, Slot: 1},
		{Phase: trial.Staged, Slot: 0}, // the host ran from slot b, and on the new disk its release is in a
		{Phase: trial.Leaving, Slot: 0},
	} {
		p.m.State, p.m.Tries, p.m.Drained = s, 1, true
		if err := errors.Join(p.keep(), p.begin()); err != nil {
			t.Fatal(err)
		}
		if p.m.Phase != trial.Idle || p.m.Again || !p.m.Drained {
			t.Errorf("%s in slot %d, on the new disk: %+v", s.Phase, s.Slot, p.m.State)
		}
	}
}

// TestOtherDiskMeanwhile puts the system on another disk while a release waits for its next try: the host must not restart by itself, with
// the stick still in it, nor have its guests leave for that.
func TestOtherDiskMeanwhile(t *testing.T) {
	p, f, _ := newProgram(t)
	if got, code := ask(t, p, http.MethodPut, "/v1/update", makeBundle(t, bundle.Manifest{}, "new")); code != http.StatusOK {
		t.Fatal(got)
	}
	p.m.Again = true // after a bad try
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
	f.refuse(api.ReasonRestartFirst, movesToDisk, api.ActionContinueUpdate)
	for n := 0; p.watches() && n < int(2*trial.Hold/trial.Grace); n++ {
		p.tick(t.Context())
	}
	if f.boots != 0 || f.drains != 0 || !strings.Contains(p.m.Last, "wasn't tried: this host's system moves to disk sda") {
		t.Errorf("%d restarts, %d drains, %+v", f.boots, f.drains, p.m.State)
	}
	if err := p.begin(); err != nil || p.m.Phase != trial.Staged || p.m.Tries != 0 {
		t.Errorf("started again from the stick, without a try: %+v, %v", p.m.State, err)
	}
}

// TestRestart asks a host to restart: one whose daemon is silent, one whose policy refuses, and one that takes no updates.
func TestRestart(t *testing.T) {
	p, f, _ := newProgram(t)
	asks := func(path, want string) {
		t.Helper()
		if got, code := ask(t, p, http.MethodPost, path, nil); (code == http.StatusOK) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %d %s", path, code, got)
		}
	}
	f.down = true
	post(t, p, "restart", http.StatusServiceUnavailable)
	f.down = false
	f.policy[api.ActionRestartHost] = api.Admission{Answer: api.AdmitRefuse, Status: http.StatusServiceUnavailable, Text: "not yet"}
	post(t, p, "restart", http.StatusServiceUnavailable)
	f.refuse(api.ReasonEndsVMs, "a restart would end VM db", api.ActionRestartHost)
	asks("/v1/update/restart", "a restart would end VM db")
	p.tick(t.Context())
	if f.boots != 0 {
		t.Fatalf("%d restarts", f.boots)
	}

	clear(f.policy)
	p.without() // as it is on a host that runs from memory
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
	asks("/v1/update/restart", "")
	if u := p.state(); u.Phase != api.UpdateRestart {
		t.Errorf("%+v", u)
	}
	p.tick(t.Context())
	if f.drains != 1 || f.boots != 0 {
		t.Errorf("%d drains, %d restarts", f.drains, f.boots)
	}
	p.tick(t.Context())
	if f.boots != 1 {
		t.Errorf("%d restarts; it waits for %q", f.boots, p.state().Waits)
	}
	p.without()
	p.tick(t.Context())
	if f.host.Drained {
		t.Error("its guests can't come back")
	}
	f.vms = []api.VM{{Name: "db", Role: "solo", Live: true}}
	asks("/v1/update/restart?force=1", "")
	p.tick(t.Context())
	if f.boots != 2 {
		t.Errorf("forced: %d restarts; it waits for %q", f.boots, p.state().Waits)
	}
}

// TestDrainedUnheard has the host drained, but its daemon's answer doesn't come, and then the power fails: the update must know
// afterwards that it was the one who drained the host, or its guests never come back.
func TestDrainedUnheard(t *testing.T) {
	p, f, _ := newProgram(t)
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
	if got, code := ask(t, p, http.MethodPost, "/v1/update/restart", nil); code != http.StatusOK {
		t.Fatal(got)
	}
	f.unheard = true
	p.tick(t.Context())
	if err := p.begin(); err != nil || !f.host.Drained {
		t.Fatalf("drained %v, %v", f.host.Drained, err)
	}
	p.tick(t.Context())
	if f.host.Drained {
		t.Errorf("it stays drained: %+v", p.m.State)
	}
}

// TestNoListOfGuests lets the daemon say nothing of its guests while a release waits for them to leave.
func TestNoListOfGuests(t *testing.T) {
	p, f, _ := newProgram(t)
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
	f.host.Drained = true // and it can't leave
	asked, code := ask(t, p, http.MethodPost, "/v1/update/restart", nil)
	if code != http.StatusOK {
		t.Fatal(asked)
	}
	f.mute = true
	for range 10 {
		p.tick(t.Context())
	}
	if f.boots != 0 {
		t.Error("the host restarted with a guest on it")
	}
}

// TestRestartWithoutPerm has a /perm that is full: the host would forget that its guests are to come back.
func TestRestartWithoutPerm(t *testing.T) {
	p, f, _ := newProgram(t)
	p.dir = filepath.Join(p.dir, "gone")
	f.vms = []api.VM{{Name: "db", Role: "primary", Live: true, Protected: true}}
	if got, code := ask(t, p, http.MethodPost, "/v1/update/restart", nil); code != http.StatusOK {
		t.Fatal(got)
	}
	for range 5 {
		p.tick(t.Context())
	}
	if u := p.state(); f.boots != 0 || f.host.Drained || !strings.HasPrefix(u.Last, "the host didn't restart: the state of the update can't be kept") {
		t.Errorf("%d restarts, drained %v, %+v", f.boots, f.host.Drained, u)
	}
}
