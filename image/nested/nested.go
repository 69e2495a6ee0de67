// Package nested runs Go tests inside a throw-away host: our kernel in QEMU,
// whose emulated SVM gives it a real /dev/kvm, with a test binary as the only
// program in its memory. A package's own tests can so be written as ordinary
// Go tests that skip where there is no Duet kernel, and be run where there is.
//
// # Place
//
// Tests of image/{boottest,internal/cputest,kernel} use it, and image/bench. The machine
// is one of image/lab/qemu, with its work-arounds and its watchdog,
// or one of image/lab/bochs, which has Intel's VMX.
package nested

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/duet-ft/duet/image/compile"
	"github.com/duet-ft/duet/image/lab/bochs"
	"github.com/duet-ft/duet/image/lab/qemu"
	"github.com/duet-ft/duet/image/lab/transcript"
	"github.com/duet-ft/duet/image/progress"
)

// Config says what to run.
type Config struct {
	Kernel     string            // path of vmlinuz
	Package    string            // Go package whose tests are run, as go test takes it
	Tags       string            // build tags of the test
	Program    bool              // Package is a program to run instead
	Args       []string          // for the test binary: -test.run=..., without commas in them
	Disks      []string          // raw images, attached as /dev/vda, vdb ...; written to a snapshot only
	Kept       []string          // raw images behind them, whose writes are kept
	Forward    map[int]int       // ports of 127.0.0.1 that lead to ports of the host
	Extra      map[string]string // files to put beside the test: name in the root, path here
	MemoryMiB  int
	Processors int // 0 means 1
	Core       int // the core that QEMU is pinned to
	// Enough is how much time of its own the host may need for it; 0 means an hour. A busy computer may take any time.
	Enough time.Duration
	Log    io.Writer // gets what the host prints, by whole lines
	// CountInstructions makes the host's time count them, and PreciseTimers has its timers expire between ticks; see qemu.Config.
	CountInstructions, PreciseTimers bool
	// Bochs names a processor of package bochs, which then runs the host in the place of QEMU. There are neither kept disks nor ports there.
	Bochs string
}

var exitLine = regexp.MustCompile(`NESTED EXIT (\d+)`)

// ErrHalted says that the emulated host lost an interrupt, by a bug of QEMU's, and would never have gone on. It says
// nothing about the test.
var ErrHalted = errors.New("the emulated host stood still for ever, by a bug of QEMU's")

// Run builds the test and runs it. The error holds what went wrong: the test's
// output goes to cfg.Log line by line. It is [ErrHalted] if the host had to be given up.
func Run(ctx context.Context, dir string, cfg Config) error {
	initrd := filepath.Join(dir, "initrd")
	if err := buildInitrd(ctx, initrd, cfg); err != nil {
		return err
	}
	sockets, err := os.MkdirTemp("", "duet-nested-") // a socket's path must be short
	if err != nil {
		return err
	}
	defer os.RemoveAll(sockets)
	halted := make(chan struct{}, 1)
	var m host
	if cfg.Bochs != "" {
		m, err = startBochs(ctx, dir, initrd, cfg)
	} else {
		m, err = startQEMU(dir, sockets, initrd, cfg, halted)
	}
	if err != nil {
		return err
	}
	ctx, cancel := progress.ContextFor(ctx, m.Watch, cmp.Or(cfg.Enough, time.Hour))
	defer cancel()
	select {
	case <-m.Done():
	case <-halted:
		return errors.Join(ErrHalted, m.Kill())
	case <-ctx.Done():
		if err := m.Kill(); err != nil {
			return err
		}
	}
	return verdict(ctx, m.Console(), m.Err())
}

// host is an emulator's machine.
type host interface {
	Watch() progress.Sample
	Done() <-chan struct{}
	Kill() error
	Console() *transcript.Log
	Err() error
}

// startQEMU starts the host in QEMU, whose watchdog tells halted when the host stands still for ever.
func startQEMU(dir, sockets, initrd string, cfg Config, halted chan<- struct{}) (host, error) {
	printed := &lineWriter{to: cfg.Log}
	m, err := qemu.Start(qemu.Config{
		Name: "the test's host", Dir: dir, Sockets: sockets, MemoryMiB: cfg.MemoryMiB, Processors: cfg.Processors, Core: cfg.Core,
		Kernel: cfg.Kernel, Initrd: initrd, Cmdline: Cmdline + asOnHosts + " duet.args=" + strings.Join(cfg.Args, ","),
		Extra: arguments(cfg), Console: printed, CountInstructions: cfg.CountInstructions, PreciseTimers: cfg.PreciseTimers,
		Report: func(line string) {
			printed.note(line)
			select {
			case halted <- struct{}{}:
			default: // told already
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("start QEMU: %w", err)
	}
	return m, nil
}

// startBochs starts the host in Bochs. As on real hosts, KVM does without Intel's log of written pages, which makes no faults to count.
func startBochs(ctx context.Context, dir, initrd string, cfg Config) (host, error) {
	if len(cfg.Kept) > 0 || len(cfg.Forward) > 0 {
		return nil, errors.New("a host in Bochs has no disks whose writes are kept, and no ports")
	}
	printed := &lineWriter{to: cfg.Log}
	files, err := bochs.Fetch(ctx, printed.note)
	if err != nil {
		return nil, err
	}
	return bochs.Start(ctx, bochs.Config{
		Files: files, Dir: dir, Processor: cfg.Bochs, Processors: cfg.Processors, MemoryMiB: cfg.MemoryMiB, Kernel: cfg.Kernel, Initrd: initrd, Disks: cfg.Disks,
		Cmdline: Cmdline + asOnHosts + " console=ttyS0,115200 kvm_intel.pml=0 duet.args=" + strings.Join(cfg.Args, ","), Console: printed,
	})
}

// Cmdline is the kernel's of a machine with an initramfs alone, but for what qemu adds.
const Cmdline = "console=ttyS0 quiet panic=-1 mitigations=off random.trust_cpu=on"

// asOnHosts keeps the kernel from moving locked pages, and makes a system call cost what it does on real hosts.
const asOnHosts = " sysctl.vm.compact_unevictable_allowed=0 randomize_kstack_offset=on"

// arguments are QEMU's for disks and ports, and to end when the host's kernel
// does.
func arguments(cfg Config) []string {
	args := []string{"-no-reboot"}
	for i, d := range append(cfg.Disks[:len(cfg.Disks):len(cfg.Disks)], cfg.Kept...) {
		snapshot := "on"
		if i >= len(cfg.Disks) {
			snapshot = "off"
		}
		args = append(args, "-drive", fmt.Sprintf("file=%s,format=raw,if=none,id=d%d,snapshot=%s", d, i, snapshot),
			"-device", fmt.Sprintf("virtio-blk-pci,drive=d%d", i))
	}
	if len(cfg.Forward) == 0 {
		return args
	}
	user := "user,id=n0,restrict=on"
	for from, to := range cfg.Forward {
		user += fmt.Sprintf(",hostfwd=tcp:127.0.0.1:%d-:%d", from, to)
	}
	return append(args, "-netdev", user, "-device", "virtio-net-pci,netdev=n0,romfile=")
}

// verdict is what the host's last line says.
func verdict(ctx context.Context, console *transcript.Log, ended error) error {
	m := exitLine.FindStringSubmatch(console.Find(exitLine))
	switch {
	case m != nil && m[1] == "0":
		return nil
	case m != nil:
		return fmt.Errorf("the test in the host failed with status %s", m[1])
	case ctx.Err() != nil:
		return fmt.Errorf("the host didn't end: %w", context.Cause(ctx))
	}
	return errors.Join(fmt.Errorf("the host ended without a result; it said at last:\n%s", console.Tail()), ended)
}

func buildInitrd(ctx context.Context, path string, cfg Config) error {
	init, err := compile.Program(ctx, "github.com/duet-ft/duet/image/nested/init")
	if err != nil {
		return err
	}
	args := []string{"test", "-c", "-ldflags=-w", "-tags", "netgo,osusergo," + cfg.Tags, cfg.Package}
	if cfg.Program {
		args = []string{"build", cfg.Package}
	}
	test, err := compile.Go(ctx, args[0], args[1:]...)
	if err != nil {
		return err
	}
	files := map[string][]byte{"init": init, "test": test}
	for name, from := range cfg.Extra {
		b, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		files[name] = b
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	return errors.Join(WriteInitrd(w, files), w.Flush(), f.Close())
}
