package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	out    story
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

// act is one step of the scenario.
type act struct {
	chapter string        // the heading that it begins, if any
	stage   string        // its name in the sum of times
	doing   string        // what is said while it takes long
	state   func() string // what engineers are told with that; nil: nothing
	do      func(context.Context) error
}

func (s *scenario) acts() []act {
	const (
		measuring = "measuring what protection costs"
		failing   = "the clients keep writing"
		returning = "the host boots and gets a state transfer"
	)
	failover := func(number int) func(context.Context) error {
		return func(ctx context.Context) error { return s.failover(ctx, number) }
	}
	all := []act{
		{"Start two hosts and a protected VM", "hosts", "the hosts boot", nil, s.startHosts},
		{"", "guest", "the VM boots", s.guestConsole, s.startGuest},
		{"", "state transfer", "the other host gets a state transfer", s.status, s.protected},
		{"", "measuring", measuring, s.status, s.measureVerified},
		{"Kill the primary", "failover 1", failing, s.status, failover(0)},
		{"", "back again", returning, s.status, s.comeBack},
		{"Kill the other host", "failover 2", failing, s.status, failover(1)},
		{"", "back again", returning, s.status, s.comeBack},
		{"", "measuring", measuring, s.status, s.measureReceived},
		{"Pull the primary's network cable", "cable", failing, s.status, s.pullCable},
		{"Check everything once more", "the end", "checking", s.status, s.finish},
	}
	if s.opt.cpus > 1 { // checkpoints have one output rule, and none of lockstep's figures
		all[slices.IndexFunc(all, func(a act) bool { return a.stage == "measuring" })].do = s.measureCheckpoints
		last := slices.IndexFunc(all, func(a act) bool { return a.stage == "cable" }) - 1
		all = slices.Delete(all, last, last+1)
	}
	return all
}

// run goes through all steps; the result has what came of them, up to an error.
func (s *scenario) run(ctx context.Context) error {
	for _, a := range s.acts() {
		if a.chapter != "" {
			s.out.chapter(a.chapter)
		}
		s.out.stage(a.stage)
		alive := step.Begin(func(string) { s.out.waiting(a.doing, a.state) }, a.stage)
		err := a.do(ctx)
		alive.End()
		if err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
	return nil
}

func (s *scenario) status() string       { return s.pair.Status() }
func (s *scenario) guestConsole() string { return s.pair.GuestConsole() }

func (s *scenario) startHosts(ctx context.Context) (err error) {
	cfg := pairlab.Config{
		Dir: s.dir, Images: s.images, Target: s.opt.target, Processors: s.opt.processors,
		StorageNetwork: true, Log: func(line string) { s.out.detail("%s", line) },
	}
	if s.opt.cpus > 1 {
		cfg.CPUs = s.opt.cpus
	}
	if s.opt.keep {
		cfg.MemoryMiB, cfg.FreeMiB = keptHostMiB, ownDisksGiB<<10
	}
	if s.pair, err = pairlab.Start(ctx, cfg); err != nil {
		return err
	}
	s.out.hostsUp()
	s.tally = newTally()
	watch, cancel := context.WithCancel(ctx)
	s.cancel = cancel
	s.watcher.Go(func() { s.tally.watch(watch, s.pair) })
	return nil
}

func (s *scenario) startGuest(ctx context.Context) (err error) {
	if err := s.pair.StartAlone(ctx, pairlab.Names[0]); err != nil {
		return err
	}
	if s.primary, err = s.pair.WaitLive(ctx); err != nil {
		return err
	}
	if s.info, err = s.pair.Info(ctx); err != nil {
		return err
	}
	s.out.guestUp(s.pair.GuestName(), s.primary, s.pair.GuestIP(), s.info)
	return nil
}

// protected waits for lockstep and tells how the state transfer went.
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
	}
	s.out.protected(s.primary, s.pair.Peer(s.primary), vm)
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

func (s *scenario) startClients(ctx context.Context) (err error) {
	s.load, err = load.Start(context.WithoutCancel(ctx), load.Config{Dial: s.pair.Dial, Clients: clients})
	if err != nil {
		return err
	}
	if err := s.load.Answered(ctx); err != nil {
		return err
	}
	s.out.clientsStarted()
	return pairlab.Sleep(ctx, settleFor)
}

// measureCheckpoints starts the load on a guest with several processors, and measures it.
func (s *scenario) measureCheckpoints(ctx context.Context) error {
	if err := s.startClients(ctx); err != nil {
		return err
	}
	busy, vm, w, err := s.measure(ctx, loadFor)
	if err != nil {
		return err
	}
	if vm.Checkpoints == nil || vm.Checkpoints.CPUs != s.opt.cpus {
		return fmt.Errorf("the VM should have %d processors, and its checkpoints are %+v", s.opt.cpus, vm.Checkpoints)
	}
	s.result.Checkpoints = vm.Checkpoints
	s.result.noteLoad(busy, vm, w)
	s.out.outputDelay(vm)
	return nil
}

// noteLoad takes the figures that lockstep and checkpoints have in common.
func (r *Result) noteLoad(busy rates, vm api.VM, w load.Window) {
	r.LogBytesPerSecond, r.RequestsPerSecond, r.LagMS = busy.logPerSecond(), w.Rate(), vm.LagMS
	r.RequestMS = Delay{ms(w.Median), ms(w.P99)}
	r.LinkMS, r.EchoMS = vm.LinkMS, vm.EchoMS
	r.OutputDelayMS.Verified, r.OutputDelayRoundTrips.Verified, r.OutputDelayEchoes.Verified = delays(vm)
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
	s.out.idle(s.idle)

	if err := s.startClients(ctx); err != nil {
		return err
	}
	busy, vm, w, err := s.measure(ctx, loadFor)
	if err != nil {
		return err
	}
	r := &s.result
	r.LogBytesPerRequest, r.ExitsPerRequest = busy.perRequest(s.idle, w.Requests)
	r.noteLoad(busy, vm, w)
	if r.Way, err = s.way(ctx, vm); err != nil {
		return err
	}
	s.out.underLoad(*r)
	s.out.outputDelay(vm)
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
	s.out.outputDelay(vm)
	return nil
}

// delays are how long effects waited, in ms, in round trips of the link and in those from program to program.
func delays(vm api.VM) (inMS, inTrips, inEchoes Delay) {
	inMS = Delay{vm.Counters.DelayMedianMS, vm.Counters.DelayP99MS}
	return inMS, inMS.roundTrips(vm.LinkMS), inMS.roundTrips(vm.EchoMS)
}

// measure looks at the primary's counters before and after d. A secondary that was dropped meanwhile comes back by
// itself; then it is measured again.
func (s *scenario) measure(ctx context.Context, d time.Duration) (r rates, after api.VM, w load.Window, err error) {
	for range measureTries {
		if r, after, w, err = s.measureOnce(ctx, d); !errors.Is(err, errChanged) {
			return r, after, w, err
		}
		s.out.detail("%v: once more", err)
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
