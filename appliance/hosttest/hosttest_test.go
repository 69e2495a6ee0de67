package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

// fakeHost has a policy that refuses the test once a VM is here.
type fakeHost struct {
	hasVM  atomic.Bool
	silent atomic.Int64 // for so many questions, the daemon doesn't answer
}

func (h *fakeHost) Host(context.Context) (api.Host, error) {
	return api.Host{Version: "1.2", Volume: "ok"}, nil
}

func (h *fakeHost) Admit(_ context.Context, action string) (api.Admission, error) {
	switch {
	case h.silent.Add(-1) >= 0:
		return api.Admission{}, errors.New("no answer")
	case h.hasVM.Load():
		return api.Admission{Answer: api.AdmitRefuse, Status: http.StatusConflict, Reason: api.ReasonHostInUse, Text: "no " + action}, nil
	}
	return api.Admission{Answer: api.AdmitAllow}, nil
}

func (h *fakeHost) Speed(_ context.Context, part string) (api.Finding, error) {
	if part == api.TestLink {
		return api.Finding{}, errors.New("no partner")
	}
	return api.Finding{What: part, Grade: api.Fine, Line: "fast"}, nil
}

// rig is a tester whose test of the hardware tells one result, and then waits to be told how it ends.
type rig struct {
	*tester
	fake   fakeHost
	begun  chan struct{}
	finish chan error
}

func newRig(t *testing.T) *rig {
	r := &rig{begun: make(chan struct{}), finish: make(chan error)}
	r.tester = &tester{host: &r.fake, root: t.TempDir(), lookEvery: time.Millisecond}
	r.hardware = func(ctx context.Context, length time.Duration, tell func(api.Finding)) error {
		tell(api.Finding{What: api.TestTorture, Grade: api.Fine, Line: length.String()})
		tell(api.Finding{What: api.TestReplay})
		r.begun <- struct{}{}
		select {
		case err := <-r.finish:
			return err
		case <-ctx.Done():
			return errors.New("killed")
		}
	}
	return r
}

func (r *rig) ask(t *testing.T, method, body string, status int) (answer api.HostTest) {
	t.Helper()
	w := httptest.NewRecorder()
	handler(r.tester).ServeHTTP(w, httptest.NewRequest(method, "/v1/hosttest", strings.NewReader(body)))
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != status {
		t.Fatalf("%s %s: %d %s, want %d", method, body, w.Code, w.Body, status)
	}
	return answer
}

func TestWholeTest(t *testing.T) {
	r := newRig(t)
	if s := r.ask(t, http.MethodDelete, "", http.StatusOK); s.Began != nil || s.Passed() {
		t.Errorf("before any test: %+v", s)
	}
	for _, body := range []string{`{"seconds": 0}`, `{"seconds": 259201}`, `{"seconds": "1h"}`, `[`} {
		r.ask(t, http.MethodPost, body, http.StatusBadRequest)
	}
	r.ask(t, http.MethodPost, "", http.StatusOK)
	<-r.begun
	r.ask(t, http.MethodPost, "{}", http.StatusConflict)
	if s := r.ask(t, http.MethodGet, "", http.StatusOK); !s.Running() || s.Doing != api.TestReplay || s.Passed() {
		t.Errorf("under way: %+v", s)
	}
	r.finish <- nil
	<-r.over
	s := r.ask(t, http.MethodGet, "", http.StatusOK)
	const want = "[{link missing not measured: no partner} {volume ok fast} {torture ok 1h0m0s}]"
	if !s.Passed() || fmt.Sprint(s.Results) != want || s.Computer["release"] != "1.2" {
		t.Errorf("at its end: %+v", s)
	}
}

// TestEndsEarly: a test that is broken off says why, keeps what it has found, and hasn't passed.
func TestEndsEarly(t *testing.T) {
	for want, end := range map[string]func(r *rig){
		"no continue-test":        func(r *rig) { r.fake.hasVM.Store(true) },
		"somebody has stopped it": func(r *rig) { r.ask(t, http.MethodDelete, "", http.StatusOK) },
		"no KVM":                  func(r *rig) { r.finish <- errors.New("no KVM") },
	} {
		r := newRig(t)
		r.ask(t, http.MethodPost, `{"seconds": 5}`, http.StatusOK)
		<-r.begun
		end(r)
		<-r.over
		if s := r.state(); s.Error != want || s.Passed() || s.Running() || len(s.Results) != 3 {
			t.Errorf("%+v, want the error %q", s, want)
		}
	}
}

func TestRefusedBesideVM(t *testing.T) {
	r := newRig(t)
	r.fake.hasVM.Store(true)
	if e := r.begin(t.Context(), 1); e == nil || e.Reason != api.ReasonHostInUse || e.Line != "no test-host" || r.state().Began != nil {
		t.Errorf("%v, %+v", e, r.state())
	}
}

// TestSilentDaemon: no test begins while a VM may be here, and none ends because its load keeps the daemon from answering.
func TestSilentDaemon(t *testing.T) {
	r := newRig(t)
	r.fake.silent.Store(1)
	if e := r.begin(t.Context(), 1); e == nil || e.Status != http.StatusServiceUnavailable {
		t.Fatalf("before the test: %v", e)
	}
	r.ask(t, http.MethodPost, `{"seconds": 5}`, http.StatusOK)
	<-r.begun
	for r.fake.silent.Store(3); r.fake.silent.Load() > 0; runtime.Gosched() {
		if s := r.state(); !s.Running() {
			t.Fatalf("it has ended: %s", s.Error)
		}
	}
	r.finish <- nil
	if <-r.over; !r.state().Passed() {
		t.Errorf("%+v", r.state())
	}
}

func TestFollow(t *testing.T) {
	const one = `echo '{"what": "memory", "grade": "ok"}'; `
	for script, want := range map[string]string{
		one:                                   "",
		one + "echo no room >&2; exit 1":      "(exit status 1): no room",
		one + "echo nonsense; exec sleep 600": "invalid character",
	} {
		told := 0
		err := follow(exec.CommandContext(t.Context(), "sh", "-c", script), func(api.Finding) { told++ })
		if told != 1 || (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %d findings, %v", script, told, err)
		}
	}
}

func TestComputer(t *testing.T) {
	root := t.TempDir()
	const card = "sys/bus/pci/devices/0000:01:00.0/"
	for name, content := range map[string]string{
		"proc/cpuinfo":                  "processor\t: 0\nmodel name\t: EPYC 9115\napicid\t: 7\n\nprocessor\t: 1\nmodel name\t: EPYC 9115\n\n",
		"proc/meminfo":                  "MemTotal:  99 kB\nMemFree: 1 kB\n",
		"sys/class/dmi/id/product_name": "PowerEdge R6615\n", "sys/class/dmi/id/product_serial": "secret\n",
		card + "class": "0x020000\n", card + "vendor": "0x8086\n", card + "device": "0x1521\n",
		"sys/bus/pci/devices/0000:00:00.0/class": "0x060000\n",
	} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../drivers/igb", filepath.Join(root, card, "driver")); err != nil {
		t.Fatal(err)
	}
	const want = "map[MemTotal:99 kB cpus:2 model name:EPYC 9115 product_name:PowerEdge R6615 release:1.2] [8086:1521 igb]"
	if got := fmt.Sprint(computer(root, "1.2"), devices(root)); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
