package boottest

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/api/console"
	"github.com/duet-ft/duet/image/disk"
	"github.com/duet-ft/duet/image/internal/emulated"
	"github.com/duet-ft/duet/image/internal/native"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/progress"
	"github.com/duet-ft/duet/image/tier"
	"github.com/duet-ft/duet/image/updates"
)

const (
	// lookEvery is the pause between two looks at the pair; a state transfer takes seconds.
	lookEvery = 100 * time.Millisecond
	// loadClients, loadSlots and loadShared keep the load small enough for a shared core.
	loadClients, loadSlots, loadShared = 4, 200, 4
)

var targetFlag = flag.String("target", "", "the kind of target that pairs have their volume on, in the place of each test's own: "+strings.Join(pairlab.Targets, ", "))

// Roles of a copy, by ftlink/pair's names.
const (
	solo, seeding, standby = "solo", "seeding", "standby"
)

// TestPair harms a pair under load, one thing after the other. The guest must not notice any of it, nor its clients. Host b runs
// the next release, as while a pair is updated.
func TestPair(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 9})
	needPair(t)
	next, err := updates.NextImage(t.Context(), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	p := startPair(t, pairlab.Config{Debian: true, HostImage: map[string]*disk.Image{pairlab.Names[1]: next}})
	p.use(t)
	p.steps(t, []step{
		{"recorded", p.record},
		{"switched over", p.switchOver},
		{"console", p.logIn},
		{"reads", p.readFiles},
		{"primary killed", p.killPrimary},
		{"console after the takeover", p.stillLoggedIn},
		{"host replaced", p.replaceHost},
		{"everything looked at", p.lookAtAll},
		{"guest switched off", p.switchOff},
		{"recording replayed", p.replayed},
	})
}

// TestNativeOperations does to a native pair under load what users do day to day.
func TestNativeOperations(t *testing.T) {
	tier.In(t, "ci")
	p := startPair(t, pairlab.Config{Native: nativeHost(t)})
	p.use(t)
	p.steps(t, []step{
		{"switched over", p.switchOver},
		{"host drained", p.drain},
		{"unprotected", p.unprotect},
		{"failover tested", p.testFailover},
		{"cable pulled in lockstep", p.pullInLockstep},
		{"everything looked at", p.lookAtAll},
	})
}

func nativeHost(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "host")
	if err := native.Build(t.Context(), path); err != nil {
		t.Fatal(err)
	}
	return path
}

type step struct {
	name string
	do   func(*testing.T)
}

// steps runs one after the other, up to the first that fails.
func (p *trial) steps(t *testing.T, all []step) {
	for _, step := range all {
		begin := time.Now()
		p.mark()
		if !t.Run(step.name, step.do) {
			return
		}
		t.Logf("%s: %.1f s", step.name, time.Since(begin).Seconds())
	}
}

// TestFailover kills the primary's host while clients write. The other host must go on with the guest: none of them may lose its
// connection, nor a write that was acknowledged. The volume is on Linux's own target, as most people have it: the survivor has to shut
// out the dead host's copy there.
func TestFailover(t *testing.T) {
	tier.In(t, "ci")
	failOver(t, pairlab.Config{Target: pairlab.LIO})
}

// TestFailoverOfDebian is the same with systemd, and with the periodic tick that guests get by
// default.
func TestFailoverOfDebian(t *testing.T) {
	tier.In(t, "nightly", tier.Cost{Cores: 2, Minutes: 6})
	failOver(t, pairlab.Config{Target: pairlab.LIO, Debian: true})
}

func failOver(t *testing.T, cfg pairlab.Config) {
	p := startPair(t, cfg)
	clock := p.setClock(t)
	p.use(t)
	large := p.largeValues(t)
	large.echo(t, p.protected(t))
	victim := p.losePrimary(t)
	p.load.Close() // its requests would delay the answers about the clock
	large.echo(t, p.pair.Peer(victim))
	p.keepsTime(t, p.pair.Peer(victim), clock)
}

// trial is a pair with a guest under load.
type trial struct {
	ctx     context.Context
	pair    *pairlab.Pair
	load    *load.Load
	info    wire.Info                  // what the guest said of itself, the last time
	dead    string                     // a host that was killed and hasn't come back
	primary string                     // the last one that was protected
	outage  time.Duration              // the longest that a client waited at the last failover
	found   map[string]error           // divergences by host and time
	marks   map[string]transcript.Mark // of the hosts' logs, when the present step began

	seedings int            // that were refused so far
	typist   console.Typist // at the guest's console
	asked    int            // commands that were typed there, by answers
	tape     string         // path of a recording
}

// needPair ends the test where a pair can't be made, with the reason.
func needPair(t *testing.T) {
	t.Helper()
	emulated.NeedTools(t, emulated.QEMU, "mke2fs", "e2fsck")
}

// startPair makes a pair on which the guest runs.
func startPair(t *testing.T, cfg pairlab.Config) *trial {
	t.Helper()
	ctx, pair := startHosts(t, cfg)
	return startGuest(ctx, t, pair, pairlab.Names[0])
}

// startHosts makes a pair whose guest is off, and a context for all that is done with it.
func startHosts(t *testing.T, cfg pairlab.Config) (context.Context, *pairlab.Pair) {
	t.Helper()
	cfg.Target = cmp.Or(*targetFlag, cfg.Target)
	if cfg.Native == "" {
		needPair(t)
	}
	cfg.Dir, cfg.Log = t.TempDir(), func(line string) { t.Log(line) }
	pair, err := pairlab.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("the last lines of both hosts:\n" + pair.Tails())
		}
		if err := pair.Close(); err != nil {
			t.Error(err)
		}
	})
	// A request that is never answered ends when nothing gets on any more.
	ctx, cancel := progress.ContextFor(t.Context(), pair.Watch, 24*time.Hour)
	t.Cleanup(cancel)
	return ctx, pair
}

// startGuest starts a pair's guest on a host.
func startGuest(ctx context.Context, t *testing.T, pair *pairlab.Pair, host string) *trial {
	t.Helper()
	p := &trial{ctx: ctx, pair: pair, primary: host, found: map[string]error{}, tape: filepath.Join(t.TempDir(), "recording")}
	begin := time.Now()
	if err := pair.StartAlone(ctx, host); err != nil {
		t.Fatal(err)
	}
	var err error
	if p.info, err = pair.Info(ctx); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s runs on host %s and serves (%.1f s)", pair.GuestName(), host, time.Since(begin).Seconds())
	return p
}

// mark begins a step.
func (p *trial) mark() {
	p.marks = map[string]transcript.Mark{}
	for _, name := range pairlab.Names {
		p.marks[name] = p.pair.Host(name).Log().Now()
	}
}

// misplaced reports that the guest runs where it shouldn't, or took another way there. It is no error if this computer held a host up
// in this step, which the other one then rightly took for dead.
func (p *trial) misplaced(t *testing.T, format string, args ...any) {
	t.Helper()
	for name, from := range p.marks {
		if why := p.pair.HeldUp(name, from); why != "" {
			t.Logf(format+"; not judged, for %s", append(args, why)...)
			return
		}
	}
	t.Errorf(format, args...)
}

// use sets clients to work on the pair, which must be in lockstep.
func (p *trial) use(t *testing.T) {
	t.Helper()
	p.protected(t)
	var err error
	p.load, err = load.Start(p.ctx, load.Config{Dial: p.dial, Clients: loadClients, Slots: loadSlots, Shared: loadShared})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.load.Close)
	p.answered(t)
}

// dial connects a client, and tries for as long as the pair gets on. On a busy computer a guest answers ARP later than the lab's network waits.
func (p *trial) dial(ctx context.Context) (conn net.Conn, err error) {
	err = p.pair.Wait(ctx, lookEvery, "a client to be connected", func(context.Context) (bool, string) {
		conn, err = p.pair.Dial(ctx)
		return err == nil, fmt.Sprint(err)
	})
	return conn, err
}

// losePrimary ends the primary's host by SIGKILL while clients write: the other one has to go on.
func (p *trial) losePrimary(t *testing.T) (victim string) {
	victim = p.protected(t)
	survivor := p.pair.Peer(victim)
	p.noteDivergences()
	p.answered(t)
	p.load.Window()
	if err := p.pair.Kill(victim); err != nil {
		t.Fatal(err)
	}
	p.dead = victim
	live, err := p.pair.WaitLive(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	if live != survivor {
		t.Fatalf("host %s is live, and it was killed; host %s should be", live, survivor)
	}
	p.answered(t)
	p.outage = p.load.Window().Gap
	vm, err := p.look(survivor)
	if err != nil {
		t.Fatal(err)
	}
	if f := vm.Failover; f == nil || f.Cause == "" {
		t.Errorf("host %s doesn't tell why it took over: %+v", survivor, f)
	} else {
		t.Logf("host %s took over (%s): live %.0f ms after it last heard of %s", survivor, f.Cause, f.LiveMS, victim)
	}
	p.alive(t)
	p.intact(t)
	return victim
}

// killPrimary is losePrimary; then it has the killed host come back, and protect the guest again.
func (p *trial) killPrimary(t *testing.T) {
	victim := p.losePrimary(t)
	if err := p.pair.Restart(p.ctx, victim); err != nil {
		t.Fatal(err)
	}
	p.primary, p.dead = p.pair.Peer(victim), ""
	p.protected(t)
	p.intact(t)
}

// lookAtAll looks at the guest and its clients once more, and at what the hosts tell of divergences.
func (p *trial) lookAtAll(t *testing.T) {
	p.alive(t)
	p.intact(t)
	p.lookAtDivergences(t)
}

func (p *trial) lookAtDivergences(t *testing.T) {
	p.noteDivergences()
	for where, what := range p.found {
		t.Errorf("a divergence at %s: %v", where, what)
	}
}

// reboot has the guest restart by itself, which cuts its clients off. It must come back, with what it acknowledged.
func (p *trial) reboot(t *testing.T) {
	info, err := p.pair.Reboot(p.ctx, p.info)
	if err != nil {
		t.Fatal(err)
	}
	p.info = info
	r, err := p.load.Check(p.ctx)
	p.load.Close()
	if err != nil || !r.OK() {
		t.Fatalf("of %d acknowledged writes: %v, %v", r.Acknowledged, r.Findings, err)
	}
}

// switchOff has the guest switch itself off, and looks at its file system on the volume.
func (p *trial) switchOff(t *testing.T) {
	p.shutDown(t)
	if err := p.pair.Fsck(p.ctx); err != nil {
		t.Error(err)
	}
}

// protected waits until the pair is in lockstep, and returns the primary's name.
func (p *trial) protected(t *testing.T) string {
	t.Helper()
	begin := time.Now()
	primary, err := p.pair.WaitProtected(p.ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("protected, primary %s (%.1f s)", primary, time.Since(begin).Seconds())
	if primary != p.primary { // an emulated host on a shared core may be silent for long enough
		vm, err := p.look(primary)
		t.Logf("the primary was %s before: %s, %+v", p.primary, pairlab.Describe(vm, err), vm.Failover)
	}
	p.primary = primary
	return primary
}

// answered waits until every client has got an answer to a new request over its first and only connection.
func (p *trial) answered(t *testing.T) {
	t.Helper()
	ctx, cancel := p.pair.Step(p.ctx)
	defer cancel()
	if err := p.load.Answered(ctx); err != nil {
		t.Fatalf("the clients: %v", err)
	}
}

// intact reads back what was acknowledged.
func (p *trial) intact(t *testing.T) {
	t.Helper()
	ctx, cancel := p.pair.Step(p.ctx)
	defer cancel()
	r, err := p.load.Check(ctx)
	if err := cmp.Or(err, r.Err()); err != nil {
		t.Fatal(err)
	}
	t.Logf("read back: %d acknowledged writes, %v", r.Acknowledged, r.Findings)
}

// alive checks that the guest is the one that it was.
func (p *trial) alive(t *testing.T) {
	t.Helper()
	info, err := p.pair.SameGuest(p.ctx, p.info)
	if err != nil {
		t.Fatal(err)
	}
	p.info = info
}

// noteDivergences remembers those that both hosts tell of; a host's events end with it.
func (p *trial) noteDivergences() {
	for _, name := range pairlab.Names {
		if name == p.dead {
			continue
		}
		events, err := p.pair.Divergences(p.ctx, name)
		if err != nil {
			p.found["host "+name] = fmt.Errorf("its events can't be read: %w", err)
		}
		for _, e := range events {
			p.found[fmt.Sprintf("host %s, %v", name, e.At)] = errors.New(e.What)
		}
	}
}

// look asks a host for its copy.
func (p *trial) look(name string) (api.VM, error) {
	ctx, cancel := context.WithTimeout(p.ctx, 30*time.Second) // one that is gone never answers
	defer cancel()
	return p.pair.VM(ctx, name)
}

// alone tells whether one copy is live and by itself, which, and the other one holds nothing.
func (p *trial) alone() (live string, ok bool, detail string) {
	ok = true
	var details []string
	for _, name := range pairlab.Names {
		vm, err := p.look(name)
		details = append(details, name+": "+pairlab.Describe(vm, err))
		switch {
		case err == nil && vm.Live && live == "" && (vm.Role == solo || vm.Role == seeding):
			live = name
		case err == nil && vm.Role == standby:
		default:
			ok = false
		}
	}
	return live, ok && live != "", strings.Join(details, "; ")
}

// until waits for a condition.
func (p *trial) until(t *testing.T, what string, look func() (ok bool, detail string)) {
	t.Helper()
	err := p.pair.Wait(p.ctx, lookEvery, what, func(context.Context) (bool, string) { return look() })
	if err != nil {
		t.Fatal(err)
	}
}
