package monitor

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest"
	"github.com/duet-ft/duet/hvd/daemon/internal/daemontest/storagetest"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/history"
	"github.com/duet-ft/duet/hvd/daemon/internal/storage"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/volume"
)

// BenchmarkAtSizeMonitor is the share of a processor that monitoring 64 VMs takes of a host in
// session, over an hour: the status, its verdicts, alerts' rules, history with its file's records, both sides of
// sharing it, a scrape every 15 s and a graph every 5 s. TLS is left out. The goal is 1 %.
// Without a session, BenchmarkAtSizeSampling of image/internal/nativetest comes on top.
func BenchmarkAtSizeMonitor(b *testing.B) {
	base := &storagetest.Host{Host: daemontest.NewHost(b, "a", "b")}
	base.Session = storage.New(storage.Config{Settings: base.Settings})
	base.Service = storage.NewService(storage.ServiceConfig{
		Dir: base.Dir, Settings: base.Settings, Session: base.Session, Fleet: base.Fleet, Gate: base.Gate, Link: base.Link, Report: base.Report,
	}, base.Ops)
	d := newHost(b, base)
	for i := range journal.Capacity {
		d.Report.Keep(api.Event{At: time.Now(), VM: fmt.Sprint("vm", i%64), Reason: api.ReasonGuestUp, Values: api.ValuesOf(), What: fmt.Sprint(i)})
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
	d.Fleet.Define(defs...)
	m, rules := d.m.meter, alert.New(1, nil)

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
	const rounds = int(time.Hour / sampleEvery)
	before := processorTime(b)
	for i := range rounds {
		s := d.m.statusOf(b.Context(), slices.Clone(vms), nil)
		rules.Observe(now, s, 5*time.Minute)
		for channel := range alert.Channels {
			rules.Next(channel)
		}
		rules.Report()
		m.observe(s, time.Now())
		d.m.sampleVerdicts(b.Context(), s, time.Now())
		// observe goes by the real clock, which hardly moves here.
		now = now.Add(sampleEvery)
		for _, id := range m.ids {
			x := history.Sample{From: now.Add(-sampleEvery).Unix(), To: now.Unix(), Values: history.Values{float64(i)}}
			m.store.Add(id, x)
		}
		must(nil, puller.Pull(&partner, m.ids, now, ask))
		h, err := m.store.History(m.ids[0], api.SpanHour, now)
		must(nil, err)
		must(json.Marshal(h))
		if i%3 == 0 {
			r := httptest.NewRequest("GET", "/metrics", nil)
			r.Header.Set("Accept-Encoding", "gzip")
			ops.GetMetrics.From(d.Ops)(httptest.NewRecorder(), r)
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
