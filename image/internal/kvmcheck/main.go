// Command kvmcheck is make kvm: it tests Duet on this computer's processor, with a stock kernel.
//
// It runs the KVM tests of the checkpoint machine, fails a Linux guest over in a native pair, and
// writes the report of duet host test. All that happens in a network namespace without a way out,
// and every disk is a temporary file. Lockstep needs Duet's kernel: see make demo KVM=1.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/duet-ft/duet/image/cache"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/internal/kvmprobe"
	"github.com/duet-ft/duet/image/offline"
)

var (
	report = flag.String("o", "duet-host-test.json", "write the report to `FILE`")
	length = flag.Duration("for", time.Minute, "how long the host test takes")
	only   = flag.String("only", "", "run only the parts that match this `regexp`")
	built  = flag.String("built", "", "the absolute `DIR` that has the programs and guests, for a computer without Go")
	inside = flag.Bool("inside", false, "internal: enter the network namespace, and run the parts")
)

func main() {
	flag.Parse()
	if *inside {
		offline.Enter()
	}
	ctx, stop := child.UntilEnded()
	err := run(ctx)
	stop()
	if err != nil {
		if !errors.Is(err, errReported) {
			fmt.Fprintln(os.Stderr, "make kvm:", err)
		}
		os.Exit(1)
	}
}

var errReported = errors.New("the process in the namespace has said what failed")

func say(line string) { fmt.Println(line) }

func run(ctx context.Context) error {
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	chosen, err := choose(pattern)
	switch {
	case err != nil:
		return err
	case *inside:
		return runParts(ctx, os.Stdout, *built, chosen)
	case *built != "":
		err = kvmprobe.Run(ctx, *built)
	default:
		err = kvmprobe.Check(ctx, say)
	}
	switch {
	case err == nil:
		say("A small guest runs, and so does nested virtualization, which make demo KVM=1 needs.")
	case errors.Is(err, kvmprobe.ErrNotNested):
		say("A small guest runs. For make demo KVM=1, " + err.Error())
	default:
		return err
	}
	return runIsolated(ctx)
}

// runIsolated builds what the parts need, which may download, and runs them in the namespace.
func runIsolated(ctx context.Context) error {
	scratch, remove, err := cache.Scratch(os.TempDir(), "duet-kvm-", os.RemoveAll)
	if err != nil {
		return err
	}
	defer remove()
	dir := *built
	if dir == "" {
		dir = scratch
		if err := build(ctx, dir, say); err != nil {
			return err
		}
	}
	cmd := child.Command(ctx, os.Args[0], append([]string{"-inside", "-built", dir}, os.Args[1:]...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "TMPDIR="+scratch), os.Stdout, os.Stderr
	if err = child.Run(ctx, cmd); cmd.ProcessState.ExitCode() == 1 {
		return errReported
	}
	return err
}
