package notify

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// rig runs the service of a host without a partner, with statuses that are 5 s apart by its clock.
type rig struct {
	*Service
	now    time.Time
	status api.Status
	own    bool // the status has the service's components
	stop   func()
}

func start(t *testing.T, dir string) *rig {
	r := &rig{now: time.Now(), status: api.Status{Host: api.Host{Name: "a"}}}
	r.Service = New(Config{
		Host: "a", HostJSON: filepath.Join(dir, "host.json"), Log: func(_, line string) { t.Log(line) },
		Tell: func(context.Context, alert.Report) error { return io.EOF },
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { r.Run(ctx); close(ended) }()
	r.stop = func() { cancel(); <-ended }
	t.Cleanup(r.stop)
	return r
}

func (r *rig) until(done func() bool) {
	for !done() {
		r.now = r.now.Add(5 * time.Second)
		if r.own {
			r.status.Components, _ = r.Components()
		}
		r.samples <- sample{at: r.now, status: r.status}
		time.Sleep(time.Millisecond)
	}
}

func configure(t *testing.T, dir string, a hostcfg.Alerts) {
	if err := os.WriteFile(filepath.Join(dir, "alerts.json"), must(json.Marshal(a)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// The mail server hangs, and the webhook refuses twice. After a restart, only the mail is sent.
func TestChannelsAreIndependent(t *testing.T) {
	var posts, beats atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			beats.Add(1)
		} else if posts.Add(1) <= 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer web.Close()
	dir, hanging := t.TempDir(), listen(t)
	a := hostcfg.Alerts{
		Mail:    &hostcfg.AlertMail{Server: hanging.Addr().String(), Security: "none", From: "a@example.org", To: []string{"b@example.org"}},
		Webhook: &hostcfg.AlertWebhook{URL: web.URL}, Heartbeat: &hostcfg.AlertHeartbeat{URL: web.URL},
	}
	configure(t, dir, a)
	r := start(t, dir)
	began := r.now
	r.until(func() bool { return beats.Load() >= 3 })
	if _, err := os.Stat(r.ledgerPath()); err == nil || r.now.Sub(began) < 2*time.Minute {
		t.Errorf("3 heartbeats in %v; the ledger of a host without alerts: %v", r.now.Sub(began), err)
	}
	trouble := []api.Component{{Kind: api.ComponentUPS, State: api.StateFailed, Text: "The battery is low"}}
	r.status.Components = trouble
	r.until(func() bool { return r.List().Channels[alert.Webhook].Delivered != nil })
	conn := must(hanging.Accept())
	defer conn.Close()
	if c := r.List().Channels; posts.Load() != 3 || c[alert.Mail].Queued != 1 || c[alert.Webhook].Queued != 0 || c[alert.Webhook].Error != "" {
		t.Errorf("%d posts; %+v", posts.Load(), c)
	}
	r.stop()
	<-r.writer.Done()
	if c := r.List().Channels[alert.Mail]; strings.Contains(c.Error, "no answer") {
		t.Error("the shutdown has waited for the mail server")
	}

	r = start(t, dir)
	r.status.Components = trouble
	l := listen(t)
	box := serveMail(t, l, nil)
	a.Mail.Server = l.Addr().String()
	configure(t, dir, a)
	r.Reload()
	r.until(func() bool { return r.List().Channels[alert.Mail].Delivered != nil })
	if got := <-box; !strings.Contains(got.text, "The battery is low") || posts.Load() != 3 {
		t.Errorf("%d posts, and the mail %s", posts.Load(), got.text)
	}
}

func TestDamagedFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"alerts.json": `{"mial": {}}`, ".alerts-ledger.json": `[{"key": "x", "phase": 2}, {"phase": 0}]`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := start(t, dir)
	r.own = true
	r.until(func() bool { return len(r.List().Active) > 0 })
	if list := r.List(); !strings.Contains(list.Active[0].Text, "did you mean mail") || len(list.Resolved) > 0 {
		t.Errorf("%+v", list)
	}
	configure(t, dir, hostcfg.Alerts{})
	r.Reload()
	r.until(func() bool { return len(r.List().Active) == 0 })
}
