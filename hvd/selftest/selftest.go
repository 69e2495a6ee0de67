// Package selftest tries whether a host's processor and memory do what lockstep and checkpoints rest on. It runs guests of its own, and
// touches no VM, volume or network.
//
// # Place
//
// "hvd test" runs it as a process of its own, which appliance/hosttest starts for "duet host test".
//
// # Parts
//
// Each part does its work once at least, and then again until its share of the time is over.
//
//	counter            1/20   hvd/locate's self-test, on each CPU
//	torture            4/20   hvd/torture's guest, attacked and replayed
//	replay             6/20   a Linux guest and its secondary: they are compared whole, and the secondary takes over
//	memory             5/20   patterns in the free memory, on all CPUs
//	replay under load         replay once more, beside memory
//	checkpoints        4/20   a Linux guest with several CPUs: state transfer, switchover, failover
//	dirty log, clock, vulnerabilities   measured on that guest
//
// A stock kernel can't run lockstep, and its computer has other work. There all the time goes to
// checkpoints, and the parts before are "missing".
//
// # Output
//
// One api.Finding a line, as JSON. A finding without a grade says that a part has begun.
package selftest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/usage"
	"github.com/duet-ft/duet/hvd/vcpu"
)

// Config says what to run.
type Config struct {
	For            time.Duration // all parts together
	Kernel, Initrd string        // files of the Linux guest, whose first program is appliance/hosttest/exercise
	Out            io.Writer
}

// spareProcs are Go processors beyond the CPUs, for the threads that two guests hold while they are in the kernel.
const spareProcs = 4

// Run makes all parts. A part that fails is a finding. The error says that the test couldn't be made, or that ctx has ended.
func Run(ctx context.Context, cfg Config) error {
	runtime.GOMAXPROCS(runtime.NumCPU() + spareProcs)
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // if memory runs out, the kernel should end this process first
	sys, err := kvm.Open()
	if err != nil {
		return err
	}
	defer sys.Close()
	out := json.NewEncoder(cfg.Out)
	tell := func(f api.Finding) {
		if ctx.Err() == nil { // else a part was broken off, and has found nothing
			err = errors.Join(err, out.Encode(f))
		}
	}
	dedicated, length := sys.Supported()&kvm.FlagTSC != 0, cfg.For
	if dedicated {
		testLockstepAndMemory(ctx, sys, cfg, tell)
		length = cfg.For / 20 * 4
	} else {
		for _, part := range []string{api.TestCounter, api.TestTorture, api.TestReplay, api.TestMemory, api.TestReplayLoaded} {
			tell(missing(part, "not tested: this kernel isn't Duet's"))
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	tell(api.Finding{What: api.TestCheckpoints})
	free, _ := usage.OfHost()
	s := shapeFor(runtime.NumCPU(), free, dedicated, vcpu.Emulated())
	runtime.GOMAXPROCS(runtime.NumCPU() + spareProcs + s.cpus)
	for _, f := range testCheckpoints(ctx, sys, cfg, s, time.Now().Add(length)) {
		tell(f)
	}
	return errors.Join(err, ctx.Err())
}

func testLockstepAndMemory(ctx context.Context, sys *kvm.System, cfg Config, tell func(api.Finding)) {
	begin := func(part string, twentieths time.Duration) time.Time {
		tell(api.Finding{What: part})
		return time.Now().Add(cfg.For / 20 * twentieths)
	}
	found, by := testCounter(ctx, sys, begin(api.TestCounter, 1))
	tell(found)
	tell(testTorture(ctx, sys, begin(api.TestTorture, 4)))

	g := &guest{sys: sys, kernel: cfg.Kernel, initrd: cfg.Initrd, by: by}
	defer g.close()
	tell(g.test(ctx, api.TestReplay, begin(api.TestReplay, 6)))

	until := begin(api.TestMemory, 5)
	var memory api.Finding
	var load sync.WaitGroup
	load.Go(func() { memory = testMemory(ctx, spareMemory(), until) })
	loaded := g.test(ctx, api.TestReplayLoaded, until)
	load.Wait()
	tell(memory)
	tell(loaded)
}

// goesOn says that a part has time for more.
func goesOn(ctx context.Context, until time.Time) bool {
	return ctx.Err() == nil && time.Now().Before(until)
}

func fine(part, format string, args ...any) api.Finding {
	return api.Finding{What: part, Grade: api.Fine, Line: fmt.Sprintf(format, args...)}
}

func missing(part, line string) api.Finding {
	return api.Finding{What: part, Grade: api.Missing, Line: line}
}

// maxLine bounds what is told of a failure, in bytes. It holds registers and exits, which we need to find the cause.
const maxLine = 8 << 10

func broken(part string, err error) api.Finding {
	text := err.Error()
	return api.Finding{What: part, Grade: api.Broken, Line: text[:min(len(text), maxLine)]}
}
