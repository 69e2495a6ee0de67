package daemon

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
)

// idleInstance is a daemon that doesn't run.
func idleInstance(t testing.TB) *instance {
	file := func(name string) string { return filepath.Join(t.TempDir(), name) }
	o := Options{
		Config: file("host.json"), Key: file("host.key"), Token: file("token"), Events: file("events.log"),
		Password: file("password"), Certificates: file("ssl"), RunDir: t.TempDir(), Log: func(string) {},
	}
	o.defaults()
	events := journal.Open(o.Events, func(error) {})
	t.Cleanup(events.Close)
	d, err := newInstance(o, events, new(lasting))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestMonitorReusesLinksListing guards the goal of 1 % of a processor.
func TestMonitorReusesLinksListing(t *testing.T) {
	d := idleInstance(t)
	synctest.Test(t, func(t *testing.T) {
		d.Self(t.Context())
		told := time.Now()
		time.Sleep(2 * time.Second) // how often the link tells
		if at := d.recentVMs(t.Context()).at; !at.Equal(told) {
			t.Errorf("the processes were asked again after %v", at.Sub(told))
		}
		time.Sleep(time.Second)
		if age := time.Since(d.recentVMs(t.Context()).at); age > 0 {
			t.Errorf("without a session, the listing is %v old", age)
		}
	})
}

// BenchmarkAtSizeMonitor is the share of a processor that monitoring 64 VMs takes of a host in
// session, over an hour: the status, alerts' rules, history with its file's records, both sides of
// sharing it, a scrape every 15 s and a graph every 5 s. TLS is left out. The goal is 1 %.
// Without a session, BenchmarkAtSizeSampling of image/internal/nativetest comes on top.
func BenchmarkAtSizeMonitor(b *testing.B) {
	d := idleInstance(b)
	for i := range journal.Capacity {
		d.report.Keep(api.Event{At: time.Now(), What: fmt.Sprint(i)})
	}
	var defs []volume.Definition
	var vms []api.VM
	for i := range 64 {
		name := fmt.Sprint("vm", i)
		defs = append(defs, volume.Definition{Name: name, UUID: fmt.Sprintf("%036d", i)})
		vms = append(vms, api.VM{
			Name: name, Role: "primary", Live: true, Protected: true,
			Counters: api.Counters{Added: api.AddedDelay{Samples: 1}},
		})
	}
	d.fleet.Follow(volume.Contents{VMs: defs}, "no processes", 0)
	m, rules := d.meter, alert.New(1, nil)

	var partner history.Store
	var puller history.Puller
	must := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	now := time.Now()
	ask := func(q history.Query) (r history.Reply, err error) {
		records := m.store.Share(q, now)
		text, err := json.Marshal(history.Reply{Records: string(records)})
		must(json.Marshal(string(text))) // the link's frame
		must(nil, err)
		return r, json.Unmarshal(text, &r)
	}
	const rounds = int(time.Hour / monitorEvery)
	before := processorTime(b)
	for i := range rounds {
		s := d.statusOf(b.Context(), slices.Clone(vms), nil)
		m.sampled = time.Now()
		rules.Observe(now, s, 5*time.Minute)
		for channel := range alert.Channels {
			rules.Next(channel)
		}
		rules.Report()
		m.observe(s)
		// observe goes by the real clock, which hardly moves here.
		now = now.Add(monitorEvery)
		for _, id := range m.ids {
			x := history.Sample{From: now.Add(-monitorEvery).Unix(), To: now.Unix(), Values: history.Values{float64(i)}}
			m.store.Add(id, x)
		}
		must(nil, puller.Pull(&partner, m.ids, now, ask))
		h, err := m.store.History(m.ids[0], api.SpanHour, now)
		must(nil, err)
		must(json.Marshal(h))
		if i%3 == 0 {
			r := httptest.NewRequest("GET", "/metrics", nil)
			r.Header.Set("Accept-Encoding", "gzip")
			ops.GetMetrics.From(m.d.ops)(httptest.NewRecorder(), r)
		}
		if i%(rounds/2) == 0 {
			m.store.Unsaved(false)
		}
	}
	b.ReportMetric(100*float64(processorTime(b)-before)/float64(time.Hour), "%-of-a-processor")
	b.ReportMetric(0, "ns/op")
}

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
