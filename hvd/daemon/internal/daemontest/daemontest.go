// Package daemontest has what the daemon's parts need to be tested without a whole daemon: two
// hosts with a link in memory, an admission gate and a journal each. It uses no sockets and no
// processes, so it works in the virtual time of testing/synctest.
package daemontest

import (
	"context"
	"crypto/ed25519"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/ftlink/session"
	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/admit"
	"github.com/duet-ft/duet/hvd/daemon/internal/journal"
	"github.com/duet-ft/duet/hvd/daemon/internal/partner/link"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// The daemon's default periods, as in daemon.Options.
const Poll, Retry = 3 * time.Second, 5 * time.Second

// Host is one host of a Pair. A test creates the part under test from its fields before Pair.Start.
type Host struct {
	Name   string
	Dir    string // for its files
	Ops    ops.Table
	Gate   *admit.Gate
	Link   *link.Link
	Report *journal.Reporter
	Fleet  *Fleet

	settings atomic.Pointer[hostcfg.Config]
	handler  chan session.Handler // of the link, once it runs

	mu    sync.Mutex
	facts admit.Facts
	self  api.Partner
	lines []string
}

// Pair is the hosts a and b.
type Pair struct {
	A, B *Host

	t        *testing.T
	running  sync.WaitGroup
	parts    []func(context.Context)
	handlers [2]session.Handler
	cut      atomic.Pointer[func()]
}

// NewPair returns two paired hosts without a session. Their gates find the given conditions as
// Host.Set says, in place of the parts that aren't under test.
func NewPair(t *testing.T, conditions ...admit.Condition) *Pair {
	p := &Pair{t: t, A: newHost(t, "a", "b", conditions), B: newHost(t, "b", "a", conditions)}
	p.cut.Store(new(func() {}))
	t.Cleanup(func() {
		p.Cut()
		p.running.Wait()
	})
	return p
}

// NewHost returns a host whose link isn't run, for a benchmark.
func NewHost(t testing.TB, name, peer string) *Host { return newHost(t, name, peer, nil) }

func newHost(t testing.TB, name, peer string, conditions []admit.Condition) *Host {
	h := &Host{Name: name, Dir: t.TempDir(), Ops: ops.Table{}, Fleet: new(Fleet), facts: admit.Facts{}, handler: make(chan session.Handler, 1)}
	h.settings.Store(&hostcfg.Config{Name: name, Peer: &hostcfg.Peer{Name: peer, Key: strings.Repeat(peer, 2*ed25519.PublicKeySize)}})
	h.Report = journal.NewReporter(name, journal.Memory(), func(line string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.lines = append(h.lines, line)
	})
	h.Link = link.New(link.Config{
		Self: session.Identity{Name: name}, Settings: h.Settings, Report: h.Report, Host: reported{h},
		Dial: func(ctx context.Context, cfg session.Config) error {
			select {
			case h.handler <- cfg.Handler:
			case <-ctx.Done():
			}
			<-ctx.Done()
			return nil
		},
	})
	h.Gate = admit.NewGate(func() admit.Hosts { return admit.Hosts{Self: name, Partner: h.Link.Partner()} })
	h.Gate.Watch(func(_ context.Context, _ string, f admit.Facts) {
		h.mu.Lock()
		defer h.mu.Unlock()
		maps.Copy(f, h.facts)
	}, conditions...)
	return h
}

// Settings returns the host's.
func (h *Host) Settings() *hostcfg.Config { return h.settings.Load() }

// Configure changes the host's settings.
func (h *Host) Configure(change func(*hostcfg.Config)) {
	cfg := *h.Settings()
	change(&cfg)
	h.settings.Store(&cfg)
}

// Set replaces the conditions that hold on the host.
func (h *Host) Set(f admit.Facts) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.facts = f
}

// SetSelf sets what the host reports to its partner.
func (h *Host) SetSelf(p api.Partner) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.self = p
}

// Logged returns how many lines of the host's log contain text.
func (h *Host) Logged(text string) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, line := range h.lines {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// reported implements link.Host.
type reported struct{ *Host }

func (r reported) OwnOutages() []api.Outage { return nil }
func (r reported) Learned(api.Partner)      {}

func (r reported) Self(context.Context) api.Partner {
	r.mu.Lock()
	defer r.mu.Unlock()
	self := r.self
	self.VMs = slices.Clone(self.VMs)
	return self
}

// Go runs a part until the test ends.
func (p *Pair) Go(run func(context.Context)) { p.running.Go(func() { run(p.t.Context()) }) }

// OnStart has Start run parts, when no more sensors are added to the gates.
func (p *Pair) OnStart(parts ...func(context.Context)) { p.parts = append(p.parts, parts...) }

// Start runs both links and connects them. All calls must be served by then.
func (p *Pair) Start() {
	for i, h := range []*Host{p.A, p.B} {
		p.Go(h.Link.Run)
		p.handlers[i] = <-h.handler
	}
	p.Connect()
	for _, run := range p.parts {
		p.Go(run)
	}
}

// Connect begins a new session.
func (p *Pair) Connect() {
	ended := make(chan struct{})
	var delivering sync.WaitGroup
	pipes := [2]*pipe{{make(chan wire.Frame, 256), ended}, {make(chan wire.Frame, 256), ended}}
	for i, h := range p.handlers {
		h.(interface{ Open(link.Conn) }).Open(pipes[1-i])
		delivering.Go(func() {
			for {
				select {
				case f := <-pipes[i].frames:
					h.Frame(nil, f)
				case <-ended:
					h.Down(nil, session.ErrLost)
					return
				}
			}
		})
	}
	p.cut.Store(new(sync.OnceFunc(func() {
		close(ended)
		delivering.Wait()
	})))
}

// Cut ends the session, as the death of either host does for the other.
func (p *Pair) Cut() { (*p.cut.Load())() }

// pipe is one direction of a session. It implements link.Conn.
type pipe struct {
	frames chan wire.Frame
	ended  <-chan struct{}
}

func (*pipe) Peer() wire.Hello                        { return wire.Hello{Role: wire.HostRole} }
func (*pipe) SendPages([]int, func(int) []byte) error { return nil }
func (*pipe) Flush() error                            { return nil }
func (*pipe) Abort(error)                             {}

func (c *pipe) Send(f wire.Frame) error {
	select {
	case <-c.ended:
		return session.ErrLost
	default:
	}
	select {
	case c.frames <- f:
		return nil
	case <-c.ended:
		return session.ErrLost
	}
}
