package vm

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/locate"
	"github.com/duet-ft/duet/hvd/lockstep"
	"github.com/duet-ft/duet/hvd/machine"
)

// promisedPair is a primary in a promised run, and its secondary. Both cores wait for steps: a step
// of the secondary's before the primary has ended the run shows that it runs ahead.
type promisedPair struct {
	Source             // unused
	primary, secondary *Engine
	first, second      *pacedCore
	mute               bool // the secondary doesn't answer
	impatient          bool // it runs ahead only for a moment
	replayed, ended    chan error
	stop               context.CancelFunc
}

func (p *promisedPair) Recalled(r Recalled) {
	if !p.mute {
		p.primary.Recalled(r)
	}
}

func startPromised(t *testing.T, change func(*promisedPair, *Config)) *promisedPair {
	p := &promisedPair{replayed: make(chan error, 1), ended: make(chan error, 1)}
	// Only the test stops the guest: a stop that the kicker requests would be one more exit.
	cfg := Config{
		Promises: true, PromiseFor: time.Hour, StopAfter: time.Hour, KickAfter: time.Hour, MaxLag: time.Hour,
		FlushAfter: time.Nanosecond,
	}
	var a, b *machine.Machine
	a, p.first = pacedMachine(t, board.Config{NoNet: true})
	b, p.second = pacedMachine(t, board.Config{NoNet: true})
	if change != nil {
		change(p, &cfg)
	}
	p.primary = New(a, discard{}, cfg)
	if p.impatient {
		cfg.PromiseFor = time.Millisecond
	}
	p.secondary = New(b, discard{}, cfg)
	p.primary.replaying().received = time.Now().Add(time.Hour) // a client waits
	ctx, stop := context.WithCancel(t.Context())
	p.stop = stop
	base := b.Base()
	p.secondary.Follow(ctx, base, p)
	if err := p.primary.Lead(func(lsn uint64, batch []byte) { _ = p.secondary.Feed(lsn, batch) }, true); err != nil {
		t.Fatal(err)
	}
	go func() {
		p.replayed <- p.secondary.Replay(ctx, base, func(received, verified uint64) { _ = p.primary.Ack(received, verified) })
		close(p.replayed)
	}()
	go func() {
		defer a.KickWhen(ctx)()
		p.ended <- p.primary.Live(ctx)
		close(p.ended)
	}()
	t.Cleanup(func() {
		stop()
		<-p.replayed
		<-p.ended
	})
	return p
}

// equal lets both guests run to their halt, and compares them.
func (p *promisedPair) equal(t *testing.T, recalls, resyncs uint64) {
	t.Helper()
	for _, c := range []*pacedCore{p.first, p.second} {
		go func() {
			for {
				select {
				case c.steps <- struct{}{}:
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
	err := p.primary.Do(t.Context(), func(*machine.Machine) error { return nil })
	for halted := false; !halted && err == nil; {
		err = p.primary.Do(t.Context(), func(m *machine.Machine) error {
			halted = m.Waiting()
			return p.primary.replaying().flush(time.Now(), true)
		})
	}
	p.secondary.Consume()
	if err := errors.Join(err, <-p.replayed); err != nil {
		t.Fatal(err)
	}
	p.stop()
	<-p.ended
	a, b, s := p.primary.replaying().m, p.secondary.replaying().m, &p.primary.Stats
	if a.Position() != b.Position() || a.Fingerprint() != b.Fingerprint() || !bytes.Equal(a.Memory.Bytes(), b.Memory.Bytes()) {
		t.Errorf("the copies differ, at exits %d and %d", a.Position(), b.Position())
	}
	if s.Recalls.Load() != recalls || s.Resyncs.Load() != resyncs {
		t.Errorf("%d recalls and %d resyncs, want %d and %d", s.Recalls.Load(), s.Resyncs.Load(), recalls, resyncs)
	}
}

// recall stops the primary's guest as the kicker does.
func (p *promisedPair) recall() {
	p.first.Kick()
	<-p.first.stopped
}

func TestSecondaryRunsBesidePrimary(t *testing.T) {
	p := startPromised(t, nil)
	p.second.step(runPages)
	p.equal(t, 0, 0)
}

func TestRecallUndoesTheSecondarysLead(t *testing.T) {
	p := startPromised(t, nil)
	p.second.step(runPages - 1)
	p.first.step(2)
	p.recall()
	<-p.second.stopped
	p.first.step(1)
	p.recall()
	p.equal(t, 1, 1)
}

func TestRecallStopsBeyondTheSecondary(t *testing.T) {
	p := startPromised(t, func(p *promisedPair, _ *Config) { p.first.traps, p.second.traps = true, true })
	p.second.step(5)
	p.first.step(2)
	p.recall()
	<-p.second.stopped
	p.equal(t, 1, 0)
	if exits := p.primary.replaying().m.Position(); exits != 2 {
		t.Errorf("%d exits, want the stop and the halt", exits)
	}
}

func TestRecallAfterTheExitNeedsNoResync(t *testing.T) {
	p := startPromised(t, nil)
	p.second.step(runPages)
	p.recall()
	p.equal(t, 1, 0)
}

// The primary may need longer for the run than any limit of its own.
func TestRecallAfterTheExitIsPatient(t *testing.T) {
	p := startPromised(t, func(_ *promisedPair, c *Config) { c.MaxLag = time.Nanosecond })
	p.second.step(runPages)
	p.recall()
	for range runPages - 1 {
		p.first.step(1)
		p.recall()
	}
	p.first.step(1)
	p.equal(t, 1, 0)
}

func TestSecondaryWaitsForALateRecall(t *testing.T) {
	p := startPromised(t, func(p *promisedPair, _ *Config) { p.impatient = true })
	<-p.second.stopped
	p.equal(t, 0, 0)
}

func TestBurstIsNotPromisedWithPoints(t *testing.T) {
	m, _ := pacedMachine(t, board.Config{NoNet: true})
	e := New(m, discard{}, Config{Promises: true, Locator: locate.Locator{Method: locate.ByStep}})
	if err := e.Lead(func(uint64, []byte) {}, false); err != nil {
		t.Fatal(err)
	}
	e.replaying().received = time.Now()
	for harvests, c := range []struct {
		ran  time.Duration
		want bool
	}{{time.Millisecond, true}, {100 * time.Millisecond, false}, {150 * time.Millisecond, true}} {
		if e.replaying().promises.running(c.ran, uint64(harvests)); e.replaying().mayPromise(e.replaying().received) != c.want {
			t.Errorf("after %v of work: promised %t", c.ran, !c.want)
		}
	}
}

func TestOrdinaryResyncDelaysNoPromise(t *testing.T) {
	m, core := pacedMachine(t, board.Config{NoNet: true})
	e := New(m, discard{}, Config{Promises: true})
	if err := e.Lead(func(uint64, []byte) {}, false); err != nil {
		t.Fatal(err)
	}
	go func() {
		core.step(1)
		core.Kick()
		<-core.stopped
	}()
	if err := e.replaying().run(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if resyncs := e.Stats.Resyncs.Load(); resyncs != 1 || !e.replaying().promises.after.IsZero() {
		t.Errorf("after %d resyncs, promises wait until %v", resyncs, e.replaying().promises.after)
	}
}

func TestLongRunIsRecalled(t *testing.T) {
	// The kicker ends this run, and StopAfter sets how often it looks.
	p := startPromised(t, func(_ *promisedPair, c *Config) { c.PromiseFor, c.StopAfter = time.Millisecond, time.Millisecond })
	<-p.first.stopped
	p.equal(t, 1, 0)
}

// Without an answer the primary goes on only when it is needed, and
// a secondary that was ahead finds that it differs.
func TestRecallWithoutAnswer(t *testing.T) {
	p := startPromised(t, func(p *promisedPair, c *Config) { p.mute, c.MaxLag = true, 10*time.Millisecond })
	p.second.step(3)
	p.recall()
	if err := p.primary.Do(t.Context(), func(*machine.Machine) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if err := <-p.replayed; !errors.Is(err, lockstep.ErrDiverged) {
		t.Errorf("the replay ended with %v", err)
	}
}

func TestTakeoverInsideAPromisedRun(t *testing.T) {
	p := startPromised(t, nil)
	p.second.step(3)
	consumed := make(chan uint64)
	p.secondary.AskConsumed(func(lsn uint64) { consumed <- lsn })
	<-consumed
	p.secondary.Consume()
	if err := <-p.replayed; err != nil || p.secondary.replaying().m.Inside() {
		t.Fatalf("%v; the machine can't take inputs: %t", err, p.secondary.replaying().m.Inside())
	}
	if p.second.state.Regs.RAX != 3 {
		t.Errorf("it goes on at step %d", p.second.state.Regs.RAX)
	}
}

// A guest's end that the secondary comes to first is no divergence.
func TestEndInAPromisedRun(t *testing.T) {
	for _, primaryDies := range []bool{false, true} {
		p := startPromised(t, func(p *promisedPair, _ *Config) { p.first.raw[interruptFlagAt], p.second.raw[interruptFlagAt] = 0, 0 })
		p.second.step(runPages)
		if primaryDies {
			p.secondary.Consume()
		} else {
			p.recall()
			p.first.step(runPages)
		}
		if err := <-p.replayed; !errors.Is(err, machine.ErrStopped) || errors.Is(err, lockstep.ErrDiverged) {
			t.Errorf("the primary dies: %t; the replay ended with %v", primaryDies, err)
		}
		// It mustn't run on behind that end when it takes over.
		if err := p.secondary.Live(t.Context()); !errors.Is(err, lockstep.ErrHalted) {
			t.Errorf("the secondary goes live, and ends with %v", err)
		}
	}
}

func TestLateKickEndsNoOtherRun(t *testing.T) {
	m, core := pacedMachine(t, board.Config{NoNet: true})
	k, cfg := kicker{m: m, promised: time.Millisecond}, Config{StopAfter: time.Hour, KickAfter: time.Hour}
	k.kicked.Store(true)
	m.Kick()
	k.leave()
	if _, kick := k.look(int64(time.Second), 0, &cfg); kick || core.TakeKick() {
		t.Error("the next run would end in a resync")
	}
}
