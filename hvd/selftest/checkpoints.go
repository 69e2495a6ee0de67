package selftest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/board"
	"github.com/duet-ft/duet/hvd/boot"
	"github.com/duet-ft/duet/hvd/internal/smp"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/mem"
	"github.com/duet-ft/duet/hvd/vm"
)

// smpGuest is the Linux guest that takes checkpoints, with both copies in this process.
type smpGuest struct {
	shape
	host       smp.KVM
	model      string
	made       machine.Config
	processors smp.Processors
	hostKHz    uint64

	primary, secondary *smpCopy // or nil
	console            console
	readings           readings // guarded by the console's lock

	moves         int
	checkpoints   uint64
	used, high    int      // pages that the guest has written, and those of them above 4 GiB
	medians, p99s vm.Times // of each log's pauses
	logOn, logOff vm.Times // for each GiB that is used
	lost          time.Duration
}

// testCheckpoints moves such a guest between its copies, and returns the findings from
// api.TestCheckpoints on.
func testCheckpoints(ctx context.Context, sys *kvm.System, cfg Config, s shape, until time.Time) []api.Finding {
	g := &smpGuest{shape: s, host: smp.KVM{System: sys}}
	err := g.test(ctx, cfg, until)
	g.secondary.close()
	g.primary.close()
	if err == nil {
		return g.findings()
	}
	found := []api.Finding{broken(api.TestCheckpoints, err)}
	for _, part := range []string{api.TestDirtyLog, api.TestClock, api.TestVulnerabilities} {
		found = append(found, missing(part, "not measured: the guest that takes checkpoints has failed"))
	}
	return found
}

func (g *smpGuest) test(ctx context.Context, cfg Config, until time.Time) error {
	if err := g.boot(ctx, cfg); err != nil {
		return err
	}
	first, err := g.lag(ctx)
	if err != nil {
		return err
	}
	work := func(ctx context.Context) error { return g.work(ctx, min(followFor, time.Until(until))/2) }
	for g.moves == 0 || goesOn(ctx, until) {
		for _, step := range []func(context.Context) error{g.protect, work, g.switchOver, work, g.failOver, g.timeLog} {
			if err := step(ctx); err != nil {
				return err
			}
		}
	}
	last, err := g.lag(ctx)
	g.lost = last - first
	return err
}

// chooseHardware gives the guest the best processor that the host has. Where the host can scale the
// TSC, the guest's has another rate, as if it had booted on a slower host.
func (g *smpGuest) chooseHardware() error {
	leaves, err := g.host.SupportedCPUID()
	if err != nil {
		return err
	}
	g.made = machine.Config{MemoryBytes: g.memory, Board: board.Config{Wall: time.Now(), NoNet: true, NoVsock: true, CPUs: g.cpus}}
	g.made.Board.Offloads, g.made.Board.Indirect = true, true
	if g.model, g.made.Processor, err = bestProcessor(g.host.System); err != nil {
		return err
	}
	m, err := smp.New(g.host, g.made, smp.Processors{Count: g.cpus, Leaves: smp.Leaves(g.made.Processor, leaves)})
	if err != nil {
		return err
	}
	g.processors, g.hostKHz = m.Processors, m.Processors.TSCKHz
	if g.host.ScalesTSC() {
		g.processors.TSCKHz = g.hostKHz * 6 / 7 // no binary fraction, so KVM has to round
	}
	return m.Close()
}

func (g *smpGuest) boot(ctx context.Context, cfg Config) error {
	image, err := readImage(cfg.Kernel, cfg.Initrd)
	if err := errors.Join(err, g.chooseHardware()); err != nil {
		return err
	}
	began := time.Now()
	g.readings = readings{khz: g.processors.TSCKHz, cpus: make([]reading, g.cpus)}
	g.console.endsRound = func(line string, at time.Time) bool { return g.readings.take(line, at.Sub(began)) }
	m, err := smp.New(g.host, g.made, g.processors)
	if err != nil {
		return err
	}
	if g.primary = g.newCopy(m); g.populate {
		if err := m.Memory.Populate(); err != nil {
			return err
		}
	}
	// This kernel can't measure its TSC on an emulated host, and doesn't learn that it was paused.
	// Its program turns kvmclock on by an MSR, in pages that must stay where they are.
	cmdline := fmt.Sprintf("tsc=reliable tsc_early_khz=%d rcupdate.rcu_cpu_stall_suppress=1 "+
		"msr.allow_writes=on sysctl.vm.compact_unevictable_allowed=0 FILL_MIB=%d", g.processors.TSCKHz, g.fill>>20)
	entry, err := boot.Load(m.Memory, image, boot.Options{CPUs: g.cpus, Quiet: true, Cmdline: cmdline})
	if err == nil {
		err = m.Boot(entry)
	}
	if err != nil {
		return err
	}
	g.primary.run(g.primary.e.Live)
	return g.work(ctx, 0)
}

func (g *smpGuest) await(ctx context.Context, done func() bool) error {
	if g.secondary == nil {
		return g.console.await(ctx, &g.primary.loop, nil, done)
	}
	return g.console.await(ctx, &g.primary.loop, &g.secondary.loop, done)
}

// work waits for so long, and until the guest has read all the memory that it has filled.
func (g *smpGuest) work(ctx context.Context, length time.Duration) error {
	return g.await(ctx, g.console.worked(length))
}

// lag is how far the guest's clock is behind the host's. The guest must be unprotected, so that
// its output doesn't wait.
func (g *smpGuest) lag(ctx context.Context) (time.Duration, error) {
	g.console.mu.Lock()
	g.readings.forgetLag()
	g.console.mu.Unlock()
	err := g.work(ctx, time.Second)
	g.console.mu.Lock()
	defer g.console.mu.Unlock()
	return g.readings.behind, err
}

// timeLog switches the dirty log of the running guest on and off. KVM's work grows with the pages
// that it has mapped, so the guest reads them first.
func (g *smpGuest) timeLog(ctx context.Context) error {
	m := g.primary.m
	for _, times := range []*vm.Times{&g.logOn, &g.logOff} {
		if err := g.work(ctx, 0); err != nil {
			return err
		}
		m.AwaitLog() // a takeover switches it off
		if err := g.work(ctx, 0); err != nil {
			return err
		}
		began := time.Now()
		m.RequestLog(times == &g.logOn)
		m.AwaitLog()
		times.Note(time.Since(began) * (1 << 30 / mem.PageSize) / time.Duration(g.used))
	}
	return nil
}

func (g *smpGuest) findings() []api.Finding {
	const pagesPerMiB = 1 << 20 / mem.PageSize
	ms := func(d time.Duration) string { return fmt.Sprintf("%.3f ms", d.Seconds()*1000) }
	median := func(t *vm.Times) string {
		d, _ := t.Quantiles()
		return ms(d)
	}
	moved := fine(api.TestCheckpoints, "a guest with %d vCPUs of %s and %d MiB was equal to its secondaries, and made %d moves; "+
		"%d checkpoints paused it for %s (median) and %s (99th percentile)",
		g.cpus, g.model, g.memory>>20, g.moves, g.checkpoints, median(&g.medians), median(&g.p99s))
	if g.high > 0 {
		moved.Line += fmt.Sprintf("; it used %d MiB above 4 GiB", g.high/pagesPerMiB)
	} else {
		moved = missing(moved.What, moved.Line+". Left out: memory above 4 GiB, for lack of free memory")
	}
	log := fine(api.TestDirtyLog, "switching it on takes %s per GiB, and off %s, with %d MiB in use",
		median(&g.logOn), median(&g.logOff), g.used/pagesPerMiB)
	if !g.populate {
		log.Line += ". Left out: huge pages, as a VM has them after a move"
	}
	clock := fine(api.TestClock, "kvmclock and the TSC never went back in %d moves; kvmclock lost %s a move, and the two ended %s apart",
		g.moves, ms(g.lost/time.Duration(g.moves)), ms(g.readings.apart.Abs()))
	switch {
	case g.readings.wrong != nil:
		clock = broken(clock.What, g.readings.wrong)
	case g.processors.TSCKHz == g.hostKHz:
		clock = missing(clock.What, clock.Line+". Left out: another TSC rate, since this host has no TSC scaling")
	default:
		clock.Line += fmt.Sprintf("; the TSC was scaled from %d to %d MHz", g.hostKHz/1000, g.processors.TSCKHz/1000)
	}
	return []api.Finding{moved, log, clock, g.readings.vulnerable()}
}
