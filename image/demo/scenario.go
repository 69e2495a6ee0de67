package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/duet-ft/duet/appliance/agent/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/load"
	"github.com/duet-ft/duet/image/pairlab"
	"github.com/duet-ft/duet/image/step"
)

const (
	// clients is how many connections there are.
	clients = 8
	// idleFor and loadFor are how long is measured: more than a thousand ticks, and some hundred requests.
	idleFor = 5 * time.Second
	// idleTries is how often the guest is measured until it has its ticks, and resyncTries how often until it made no resync.
	idleTries, resyncTries = 4, 12
	// idleTicks is how many of its 250 ticks a second an idle guest takes at least.
	idleTicks = 125
	loadFor   = 7 * time.Second
	// settleFor is how long the load runs on before it is looked at: after it starts, and after a failover.
	settleFor = 2 * time.Second
	// measureTries is how often something is measured whose primary lost its secondary meanwhile.
	measureTries = 3
)

// scenario is one run of the demo.
type scenario struct {
	out    *progress
	opt    options
	dir    string
	images *pairlab.Images
	result Result

	pair    *pairlab.Pair
	load    *load.Load
	tally   *tally
	watcher sync.WaitGroup
	cancel  context.CancelFunc // of the watcher
	primary string
	idle    rates
	info    wire.Info // what the agent said of the guest, the last time
}

// run goes through all steps; the result has what came of them, up to an error.
func (s *scenario) run(ctx context.Context) error {
	for _, x := range []struct {
		stage string
		tells func() string // what is said of it every ten seconds; nil: it tells by itself, or is short
		do    func(context.Context) error
	}{
		{"hosts", nil, s.startHosts},
		{"guest", s.guestBoots, s.startGuest},
		{"seeding", s.status, s.protected},
		{"measuring", s.status, s.measureVerified},
		{"failover 1", s.status, func(ctx context.Context) error { return s.failover(ctx, 0) }},
		{"back again", s.status, s.comeBack},
		{"failover 2", s.status, func(ctx context.Context) error { return s.failover(ctx, 1) }},
		{"back again", s.status, s.comeBack},
		{"measuring", s.status, s.measureReceived},
		{"cable", s.status, s.pullCable},
		{"the end", s.status, s.finish},
	} {
		s.out.stage(x.stage)
		if err := s.tell(ctx, x.stage, x.tells, x.do); err != nil {
			if ctx.Err() != nil {
				err = errors.Join(context.Cause(ctx), err)
			}
			return err
		}
	}
	return nil
}

// tell does a step, and says every ten seconds how things are.
func (s *scenario) tell(ctx context.Context, stage string, tells func() string, do func(context.Context) error) error {
	if tells != nil {
		t := step.Begin(func(line string) { s.out.say("%s", line) }, stage)
		t.Ask(tells)
		defer t.End()
	}
	return do(ctx)
}

func (s *scenario) status() string { return s.pair.Status() }
func (s *scenario) guestBoots() string {
	return "it boots, and its console says: " + s.pair.GuestConsole()
}

func (s *scenario) startHosts(ctx context.Context) (err error) {
	s.pair, err = pairlab.Start(ctx, pairlab.Config{
		Dir: s.dir, Images: s.images, Target: s.opt.target, Processors: s.opt.processors, Log: func(line string) { s.out.say("%s", line) },
		StorageNetwork: true,
	})
	if err != nil {
		return err
	}
	s.tally = newTally()
	watch, cancel := context.WithCancel(ctx)
	s.cancel = cancel
	s.watcher.Go(func() { s.tally.watch(watch, s.pair) })
	return nil
}

func (s *scenario) startGuest(ctx context.Context) (err error) {
	begin := time.Now()
	if err := s.pair.StartAlone(ctx, pairlab.Names[0]); err != nil {
		return err
	}
	if s.primary, err = s.pair.WaitLive(ctx); err != nil {
		return err
	}
	if s.info, err = s.pair.Info(ctx); err != nil {
		return err
	}
	s.out.say("guest %s (Linux %s) runs on host %s at %s, Redis answers; boot_id %s, uptime %.0f s (%.1f s)", s.info.Hostname,
		s.info.Kernel, s.primary, s.pair.GuestIP(), s.info.BootID, s.info.Uptime, time.Since(begin).Seconds())
	return nil
}

// protected waits for lockstep and tells how the seeding went.
func (s *scenario) protected(ctx context.Context) error {
	vm, err := s.lockstep(ctx)
	if err != nil {
		return err
	}
	if seed := vm.Seed; seed != nil {
		s.result.SeedMS = append(s.result.SeedMS, seed.TotalMS)
		s.result.SeedBytes = append(s.result.SeedBytes, seed.Bytes)
		s.result.SeedPerUsed = append(s.result.SeedPerUsed, perUsed(*seed))
		s.result.PauseMS = append(s.result.PauseMS, seed.PauseMS)
		s.out.say("seeded: %d pages in %d rounds, %.1f MB (%.2f times the guest's used memory) in %.1f s; the guest stood still for %.0f ms",
			seed.Pages, seed.Rounds, float64(seed.Bytes)/1e6, perUsed(*seed), seed.TotalMS/1e3, seed.PauseMS)
	}
	s.out.say("PROTECTED: primary %s, secondary %s in lockstep (epoch %d, output rule %q), lag %.1f ms",
		s.primary, s.pair.Peer(s.primary), vm.Epoch, vm.Output, vm.LagMS)
	return nil
}

// lockstep waits until the primary is protected. Another primary than the last one means a failover that nobody asked
// for: the demo has failed then.
func (s *scenario) lockstep(ctx context.Context) (api.VM, error) {
	primary, err := s.pair.WaitProtected(ctx)
	if err != nil {
		return api.VM{}, err
	}
	if primary != s.primary {
		s.result.Failovers++
		return api.VM{}, fmt.Errorf("host %s took over from %s although nobody killed it", primary, s.primary)
	}
	return s.pair.VM(ctx, primary)
}

// measureIdle measures until the guest is idle. One that has just booted does this and that, and it may get sparse ticks for some seconds behind
// its seeding. A measurement without a resync is never replaced by one that has some.
func (s *scenario) measureIdle(ctx context.Context) error {
	for try := range resyncTries {
		r, _, _, err := s.measure(ctx, idleFor)
		if err != nil {
			return err
		}
		if try == 0 || r.resync == 0 || s.idle.resync > 0 {
			s.idle = r
		}
		if s.idle.resync == 0 && (s.idle.ticksPerSecond() >= idleTicks || try+1 >= idleTries) {
			break
		}
	}
	return nil
}

// measureVerified measures the idle guest, starts the load, and measures again.
func (s *scenario) measureVerified(ctx context.Context) error {
	err := s.measureIdle(ctx)
	if err != nil {
		return err
	}
	s.result.TicksPerSecondIdle = s.idle.ticksPerSecond()
	s.result.LogBytesPerTickIdle, s.result.ExitsPerTick = s.idle.logPerTick(), s.idle.exitsPerTick()
	s.result.LogBytesPerSecondIdle, s.result.ResyncBytesPerTickIdle = s.idle.logPerSecond(), s.idle.resyncPerTick()
	s.out.say("idle: %.0f ticks a second, %.2f exits and %.1f bytes of log a tick (%.1f of them resyncs), %.0f bytes of log a second",
		s.idle.ticksPerSecond(), s.idle.exitsPerTick(), s.idle.logPerTick(), s.idle.resyncPerTick(), s.idle.logPerSecond())

	s.load, err = load.Start(context.WithoutCancel(ctx), load.Config{Dial: s.pair.Dial, Clients: clients})
	if err != nil {
		return err
	}
	if err := s.load.Answered(ctx); err != nil {
		return err
	}
	s.out.say("load: %d TCP connections from outside, each with INCRs of its own counter and SETs of fresh values", clients)
	if err := pairlab.Sleep(ctx, settleFor); err != nil {
		return err
	}
	busy, vm, w, err := s.measure(ctx, loadFor)
	if err != nil {
		return err
	}
	r := &s.result
	r.LogBytesPerRequest, r.ExitsPerRequest = busy.perRequest(s.idle, w.Requests)
	r.LogBytesPerSecond, r.RequestsPerSecond, r.LagMS = busy.logPerSecond(), w.Rate(), vm.LagMS
	r.RequestMS = Delay{ms(w.Median), ms(w.P99)}
	r.LinkMS, r.EchoMS = vm.LinkMS, vm.EchoMS
	if r.Way, err = s.way(ctx, vm); err != nil {
		return err
	}
	r.OutputDelayMS.Verified, r.OutputDelayRoundTrips.Verified, r.OutputDelayEchoes.Verified = delays(vm)
	s.out.say("under load: %.0f requests a second (median %.1f ms, p99 %.1f ms), %.0f bytes of log and %.1f exits a request, %.0f bytes of log a second",
		w.Rate(), ms(w.Median), ms(w.P99), r.LogBytesPerRequest, r.ExitsPerRequest, r.LogBytesPerSecond)
	s.sayDelay(vm)
	s.out.say("a request's way: %s", way(r.Way))
	// Copies that start from now on follow the other level: after two failovers, the live one is of them.
	return s.pair.SetOutput(ctx, volume.OutputReceived)
}

// way is what a request waits for: the primary knows all of it but what the secondary took to execute the log.
func (s *scenario) way(ctx context.Context, vm api.VM) (api.Way, error) {
	way := vm.Counters.Way
	copied, err := s.pair.VM(ctx, s.pair.Peer(s.primary))
	way.ExecutedMS = copied.Counters.Way.ExecutedMS
	return way, err
}

// measureReceived measures the delay under the other level.
func (s *scenario) measureReceived(ctx context.Context) error {
	_, vm, _, err := s.measure(ctx, loadFor)
	if err != nil {
		return err
	}
	if vm.Output != volume.OutputReceived {
		return fmt.Errorf("the guest's output rule on host %s is %q and should be %q by now", s.primary, vm.Output, volume.OutputReceived)
	}
	r := &s.result
	r.OutputDelayMS.Received, r.OutputDelayRoundTrips.Received, r.OutputDelayEchoes.Received = delays(vm)
	s.sayDelay(vm)
	return nil
}

// delays are how long effects waited, in ms, in round trips of the link and in those from program to program.
func delays(vm api.VM) (inMS, inTrips, inEchoes Delay) {
	inMS = Delay{vm.Counters.DelayMedianMS, vm.Counters.DelayP99MS}
	return inMS, inMS.roundTrips(vm.LinkMS), inMS.roundTrips(vm.EchoMS)
}

func (s *scenario) sayDelay(vm api.VM) {
	s.out.say("output rule %q: effects waited: %s; the link's round trip is %.2f ms, from program to program %.2f ms, the secondary's lag %.1f ms",
		vm.Output, delay(delays(vm)), vm.LinkMS, vm.EchoMS, vm.LagMS)
}

// measure looks at the primary's counters before and after d. A secondary that was dropped meanwhile comes back by
// itself; then it is measured again.
func (s *scenario) measure(ctx context.Context, d time.Duration) (r rates, after api.VM, w load.Window, err error) {
	for range measureTries {
		if r, after, w, err = s.measureOnce(ctx, d); !errors.Is(err, errChanged) {
			return r, after, w, err
		}
		s.out.say("%v: once more", err)
		if _, err := s.lockstep(ctx); err != nil {
			return r, after, w, err
		}
	}
	return r, after, w, err
}

func (s *scenario) measureOnce(ctx context.Context, d time.Duration) (r rates, after api.VM, w load.Window, err error) {
	before, err := s.pair.VM(ctx, s.primary)
	if err != nil {
		return r, after, w, err
	}
	if s.load != nil {
		s.load.Window()
	}
	begin := time.Now()
	if err := pairlab.Sleep(ctx, d); err != nil {
		return r, after, w, err
	}
	if after, err = s.pair.VM(ctx, s.primary); err != nil {
		return r, after, w, err
	}
	if s.load != nil {
		w = s.load.Window()
	}
	r, err = between(before, after, time.Since(begin))
	return r, after, w, err
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
