package main

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/tier"
)

// How a front treats connections.
const (
	passes  = iota
	hangsUp // as a host whose daemon has ended
	frozen  // as a dead host: nothing comes back, and nothing is closed
	slow    // it waits before it passes a connection on
)

// front is an address at which a host can be reached, or not.
type front struct {
	address string
	to      atomic.Pointer[string]
	mode    atomic.Int32
	dialled atomic.Bool
}

func (f *front) set(mode int32) { f.mode.Store(mode) }

func newFront(t *testing.T, to string) *front {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	f := &front{address: l.Addr().String()}
	f.to.Store(&to)
	carry := func(to, from net.Conn) {
		for b := make([]byte, 4096); ; {
			n, err := from.Read(b)
			if f.mode.Load() == frozen {
				<-t.Context().Done()
			}
			if err != nil || f.mode.Load() == hangsUp || t.Context().Err() != nil {
				to.Close()
				from.Close()
				return
			}
			to.Write(b[:n])
		}
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			f.dialled.Store(true)
			go func() {
				if f.mode.Load() == slow {
					time.Sleep(3 * headStart)
				}
				if far, err := net.Dial("tcp", *f.to.Load()); err == nil {
					go carry(near, far)
					carry(far, near)
				}
			}()
		}
	}()
	return f
}

// side is one host of a fakePair.
type side struct {
	*host
	served
	name  string
	front *front
}

// fakePair is hosts a and b, each with a token and a password of its own. A host misses its partner
// while that one's front doesn't pass.
type fakePair struct {
	a, b *side

	mu    sync.Mutex
	apart bool              // they aren't paired
	older bool              // they don't tell the partner's fingerprint
	told  map[string]string // addresses by name
}

// newPair starts a pair, for a user without logins. change is called for each host before it
// starts.
func newPair(t *testing.T, change ...func(*host)) *fakePair {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	return anotherPair(t, change...)
}

func anotherPair(t *testing.T, change ...func(*host)) *fakePair {
	p, users := &fakePair{a: &side{name: "a"}, b: &side{name: "b"}, told: map[string]string{}}, someUsers(t)
	for s, partner := range map[*side]*side{p.a: p.b, p.b: p.a} {
		s.host = &host{token: "token-" + s.name, password: "password of " + s.name, users: users}
		s.describe = func(status *api.Status) { p.describe(s, partner, status) }
		for _, c := range change {
			c(s.host)
		}
		s.served = serve(t, s.host)
		s.front = newFront(t, s.address)
		p.change(func() { p.told[s.name] = s.front.address })
	}
	return p
}

func (p *fakePair) change(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *fakePair) describe(s, partner *side, status *api.Status) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if status.Host.Name = s.name; p.apart {
		return
	}
	status.Host.Peer, status.Host.Session = partner.name, "ok"
	if mode := partner.front.mode.Load(); mode == frozen || mode == hangsUp {
		status.Host.Session = "it is silent"
	}
	if !p.older {
		status.Host.PeerFingerprint = partner.fingerprint
	}
	status.Partner = &api.Partner{Name: partner.name, Addresses: []string{p.told[partner.name]}}
}

// logIn logs in at host a.
func (p *fakePair) logIn(t *testing.T, more ...string) {
	t.Helper()
	if _, err := duet(t, p.a.password+"\n", append(more, "login", p.a.front.address, "--fingerprint", p.a.fingerprint)...); err != nil {
		t.Fatal(err)
	}
}

// export names the hosts in the environment.
func (p *fakePair) export(t *testing.T, _ ...string) {
	for name, value := range map[string]string{
		"HOST": p.a.front.address, "TOKEN": p.a.token, "FINGERPRINT": p.a.fingerprint,
		"PEER": p.b.front.address, "PEER_TOKEN": p.b.token, "PEER_FINGERPRINT": p.b.fingerprint,
	} {
		t.Setenv("DUET_"+name, value)
	}
}

// expect runs a command line, and compares what the hosts were told: "b: POST db/start".
func (p *fakePair) expect(t *testing.T, line string, ok bool, want ...string) error {
	t.Helper()
	_, err := duet(t, "", strings.Fields(line)...)
	var got []string
	for _, s := range []*side{p.a, p.b} {
		s.mu.Lock()
		for _, asked := range s.asked {
			got = append(got, s.name+": "+asked)
		}
		s.asked = nil
		s.mu.Unlock()
	}
	if (err == nil) != ok || !slices.Equal(got, want) {
		t.Errorf("duet %s: %v, and the hosts got %q, want %q", line, err, got, want)
	}
	return err
}

// bothWays runs a test with a login, and with DUET_HOST and DUET_PEER.
func bothWays(t *testing.T, test func(t *testing.T, connect func(*fakePair))) {
	for name, way := range map[string]func(*fakePair, *testing.T, ...string){"login": (*fakePair).logIn, "environment": (*fakePair).export} {
		t.Run(name, func(t *testing.T) { test(t, func(p *fakePair) { way(p, t) }) })
	}
}

// TestDeadHost has commands go to the host that is left, but for those about the dead one.
func TestDeadHost(t *testing.T) {
	tier.In(t, "slow")
	bothWays(t, func(t *testing.T, connect func(*fakePair)) {
		p := newPair(t)
		connect(p)
		for _, mode := range []int32{hangsUp, frozen} {
			p.a.front.set(mode)
			p.expect(t, "vm start db", true, "b: POST db/start")
			p.expect(t, "status", true)
			p.expect(t, "events", true)
			p.expect(t, "host undrain B", true, "b: drain false")
			p.expect(t, "host undrain a --timeout 1s", false)
			p.expect(t, "host undrain --timeout 1s", false)
			p.expect(t, "host clock --timeout 1s", false)
			p.expect(t, "vm force-start db --timeout 1s", false)
		}
		p.b.front.set(hangsUp)
		if err := p.expect(t, "status --timeout 1s", false); !strings.Contains(oneLine(err), p.a.front.address) || !strings.Contains(oneLine(err), p.b.front.address) {
			t.Errorf("both are dead: %v", err)
		}
	})
}

// TestNoWaitForDeadHost has the race end while the frozen host's connection is still open.
func TestNoWaitForDeadHost(t *testing.T) {
	p := newPair(t)
	p.a.front.set(frozen)
	a, b := &member{Address: p.a.front.address}, &member{Address: p.b.front.address, token: p.b.token}
	target := &target{hosts: []*member{a, b}, pinned: true, timeout: time.Hour}
	defer target.close()
	failed := make(chan error, 1)
	go func(c *api.Client) {
		_, err := c.Host(t.Context())
		failed <- err
	}(target.client(a, a.Address))
	if c, err := target.race(t.Context(), a, true); err != nil || c.host != b || len(failed) > 0 {
		t.Errorf("%v, %+v; the frozen host has timed out first: %t", err, c.host, len(failed) > 0)
	}
}

// TestSlowHost keeps a script at DUET_HOST while the partner knows that it is alive.
func TestSlowHost(t *testing.T) {
	p := newPair(t)
	p.export(t)
	p.a.front.set(slow)
	p.expect(t, "start db", true, "a: POST db/start")
	p.change(func() { p.apart = true })
	p.expect(t, "start db", true, "a: POST db/start")
}

// TestNotSentTwice has a host die after it has got a request.
func TestNotSentTwice(t *testing.T) {
	tier.In(t, "slow")
	bothWays(t, func(t *testing.T, connect func(*fakePair)) {
		var p *fakePair
		var mode atomic.Int32
		p = newPair(t, func(h *host) {
			if h.token == "token-a" {
				h.acting = func() { p.a.front.set(mode.Load()) }
			}
		})
		connect(p)
		for _, m := range []int32{hangsUp, frozen} {
			mode.Store(m)
			p.a.front.set(passes)
			if err := p.expect(t, "--host "+p.a.front.address+" vm stop db --timeout 1h", false, "a: POST db/stop"); !errors.Is(err, errUncertain) {
				t.Errorf("a change: %v", err)
			}
			p.a.front.set(passes)
			p.expect(t, "--host "+p.a.front.address+" vm logs db --timeout 1h", true, "a: GET db/console", "b: GET db/console")
		}
	})
}

// TestConsoleOfFrozenHost goes on at the other host, although the first one closes nothing.
func TestConsoleOfFrozenHost(t *testing.T) {
	p, s := newPair(t), newShell(t)
	for i, side := range []*side{p.a, p.b} {
		side.setConsole(func() (net.Conn, error) { return s.hosts[i].Console(t.Context(), "db") })
	}
	p.export(t)
	in, keys := io.Pipe()
	out, notes, done := &text{}, &text{}, make(chan error, 1)
	go func() { done <- run(t.Context(), []string{"vm", "console", "db"}, in, out, notes) }()
	io.WriteString(keys, "one\n")
	out.await(t, "one!")
	p.a.front.set(frozen)
	s.takeOver(0)
	io.WriteString(keys, "two\n")
	out.await(t, "two!")
	keys.Close()
	if err := wait(t, done); err != nil || !strings.Contains(notes.String(), errSilent.Error()) {
		t.Errorf("%v: %s", err, notes)
	}
}

// TestHostByName has commands about one host take its name before their other arguments.
func TestHostByName(t *testing.T) {
	bothWays(t, func(t *testing.T, connect func(*fakePair)) {
		p := newPair(t)
		connect(p)
		p.expect(t, "host drain b", true, "b: drain true")
		p.expect(t, "host invite b stop", true, "b: DELETE /v1/netboot")
		p.expect(t, "host pair b", true, "b: pair ")
		p.expect(t, "update schedule b off", true, "b: PUT /v1/update/schedule")
		p.expect(t, "logs b --panics", true, "b: GET /v1/logs/panics")
		p.expect(t, "host clock", true, "a: GET /v1/clock")
		p.expect(t, "vm force-start db b", false, "b: POST db/force-start")
		if err := p.expect(t, "host drain c", false); !errors.Is(err, errUsage) || !strings.Contains(err.Error(), "but a and b") {
			t.Error(err)
		}
	})
	p := newPair(t)
	p.logIn(t)
	p.expect(t, "--host b host undrain", true, "b: drain false")
	for _, line := range []string{"host drain", "host restart", "host shutdown", "host invite stop", "update x.gaf", "vm force-start db"} {
		if err := p.expect(t, line, false); !errors.Is(err, errUsage) || !strings.Contains(err.Error(), "a and b") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// TestSharedUsers tells one host only, unless that says its partner lacks the change.
func TestSharedUsers(t *testing.T) {
	p := newPair(t, func(h *host) { h.users = someUsers(t) })
	p.export(t)
	if p.expect(t, "user add anna viewer", true); len(p.b.users.List()) != 1 {
		t.Errorf("host b was told, too: %v", p.b.users.List())
	}
	for _, c := range []struct {
		there error
		want  string
		ok    bool
	}{{nil, "both hosts", true}, {io.EOF, "this host for now: b is older", true}, {api.Errorf(500, "full"), "both hosts", false}} {
		e := env{peer: api.Dial(api.Config{Address: p.b.address}), target: &target{}}
		if where, err := e.onPeerToo(t.Context(), true, "b is older", func(context.Context) error { return c.there }); where != c.want || (err == nil) != c.ok {
			t.Errorf("the peer says %v: %q, %v", c.there, where, err)
		}
	}
}

// TestWhereverItRuns has a VM run on b while a is asked.
func TestWhereverItRuns(t *testing.T) {
	p := newPair(t)
	p.logIn(t)
	p.a.become(api.VMStatus{Is: api.IsProtected, RunsOn: "b", CopyOn: "a"})
	p.expect(t, "--host a vm switchover db", true, "a: partner db switchover")
	p.expect(t, "--host a vm test-failover db", true, "b: POST db/test-failover")
	p.b.become(api.VMStatus{Is: api.IsProtected, RunsOn: "b", CopyOn: "a"})
	var out strings.Builder
	if err := run(t.Context(), []string{"vm", "show", "db"}, nil, &out, io.Discard); err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "as seen by b") {
		t.Errorf("%v: %s", err, &out)
	}
}
