package vmproc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/ftlink/pair"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/driver"
	"github.com/duet-ft/duet/hvd/internal/vmsock"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/virtio/blk"
	"github.com/duet-ft/duet/hvd/vm"
	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
	"github.com/duet-ft/duet/image/tier"
)

// until waits for a condition.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for limit, tick := time.After(5*time.Minute), time.Tick(5*time.Millisecond); !holds(); {
		select {
		case <-limit:
			t.Fatalf("%s: not within 5 minutes", what)
		case <-tick:
		}
	}
}

// told lists the events of a process that have one of some reasons, each with its cause.
func told(p *Process, reasons ...api.Reason) string {
	var list []string
	for _, e := range p.news.list() {
		if slices.Contains(reasons, e.Reason) || e.Kind == api.EventGuest {
			list = append(list, strings.TrimSuffix(fmt.Sprint(e.Reason, "/", e.CauseReason), "/"))
		}
	}
	return strings.Join(list, " ")
}

// cameBack is the process of a VM that this host ran alone and that starts after db, with its protocol, its socket and a real target. The disk
// is blank, so the VM is off once its turn has come.
func cameBack(t *testing.T) (*Process, *vmsock.Client) {
	t.Helper()
	_, host := onTarget(t, map[string][]byte{"web": make([]byte, 2<<20)})
	p := processOf(t, "web", host)
	if err := p.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.def.Start = &volume.Start{After: []string{"db"}}
	p.recall(nil)
	d := withDriver(t, p)
	free, err := p.arbiter.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	solo := pair.Block{VM: free.VM, Kind: pair.Solo, Epoch: free.Epoch + 1, Owner: p.self(), Nonce: pair.Nonce{Incarnation: 1, N: 1}}
	if done := p.arbiter.Do(t.Context(), pair.Arbiter{Kind: pair.Swap, Old: free, New: solo}); done.Answer != pair.Swapped {
		t.Fatalf("%+v", done)
	}
	server, err := p.serve(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { p.loop(t.Context(), d); close(ended) }()
	t.Cleanup(func() { <-ended; server.Close() })
	until(t, "it waits", func() bool { return p.status().Waits != nil })
	return p, vmsock.New(wardenOf(p).RunDir)
}

// TestWaitsForItsTurn ends the wait of a boot in each way that there is.
func TestWaitsForItsTurn(t *testing.T) {
	tier.In(t, "slow")
	if testing.Short() {
		t.Skip("-short: no real target")
	}
	type way func(ctx context.Context, p *Process, c *vmsock.Client) error
	db := func(o upkeep.Other) way {
		return func(ctx context.Context, p *Process, c *vmsock.Client) error {
			return c.Brief(ctx, upkeep.Brief{Rules: upkeep.RulesOf(p.def), Others: map[string]upkeep.Other{"db": o}})
		}
	}
	command := func(path string) way {
		return func(ctx context.Context, _ *Process, c *vmsock.Client) error {
			if r, err := c.Do(ctx, http.MethodPost, path); err != nil || r.Status != http.StatusOK {
				return fmt.Errorf("%s, %v", r.Body, err)
			}
			return nil
		}
	}
	const waited, booted = "starting/ran-alone start-waits/port-silent ", "stopping/guest-unbootable"
	for name, c := range map[string]struct {
		way  way
		want string
	}{
		"db is up":      {db(upkeep.Other{}), waited + "turn-came " + booted},
		"db is off":     {db(upkeep.Other{NotUp: api.ReasonSwitchedOff}), waited + "starts-without/switched-off turn-came " + booted},
		"a user starts": {command("/start"), waited + "turn-came/user-asks " + booted},
		"a user stops":  {command("/stop"), waited + "stopping/user-stops"},
		"a restart waits for nothing": {func(ctx context.Context, p *Process, _ *vmsock.Client) error {
			p.surround(&guest{}).restart(ctx) // the boot stands in for a guest that hangs
			return nil
		}, waited + "boot-failed/guest-hung stopping/guest-hung starting/guest-hung " + booted},
	} {
		t.Run(name, func(t *testing.T) {
			p, client := cameBack(t)
			if err := db(upkeep.Other{NotUp: api.ReasonPortSilent, Port: 5432})(t.Context(), p, client); err != nil {
				t.Fatal(err)
			}
			until(t, "it says what it waits for", func() bool { return strings.Contains(told(p), "start-waits") })
			if s := p.status(); !s.Booting || s.Owner != api.OwnerThis || s.Waits.Why() != "port 5432 of db doesn't answer" {
				t.Errorf("%+v, %+v", s, s.Waits)
			}
			if err := c.way(t.Context(), p, client); err != nil {
				t.Fatal(err)
			}
			until(t, "it is off", func() bool { return p.status().Owner == api.OwnerNobody })
			got := told(p, pair.ReasonStarting, pair.ReasonStopping)
			seen := got
			if strings.Contains(c.want, "guest-hung") { // the stand-in may look once more before it is given up
				seen = strings.Replace(got, "turn-came/user-asks ", "", 1)
			}
			if seen != c.want {
				t.Errorf("%s\nwant %s", got, c.want)
			}
			if err := command("/start")(t.Context(), p, client); err != nil {
				t.Fatal(err)
			}
			until(t, "a user's start, which doesn't wait", func() bool {
				return told(p, pair.ReasonStarting, pair.ReasonStopping) == got+" starting/user-asks "+booted
			})
		})
	}
}

// next is the next process of a VM in a directory, in a role, with a guest that doesn't run.
func next(t *testing.T, dir string, s driver.Status) (*Process, *guest) {
	p := guarded(t, warden.Config{RunDir: dir})
	p.def = volume.Definition{Name: "db", UUID: "u"}
	p.peer.Store(&peerLink{})
	p.copy.Store(&s)
	hello, err := p.warden.Hello(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p.recall(hello.Record)
	return p, p.surround(&guest{Engine: &vm.Engine{}})
}

// TestStaysOff has a guest reset itself at once, each time in a new process.
func TestStaysOff(t *testing.T) {
	dir, alone := t.TempDir(), driver.Status{Role: pair.Alone}
	p, g := next(t, dir, driver.Status{Role: pair.Primary, Protected: true})
	for _, err := range []error{lockstep.ErrPowerOff, errors.New("this copy is broken, and the other one goes on")} {
		if got := g.judgeEnd(err); got != err || told(p) != "" {
			t.Errorf("%v has counted: %v, %s", err, got, told(p))
		}
	}
	for try := 1; try <= upkeep.Tries; try++ {
		p, g = next(t, dir, alone)
		p.remember(upkeep.Booted)
		g.rim.console.Output([]byte("[ 1.0] Kernel panic - not syncing: no root\r\n[ 1.1] Rebooting in 10 seconds..\r\n"))
		err, last := g.judgeEnd(lockstep.ErrReset), try == upkeep.Tries
		want := map[bool]string{false: "boot-failed/guest-reset", true: "boot-loop/guest-reset"}[last]
		if errors.Is(err, lockstep.ErrReset) == last || errors.Is(err, lockstep.ErrStopped) != last || told(p) != want {
			t.Errorf("try %d: %v, %s", try, err, told(p))
		}
	}
	stop := pair.Event{Reason: pair.ReasonStopping, CauseReason: pair.ReasonGuestShutdown, What: "the guest switched itself off"}
	if e := p.heed(stop); e.CauseReason != api.ReasonBootLoop || e.What != "the guest fails at boot again and again" {
		t.Errorf("people are told %+v", e)
	}
	off := driver.Status{Role: pair.Standby, Block: pair.Block{Epoch: 9, Kind: pair.Free}}
	p, _ = next(t, dir, off)
	if s := p.status(); s.ErrorReason != api.ReasonBootLoop || s.Error != `it failed at boot 5 times in a row; its console said "Kernel panic - not syncing: no root"` {
		t.Errorf("%s: %s", s.ErrorReason, s.Error)
	}
	other, _ := next(t, t.TempDir(), off)
	server, err := other.serve(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if err := vmsock.New(wardenOf(other).RunDir).Brief(t.Context(), upkeep.Brief{Record: p.status().Record}); err != nil || other.status().ErrorReason != api.ReasonBootLoop {
		t.Errorf("the other host says %q; %v", other.status().Error, err)
	}
	other.heed(pair.Event{Reason: pair.ReasonStarting, CauseReason: pair.ReasonUserAsks})
	if s := other.status(); s.Error != "" || s.Record.FailedBoots != 0 || !upkeep.Newer(*s.Record, *p.status().Record) {
		t.Errorf("after a user's start: %q, %+v", s.Error, s.Record)
	}
	if p.runsElsewhere(); p.status().Error != "" {
		t.Errorf("a host of an older release runs it, and this one says %q", p.status().Error)
	}
}

// serveAgent answers on a process' vsock as the agent does, while answers is true.
func serveAgent(t *testing.T, p *Process, answers *atomic.Bool) {
	l, err := net.Listen("unix", filepath.Join(wardenOf(p).RunDir, vmsock.VsockName))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			r := bufio.NewReader(c)
			if line, _ := r.ReadString('\n'); line == fmt.Sprintf("CONNECT %d\n", wire.Port) && answers.Load() {
				fmt.Fprintln(c, "OK 1")
				for line, err := wire.ReadLine(r); err == nil; line, err = wire.ReadLine(r) {
					var value any
					request, bad := wire.ParseRequest(line)
					if request.Execute == wire.Information {
						value = wire.Info{Addresses: []wire.Address{{Interface: "eth0", Address: "192.0.2.7/24"}}}
					}
					c.Write(wire.FormatReply(value, bad))
				}
			}
			c.Close()
		}
	}()
}

// TestWatcher has a guest come up, hang, go on, and hang until it is restarted. Its agent and its port are asked by sockets.
func TestWatcher(t *testing.T) {
	p, g := next(t, t.TempDir(), driver.Status{Role: pair.Primary})
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	at := netip.MustParseAddrPort(port.Addr().String())
	p.care.rules = upkeep.Rules{Port: int(at.Port()), RestartHung: 2 * time.Minute}
	var lives atomic.Bool
	serveAgent(t, p, &lives)
	var now time.Duration
	w := &watcher{p: p, agents: g.rim.agents, see: g.see, restart: func(context.Context) bool { return true }}
	pass := func(seconds int, alive bool) (s api.VM, restarted bool) {
		for lives.Store(alive); seconds > 0 && !restarted; seconds-- {
			if now += time.Second; alive {
				g.Stats.Ticks.Add(1)
			}
			g.Stats.Clock.Store(uint64(now))
			restarted = w.look(t.Context(), now)
			for _, q := range []*question{&w.agent, &w.port, &w.addresses} {
				until(t, "the answer", q.under.TryLock)
				q.under.Unlock()
			}
		}
		s.Live = true
		p.describeCare(&s, g)
		return s, restarted
	}
	if s, _ := pass(5, true); s.Up || s.NotUpReason != api.ReasonAddressUnknown || !s.Record.Agent {
		t.Errorf("its agent answers, and it has told no address: %+v", s.VMState)
	}
	var heard api.VM
	if g.describeAgent(&heard); heard.GuestAgent != "duet-agent" || heard.GuestAddresses == nil || (*heard.GuestAddresses)[0] != "192.0.2.7" {
		t.Errorf("its agent has told an address: %+v", heard.VMState)
	}
	address := at.Addr()
	p.address.Store(&address)
	if s, _ := pass(10, true); !s.Up || s.UpSeconds != 7 {
		t.Errorf("its port answers: %+v", s.VMState)
	}
	if s, _ := pass(61, false); s.Up || s.Hung == nil || s.Hung.RestartSeconds != 59 || s.NotUpReason != api.ReasonGuestHung {
		t.Errorf("it hangs: %+v, %+v", s.VMState, s.Hung)
	}
	if s, _ := pass(1, true); !s.Up || s.Hung != nil {
		t.Errorf("it goes on: %+v", s.VMState)
	}
	if _, restarted := pass(120, false); !restarted || told(p) != "guest-up guest-hung guest-goes-on guest-hung" {
		t.Errorf("restarted: %t; %s", restarted, told(p))
	}
}

// TestExcused: what the host does to a guest is no hang of the guest's, and what the host asks for is no sign of its life.
func TestExcused(t *testing.T) {
	session := volume.NewMemory(64, volume.SectorSize).Session("a")
	if err := session.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	blocks := slowSync{session, make(chan struct{}), make(chan struct{})}
	r := liveRim(t, blocks, func([]byte) {})
	excused := func() bool { return r.g.see(r.g.signs()).Excused }
	for role, want := range map[pair.Role]bool{pair.Pausing: true, pair.Yielding: true, pair.Resolving: true, pair.Stopping: true, pair.Alone: false, pair.Primary: false} {
		if r.p.copy.Store(&driver.Status{Role: role}); excused() != want {
			t.Errorf("%v: excused: %t", role, !want)
		}
	}
	r.p.copy.Store(&driver.Status{Role: pair.Primary})
	if r.p.volumeLost.Store(true); !excused() {
		t.Error("the volume is lost, and the guest isn't excused")
	}
	r.p.volumeLost.Store(false)
	x := board.Effect{Kind: board.DiskRequest, Request: blk.Request{Op: blk.OpWrite, Len: blk.SectorSize, Data: make([]byte, blk.SectorSize), Told: true}}
	r.Made(x)
	r.Effect(x)
	r.Effect(board.Effect{Kind: board.Barrier, Data: make([]byte, 8)})
	if r.g.signs() != 1 || !excused() {
		t.Errorf("a write waits for the volume: %d signs of life, excused: %t", r.g.signs(), excused())
	}
	<-blocks.asked
	close(blocks.goOn)
	until(t, "a write that the guest never flushed excuses it no more", func() bool { return !excused() })
}
