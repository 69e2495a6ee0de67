package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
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
	// idleFor and loadFor are how long is measured.
	idleFor = 5 * time.Second
	// idleTries is how often the guest is measured until it has its ticks, and resyncTries how often until it made no resync.
	idleTries, resyncTries = 4, 12
	// idleTicks is how many of its 250 ticks a second an idle Debian takes at least.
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

	pair       *pairlab.Pair
	load       *load.Load
	tally      *tally
	watcher    sync.WaitGroup
	cancel     context.CancelFunc // of the watcher
	primary    string
	awaited    atomic.Pointer[wait]
	idle, busy rates
	requests   int       // that were answered while busy was measured
	info       wire.Info // what the agent said of the guest, the last time
}

// act is one step of the scenario.
type act struct {
	chapter string // the heading that it begins, if any
	stage   string // its name in the sum of times
	do      func(context.Context) error
}

func (s *scenario) acts() []act {
	failover := func(number int) func(context.Context) error {
		return func(ctx context.Context) error { return s.failover(ctx, number) }
	}
	acts := []act{
		{"Start two hosts and a protected VM", "hosts", s.startHosts},
		{"", "guest", s.startGuest},
		{"", "state transfer", s.protected},
		{"", "clients", s.startClients},
		{"Kill the primary", "failover 1", failover(0)},
		{"", "back again", s.comeBack},
		{"Kill the other host", "failover 2", failover(1)},
		{"", "back again", s.comeBack},
		{"", "measuring", s.measureLockstep},
		{"Pull the primary's network cable", "cable", s.pullCable},
	}
	if s.opt.target == pairlab.Mirror {
		acts = append(acts, act{"Pull a disk", "disk", s.pullDisk})
	}
	return append(acts, act{"Check everything once more", "the end", s.finish})
}

// run goes through all steps; the result has what came of them, up to an error.
func (s *scenario) run(ctx context.Context) error {
	for _, a := range s.acts() {
		if a.chapter != "" {
			s.out.chapter(a.chapter)
		}
		s.out.stage(a.stage)
		alive := step.Begin(func(string) { s.out.waiting(*s.awaited.Load()) }, a.stage)
		err := a.do(ctx)
		alive.End()
		if err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
	return nil
}

// pair is the part of the pair's configuration that the options decide.
func (o options) pair() pairlab.Config {
	cfg := pairlab.Config{Target: o.target, Processors: o.processors, KVM: o.kvm, StorageNetwork: true}
	if o.cpus > 1 {
		cfg.CPUs = o.cpus
	}
	if o.kvm { // such hosts need a CPU for each vCPU, and one more keeps heartbeats on time
		cfg.Processors = max(o.processors, o.cpus+1)
	}
	if o.keep {
		cfg.MemoryMiB, cfg.FreeMiB = keptHostMiB, ownDisksGiB<<10
	}
	return cfg
}

// changesOutput says that the demo also measures the other output rule. For that it writes to the
// volume, which it can't reach on a mirror.
func (o options) changesOutput() bool { return o.cpus == 1 && o.target != pairlab.Mirror }

func (s *scenario) startHosts(ctx context.Context) (err error) {
	s.await("the volume", func() string { return "its iSCSI target starts" })
	cfg := s.opt.pair()
	cfg.Dir, cfg.Images, cfg.Log = s.dir, s.images, func(line string) { s.out.detail("%s", line) }
	cfg.Booting = func(stages func() string) { s.await("the hosts to boot", stages) }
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
	s.await("the VM to boot", s.guestProgress)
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
	if _, err := s.mirrored(ctx); err != nil {
		return api.VM{}, err
	}
	s.await("the state transfer", s.pair.Status)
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

// measureIdle measures once, or with -v until the guest is really idle: it may get sparse ticks for
// some seconds after its load.
// A measurement without a resync is never replaced by one that has some.
func (s *scenario) measureIdle(ctx context.Context) error {
	for try := range resyncTries {
		r, _, _, err := s.measure(ctx, idleFor)
		if err != nil {
			return err
		}
		if try == 0 || r.resync == 0 || s.idle.resync > 0 {
			s.idle = r
		}
		if !s.opt.verbose || s.idle.resync == 0 && (!s.opt.debian || s.idle.ticksPerSecond() >= idleTicks || try+1 >= idleTries) {
			break
		}
	}
	return nil
}

func (s *scenario) startClients(ctx context.Context) (err error) {
	s.await("the clients to connect", s.pair.Status)
	s.load, err = load.Start(context.WithoutCancel(ctx), load.Config{Dial: s.pair.Dial, Clients: clients})
	if err != nil {
		return err
	}
	if err := s.answered(ctx); err != nil {
		return err
	}
	s.out.clientsStarted()
	return s.sleep(ctx, "more writes", settleFor)
}

// measureLoad measures while the demo waits for the moment of the first kill, so it delays nothing.
func (s *scenario) measureLoad(ctx context.Context, d time.Duration) error {
	busy, vm, w, err := s.measure(ctx, d)
	if err != nil {
		return err
	}
	s.busy, s.requests = busy, w.Requests
	r := &s.result
	r.LogBytesPerSecond, r.RequestsPerSecond, r.LagMS = busy.logPerSecond(), w.Rate(), vm.LagMS
	r.RequestMS = Delay{ms(w.Median), ms(w.P99)}
	r.LinkMS, r.EchoMS = vm.LinkMS, vm.EchoMS
	r.OutputDelayMS.Verified, r.OutputDelayRoundTrips.Verified, r.OutputDelayEchoes.Verified = delays(vm)
	s.out.outputDelay(vm)
	if s.opt.cpus == 1 {
		r.Way, err = s.way(ctx, vm)
	} else if r.Checkpoints = vm.Checkpoints; r.Checkpoints == nil || r.Checkpoints.CPUs != s.opt.cpus {
		err = fmt.Errorf("the VM should have %d processors, and its checkpoints are %+v", s.opt.cpus, vm.Checkpoints)
	}
	return err
}

// measureLockstep takes the figures that only -v and RESULT show, and that checkpoints don't have.
func (s *scenario) measureLockstep(ctx context.Context) error {
	if s.opt.cpus > 1 {
		return nil
	}
	if s.opt.changesOutput() {
		if err := s.measureReceived(ctx); err != nil {
			return err
		}
	}
	s.await("the clients to pause", s.pair.Status)
	resume, err := s.load.Pause(ctx)
	if err != nil {
		return err
	}
	defer resume()
	if err := s.measureIdle(ctx); err != nil {
		return err
	}
	r := &s.result
	r.TicksPerSecondIdle = s.idle.ticksPerSecond()
	r.LogBytesPerTickIdle, r.ExitsPerTick = s.idle.logPerTick(), s.idle.exitsPerTick()
	r.LogBytesPerSecondIdle, r.ResyncBytesPerTickIdle = s.idle.logPerSecond(), s.idle.resyncPerTick()
	r.LogBytesPerRequest, r.ExitsPerRequest = s.busy.perRequest(s.idle, s.requests)
	s.out.idle(s.idle)
	s.out.underLoad(*r)
	resume()
	return s.answered(ctx) // the cable is pulled under load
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
	if err := s.sleep(ctx, "a measurement", d); err != nil {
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
