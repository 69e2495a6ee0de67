package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/backup/remote"
	"github.com/duet-ft/duet/hvd/backup/stream"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/backups/schedule"
	"github.com/duet-ft/duet/hvd/daemon/internal/vms/jobs"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	tick = time.Minute
	day  = 24 * time.Hour
)

// guest is a VM with a disk of two clusters.
type guest struct {
	uuid string
	on   string // its host; empty: it is off
	disk []byte
}

// pair has the services of two hosts, and plays the rest of their daemons. Tests begin at midnight.
type pair struct {
	t      *testing.T
	nas    *nas
	origin string

	mu       sync.Mutex
	settings hostcfg.Backup
	hosts    map[string]*host
	vms      map[string]*guest
	takes    time.Duration // to read a cluster
	skew     time.Duration // of the wall clock
	rate     int           // of the last stream
	ended    []api.Job

	oldPartner bool              // it has release 0.3.0
	saved      map[string][]byte // by host
}

type host struct {
	*Service
	p          *pair
	name, peer string
	jobs       *jobs.Table
	dead       atomic.Bool
	stop       func()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newPair starts hosts a and b. vms are NAME or NAME@HOST.
func newPair(t *testing.T, n *nas, origin string, settings hostcfg.Backup, vms ...string) *pair {
	if settings.URL = "sftp://duet@nas/backups"; n.files == nil {
		n.files = map[string][]byte{}
	}
	p := &pair{t: t, nas: n, origin: origin, settings: settings, hosts: map[string]*host{}, vms: map[string]*guest{}, takes: time.Minute}
	p.saved = map[string][]byte{}
	for i, vm := range vms {
		name, on, _ := strings.Cut(vm, "@")
		p.vms[name] = &guest{fmt.Sprintf("%036d", i), on, bytes.Repeat([]byte{byte(i + 1)}, 2*stream.Cluster)}
	}
	p.boot("a")
	p.boot("b")
	t.Cleanup(func() {
		for _, h := range p.up() {
			h.stop()
		}
	})
	return p
}

func (p *pair) with(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *pair) up() (list []*host) {
	p.with(func() { list = slices.Collect(maps.Values(p.hosts)) })
	return list
}

func (p *pair) now() (now time.Time) {
	p.with(func() { now = time.Now().Add(p.skew) })
	return now
}

func (p *pair) boot(name string) {
	h := &host{p: p, name: name, peer: map[string]string{"a": "b", "b": "a"}[name]}
	h.jobs = jobs.New(name, admit.NewGate(func() admit.Hosts { return admit.Hosts{Self: name} }), func(j api.Job) { p.with(func() { p.ended = append(p.ended, j) }) })
	h.Service = New(Config{
		Pair: fake{h}, Jobs: h.jobs, Pause: 2 * time.Minute, Now: p.now, Log: func(_, _ string) {},
		WholeChains: func() (whole bool) {
			p.with(func() { whole = p.oldPartner })
			return whole
		},
		Settings: func() (*hostcfg.Backup, error) { return new(p.settings), nil },
		Load:     func() (b []byte, _ error) { p.with(func() { b = p.saved[name] }); return b, nil },
		Save:     func(b []byte) error { p.with(func() { p.saved[name] = b }); return nil },
		Open:     func(context.Context, remote.Config) (backup.Destination, error) { return p.nas.login(&h.dead) },
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { h.Run(ctx) })
	h.stop = func() {
		cancel()
		h.jobs.Close()
		running.Wait()
	}
	p.with(func() { p.hosts[name] = h })
}

// down ends a host as an update does, or as a power cut does if it is dead. Its VMs move.
func (p *pair) down(name string) {
	h := p.hosts[name]
	h.stop()
	p.with(func() {
		delete(p.hosts, name)
		for _, g := range p.vms {
			if g.on == name {
				g.on = h.peer
			}
		}
	})
}

func (p *pair) configure(change func(b *hostcfg.Backup)) {
	change(&p.settings)
	for _, h := range p.up() {
		h.Reload()
	}
}

// run plays the daemons' monitors.
func (p *pair) run(d time.Duration) {
	for range d / tick {
		hosts := p.up() // its lock orders what the test has done before the jobs' next steps
		time.Sleep(tick)
		synctest.Wait()
		for _, h := range hosts {
			if h.dead.Load() {
				p.down(h.name)
				continue
			}
			s, uuids := api.Status{Host: api.Host{Name: h.name, Peer: h.peer, Volume: "ok"}}, map[string]string{}
			p.with(func() {
				for _, name := range slices.Sorted(maps.Keys(p.vms)) {
					g := p.vms[name]
					v := api.VMStatus{VM: api.VM{Name: name, Live: g.on == h.name}, RunsOn: g.on, Is: api.IsProtected}
					if g.on == "" {
						v.Is = api.IsOff
					}
					s.VMs, uuids[name] = append(s.VMs, v), g.uuid
				}
			})
			h.Observe(s, func(vm string) string { return uuids[vm] })
			synctest.Wait()
		}
	}
}

// await returns a job at its end.
func (p *pair) await(j api.Job, err error) api.Job {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
	for {
		p.run(tick)
		if i := slices.IndexFunc(p.ended, func(e api.Job) bool { return e.ID == j.ID }); i >= 0 {
			return p.ended[i]
		}
	}
}

// stored lists the destination, past the cache.
func (p *pair) stored(vm string) []backup.Backup {
	return must(backup.List(p.t.Context(), connection{p.nas, new(atomic.Bool)}, vm))
}

// says wants each host's backup components that aren't fine to contain want, or none to be there.
func (p *pair) says(when, want string) {
	p.t.Helper()
	for _, h := range p.up() {
		got := ""
		for _, c := range status.Of(status.Facts{Host: api.Host{Name: h.name, Peer: h.peer}, Backups: h.Facts()}).Components {
			if c.Kind == api.ComponentBackup && c.State != api.StateOK {
				got += fmt.Sprintf("%s %s: %s\n", c.State, c.Reason, c.Text)
			}
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			p.t.Fatalf("%s, host %s says %q, want %q", when, h.name, got, want)
		}
	}
}

// fake implements Pair.
type fake struct{ *host }

func (f fake) Origin() (string, error) { return f.p.origin, nil }

func (f fake) Names() map[string]string {
	names := map[string]string{}
	f.p.with(func() {
		for name, g := range f.p.vms {
			names[g.uuid] = name
		}
	})
	return names
}

func (f fake) UUID(_ context.Context, vm string) (uuid string, err error) {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.p.vms[vm] == nil {
		return "", api.Errorf(http.StatusNotFound, "there is no VM %q", vm)
	}
	return f.p.vms[vm].uuid, nil
}

func (f fake) CanRestore(ctx context.Context, name string, replace bool) error {
	if _, err := f.UUID(ctx, name); err == nil && !replace {
		return api.Refusef(http.StatusConflict, api.ReasonExists, "there is a VM %s already", name)
	}
	return nil
}

func (f fake) Restore(ctx context.Context, name string, _ bool, from stream.Source, _ func(done, total int64)) (string, error) {
	g := &guest{uuid: from.Header().UUID, disk: make([]byte, from.Header().Bytes)}
	time.Sleep(f.p.takes)
	for {
		run, err := from.Next(ctx)
		if errors.Is(err, io.EOF) {
			f.p.with(func() { f.p.vms[name] = g })
			return "restored", nil
		}
		if err != nil {
			return "", err
		}
		copy(g.disk[run.Offset:], run.Data)
	}
}

func (f fake) Jobs(context.Context) (list []api.Job) {
	for _, h := range f.p.up() {
		list = append(list, h.jobs.List()...)
	}
	return list
}

func (f fake) AskPartner(context.Context) (schedule.Report, error) {
	var peer *host
	switch f.p.with(func() { peer = f.p.hosts[f.peer] }); {
	case peer == nil || peer.dead.Load():
		return schedule.Report{}, errors.New("no session")
	}
	return peer.Report(), nil
}

// ReadVM has the guest write to its first cluster before each stream, whose time is nonsense.
func (f fake) ReadVM(_ context.Context, vm string, r api.StreamRequest) (stream.Source, error) {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	g := f.p.vms[vm]
	g.disk[0]++
	s := &source{p: f.p, g: g, on: g.on, takes: f.p.takes, disk: slices.Clone(g.disk), header: stream.Header{
		VM: vm, UUID: g.uuid, Time: time.Unix(1, 0), Definition: []byte("{}"), Consistency: stream.Stopped,
		Disks: []stream.Disk{{Name: "root", Size: uint64(len(g.disk))}}, Bytes: uint64(len(g.disk)),
	}}
	if r.SkipUnreadable {
		s.header.LeftOut, s.header.Gaps = []string{"swap"}, []stream.Gap{{Disk: "root", Offset: 1024, Bytes: 512}}
	}
	f.p.rate = r.Rate
	if g.on != "" {
		s.header.Consistency, s.header.Note = stream.Crash, "no agent answers"
	}
	return s, nil
}

type source struct {
	p      *pair
	g      *guest
	on     string
	takes  time.Duration
	header stream.Header
	disk   []byte
	at     int
}

func (s *source) Header() *stream.Header { return &s.header }
func (s *source) Close() error           { return nil }

func (s *source) Next(ctx context.Context) (r stream.Run, err error) {
	if s.at == len(s.disk) {
		return r, io.EOF
	}
	select {
	case <-time.After(s.takes):
	case <-ctx.Done():
		return r, context.Cause(ctx)
	}
	s.p.with(func() {
		if s.g.on != s.on {
			err = errors.New("the VM has moved")
		}
	})
	r = stream.Run{Offset: uint64(s.at), Length: stream.Cluster, Data: s.disk[s.at:][:stream.Cluster]}
	s.at += stream.Cluster
	return r, err
}
