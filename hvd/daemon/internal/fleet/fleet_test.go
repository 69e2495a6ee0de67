package fleet

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/supervise"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/volume"
)

func reporter(events *journal.Journal) *journal.Reporter {
	return journal.NewReporter("a", events, func(string) {})
}

// TestRoleWithoutProcess looks at a VM whose process doesn't answer: the roles aren't words of the protocol's.
func TestRoleWithoutProcess(t *testing.T) {
	v := newVM("db", t.TempDir(), reporter(journal.Memory()))
	v.define(volume.Definition{Output: volume.OutputVerified}, nil)
	want := func(what, role, fault string, why api.Reason) {
		t.Helper()
		got, wanted := v.State(t.Context()), api.VM{Name: "db", Output: volume.OutputVerified, Role: role, Error: fault, ErrorReason: why}
		if got != wanted {
			t.Errorf("%s: %+v, want %+v", what, got, wanted)
		}
	}
	want("not started yet", "waiting", "", "")
	v.changed(supervise.Change{Running: true, PID: 1})
	want("started a moment ago", "waiting", "", "")
	v.changed(supervise.Change{Reason: "exit status 1", Last: "no disk", Again: time.Second})
	want("ended", "failed", "no disk", api.ReasonNoProcess)
	v.changed(supervise.Change{Running: true, PID: 2})
	want("started again", "waiting", "no disk", api.ReasonNoProcess)
	v.define(volume.Definition{Output: volume.OutputVerified}, api.Refusef(503, api.ReasonNoMemory, "too little memory"))
	want("never to be started", "failed", "too little memory", api.ReasonNoMemory)
}

// TestSilentProcess has a VM whose process takes a connection and says nothing: its guest may well run.
func TestSilentProcess(t *testing.T) {
	f := New(Config{RunDir: t.TempDir(), Report: reporter(journal.Memory())})
	m, ended := f.add("db"), false
	m.cancel = func() { ended = true }
	if err := prepare(m.dir); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(m.dir, vmsock.APIName))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if got := m.State(t.Context()); !got.Silent || got.Error != "the VM's process doesn't answer in time" {
		t.Errorf("%+v", got)
	}
	f.Introduce(t.Context())
	if ended {
		t.Fatal("a guest that may run alone was ended, as there is a new partner")
	}

	// The two requests that timed out are still queued, and are served at any time from now on.
	var introduced atomic.Int32
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == "/v1/vm/peer" {
			introduced.Add(1)
		}
		fmt.Fprint(w, `{"live": true}`)
	}))
	for range 2 { // the second time there is nobody to be told
		f.IntroduceLate(t.Context())
	}
	if n := introduced.Load(); n != 1 || ended {
		t.Errorf("the process was told of the partner %d times; ended: %v", n, ended)
	}
}

// TestSameFaultIsToldOnce repeats a fault until the journal would fill with it.
func TestSameFaultIsToldOnce(t *testing.T) {
	events := journal.Memory()
	v := newVM("db", t.TempDir(), reporter(events))
	end := func(last string, again time.Duration) {
		v.changed(supervise.Change{Running: true, PID: 1})
		v.changed(supervise.Change{Reason: "exit status 1", Last: last, Again: again})
	}
	for i, c := range []struct {
		last  string
		again time.Duration
		total int // events after it
	}{
		{"x", 0, 2},
		{"x", time.Second, 4},
		{"x", 8 * time.Second, 6},
		{"x", 16 * time.Second, 7},
		{"x", 30 * time.Second, 7},
		{"x", 30 * time.Second, 7},
		{"y", 30 * time.Second, 8},
		{"y", 30 * time.Second, 9},
		{"y", 0, 10},
		{"y", time.Second, 12},
	} {
		end(c.last, c.again)
		if n := len(events.List()); n != c.total {
			t.Fatalf("%d events after end %d (%q, pause %v), want %d", n, i, c.last, c.again, c.total)
		}
	}
	v.changed(supervise.Change{Running: true, PID: 1})
	v.changed(supervise.Change{Reason: "exit status 0", Final: true})
	if n := len(events.List()); n != 14 {
		t.Errorf("%d events after the last end, want 14", n)
	}
}
