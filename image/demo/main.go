// Command demo shows a fault-tolerant pair at work: two hosts that booted the built image in QEMU,
// an iSCSI target, and a VM with Debian's kernel and Redis that
// eight clients write to while first one host is
// killed and then the other. At last the primary's network cable is pulled.
// With -target mirror the volume is on the hosts' own disks, and one of those is pulled, too.
//
//	go run ./image/demo [-v] [-seed N] [-keep [-offline]] [-guest KIND] [-dir DIR]
//		[-target KIND] [-processors N] [-cpus N] [-kvm]
//
// It prints what happens line by line, then a summary, and as the last line RESULT with a JSON
// object. The exit code is 0 only if no connection was reset, no acknowledged write lost and no
// divergence seen in exactly two failovers. It needs root only to install missing Debian packages.
//
// The steps are in scenario.go and their sentences in story.go, which is pure, as are report.go,
// measure.go and tally.go.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/guest"
	"github.com/duet-ft/duet/image/internal/kvmprobe"
	"github.com/duet-ft/duet/image/pairlab"
)

// interrupted is the exit code after Ctrl-C, as shells have it.
const interrupted = 130

type options struct {
	seed uint64
	keep bool
	// offline leaves the lab's gateway closed for a pair that is kept.
	offline bool
	// debian is pairlab.Config.Debian.
	debian bool
	// verbose adds the engineers' figures.
	verbose bool
	dir     string
	// target is one of pairlab.Targets.
	target string
	// processors is how many each host has.
	processors int
	// cpus is how many the VM has.
	cpus int
	// kvm runs the hosts on this computer's processor, by nested virtualization.
	kvm bool
}

func main() {
	var o options
	flag.Uint64Var(&o.seed, "seed", 0, "repeats the kill times of the run with this `number`; 0: a random one")
	flag.BoolVar(&o.verbose, "v", false, "add engineers' figures to the story")
	flag.BoolVar(&o.keep, "keep", false, "leave the pair running until Ctrl-C")
	flag.StringVar(&o.dir, "dir", "", "keep all files in `DIR`, also afterwards")
	flag.StringVar(&o.target, "target", pairlab.Istgt, "the `KIND` of target that the volume is on: "+strings.Join(pairlab.Targets, ", "))
	flag.IntVar(&o.processors, "processors", 1, "give each host `N` processors; with -kvm, at least one more than the VM has")
	flag.BoolVar(&o.kvm, "kvm", false, "run the hosts on /dev/kvm, by nested virtualization, instead of emulating them")
	flag.IntVar(&o.cpus, "cpus", 1, "give the VM `N` processors; more than one are protected by checkpoints")
	flag.BoolVar(&o.offline, "offline", false, "with -keep: don't let the pair reach this computer's network")
	kind := flag.String("guest", "minimal", "the `KIND` of guest: minimal, which boots only Redis, or debian")
	flag.Parse()
	if o.debian = strings.EqualFold(*kind, "debian"); !o.debian && !strings.EqualFold(*kind, "minimal") {
		fmt.Fprintf(os.Stderr, "demo: there is no guest %.40q; there are minimal, debian\n", *kind)
		os.Exit(2)
	}
	if flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "usage: go run ./image/demo [-v] [-seed N] [-keep [-offline]] [-guest KIND] [-dir DIR] [-target KIND] [-processors N] [-cpus N] [-kvm]")
		os.Exit(2)
	}
	if err := pairlab.CheckTarget(o.target); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(2)
	}
	if o.cpus < 1 || o.cpus > volume.MaxCPUs {
		fmt.Fprintf(os.Stderr, "demo: a VM has 1 to %d processors, not %d\n", volume.MaxCPUs, o.cpus)
		os.Exit(2)
	}
	os.Exit(run(o))
}

// run is main with its deferred work done.
func run(o options) int {
	// The signals stay caught: what cleaning up takes is bounded, and a second Ctrl-C would leave something behind.
	ctx, stop := child.UntilEnded()
	defer stop()
	out := story{progress: newProgress(os.Stdout, time.Now, o.verbose), mirror: o.target == pairlab.Mirror}
	defer context.AfterFunc(ctx, func() { out.say("interrupted; cleaning up") })()
	if o.seed == 0 {
		o.seed = uint64(time.Now().UnixNano())%1_000_000 + 1
	}
	if o.kvm {
		out.kvm = true
		if err := kvmprobe.Check(ctx, func(line string) { fmt.Println(line) }); ctx.Err() != nil {
			return interrupted
		} else if err != nil {
			fmt.Fprintln(os.Stderr, "demo:", err)
			return 1
		}
	}
	out.intro(o.seed)
	out.stage("building")
	say := func(line string) { out.say("%s", line) }
	ready := guest.ReadyForMinimal
	if o.debian {
		ready = guest.Ready
	}
	images, err := pairlab.Build(ctx, o.debian, ready, say)
	var dir string
	remove := func() {}
	if err == nil {
		dir, remove, err = workDir(o.dir)
	}
	if ctx.Err() != nil {
		return interrupted
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		return 1
	}
	defer remove()

	s := &scenario{out: out, opt: o, dir: dir, images: images, result: newResult(o.seed)}
	s.result.KVM = o.kvm
	defer s.close()
	err = s.run(ctx)
	if ctx.Err() != nil {
		return interrupted
	}
	if err != nil {
		s.result.Error = firstLine(err)
		out.say("FAILED: %v", err)
	}
	if o.keep && s.pair != nil {
		defer s.keep(ctx)
	}
	s.stopWatching()
	s.result.Seconds = out.elapsed().Seconds()
	out.end(s.result, o.keep)
	if !s.result.ok(o.keep) {
		return 1
	}
	return 0
}
