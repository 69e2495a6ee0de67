package notify

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// stepped is a rig whose clock waits for each attempt.
func stepped(t *testing.T, dir string) *rig {
	r := &rig{now: time.Now(), status: api.Status{Host: api.Host{Name: "a"}}}
	r.Service = New(Config{Host: "a", HostJSON: filepath.Join(dir, "host.json"), Log: func(_, line string) { t.Log(line) }})
	writer := r.startWriter()
	r.stop = sync.OnceFunc(func() { writer.Close(); <-writer.Done() })
	t.Cleanup(r.stop)
	return r
}

// after lets time pass, and expects the state of the first destination.
func (r *rig) after(t *testing.T, d time.Duration, state string) {
	t.Helper()
	for end := r.now.Add(d); r.now.Before(end); r.now = r.now.Add(10 * time.Second) {
		if r.own {
			r.status.Components, _ = r.Components()
		}
		r.step(t.Context(), r.now, r.status)
		r.attempts.Wait()
	}
	if list, _ := r.Components(); list[0].State != state {
		t.Fatalf("%+v, want %s", list, state)
	}
}

func TestBrokenMailIsCarried(t *testing.T) {
	var beats, told atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			beats.Add(1)
		} else if body := string(must(io.ReadAll(r.Body))); strings.Contains(body, "by mail fail") && strings.Contains(body, "535") {
			told.Add(1)
		}
	}))
	defer web.Close()
	server, ca := authority()
	dir, l := t.TempDir(), listen(t)
	serveMail(t, l, server)
	a := hostcfg.Alerts{CA: ca, Heartbeat: &hostcfg.AlertHeartbeat{URL: web.URL}, Mail: &hostcfg.AlertMail{
		Server: l.Addr().String(), From: "a@example.org", To: []string{"b@example.org"}, User: "duet", Password: "expired",
	}}
	configure(t, dir, a)
	r := stepped(t, dir)
	r.own = true
	r.after(t, 4*time.Minute, api.StateFailed)
	r.stop()

	beats.Store(0)
	r = stepped(t, dir)
	r.own = true
	if r.after(t, 2*time.Minute, api.StateFailed); beats.Load() > 0 || !strings.Contains(r.List().Channels[1].Error, "withheld") {
		t.Errorf("%d heartbeats after a restart: %+v", beats.Load(), r.List().Channels)
	}
	a.Webhook = &hostcfg.AlertWebhook{URL: web.URL}
	configure(t, dir, a)
	r.Reload()
	r.after(t, 0, api.StateFailed)
	if r.after(t, 2*time.Minute, api.StateFailed); beats.Load() == 0 || told.Load() != 1 {
		t.Errorf("with a webhook: %d heartbeats, %d messages", beats.Load(), told.Load())
	}
	a.Mail.Password = "hush"
	configure(t, dir, a)
	r.Reload()
	if r.after(t, 3*time.Minute, api.StateOK); len(r.List().Active) > 0 {
		t.Errorf("still active: %+v", r.List().Active)
	}
}

func TestMailIsTriedDaily(t *testing.T) {
	dir, l := t.TempDir(), listen(t)
	box := serveMail(t, l, nil)
	configure(t, dir, hostcfg.Alerts{Mail: &hostcfg.AlertMail{Server: l.Addr().String(), Security: "none", From: "a@example.org", To: []string{"b@example.org"}}})
	r := stepped(t, dir)
	if r.after(t, time.Hour, api.StateOK); len(box) > 0 || r.List().Channels[0].Delivered != nil {
		t.Error("the check has sent mail, or says so")
	}
	l.Close()
	r.after(t, 23*time.Hour, api.StateOK)
	r.after(t, 5*time.Minute, api.StateFailed)
}

// Nothing is queued, as when the partner has delivered it all.
func TestFaultEndsByItself(t *testing.T) {
	var code atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(code.Load())) }))
	defer web.Close()
	for state, a := range map[string]hostcfg.Alerts{
		api.StateFailed:  {Webhook: &hostcfg.AlertWebhook{URL: web.URL}},
		api.StateWarning: {Heartbeat: &hostcfg.AlertHeartbeat{URL: web.URL}},
	} {
		dir := t.TempDir()
		configure(t, dir, a)
		r := stepped(t, dir)
		if _, none := r.Components(); none != (a.Webhook == nil) {
			t.Errorf("%+v has no channel: %v", a, none)
		}
		code.Store(http.StatusBadGateway)
		r.after(t, time.Second, api.StateOK)
		r.Test(t.Context(), r.status.Host)
		r.after(t, 15*time.Minute, state)
		code.Store(http.StatusOK)
		r.after(t, 11*time.Minute, api.StateOK)
	}
}
