// Program hvd is Duet's hypervisor: the daemon of a host, the process of each of its VMs, and the tool for volumes.
//
// Without arguments it is the daemon, as gokrazy's init starts it. See hvd/daemon, hvd/warden, hvd/vmproc, hvd/playback,
// hvd/selftest and hvd/daemon/volumecmd, which do the work.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/hvd/daemon/volumecmd"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/playback"
	"github.com/duet-ft/duet/hvd/printed"
	"github.com/duet-ft/duet/hvd/selftest"
	"github.com/duet-ft/duet/hvd/vmproc"
	"github.com/duet-ft/duet/hvd/warden"
)

const usage = `usage:
  hvd                                       the daemon of a host
  hvd vm [--config FILE] [--key FILE] --run DIR NAME
                                            the process of one VM; the daemon starts it
  hvd mirror [--config FILE] [--key FILE] --run DIR
                                            serves the mirrored volume; the daemon starts it
  hvd test --for TIME --kernel FILE --initrd FILE
                                            tests this host's processor and memory; duet host test starts it
  hvd version
  hvd help
` + playback.Usage + volumecmd.Usage

// hint is where a line about wrong use sends its reader.
const hint = "hvd help shows all command lines"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	var jailed *warden.ExitError
	switch {
	case errors.As(err, &jailed): // its last line says why
		os.Exit(jailed.Status)
	case errors.Is(err, volumecmd.ErrUsage), errors.Is(err, playback.ErrUsage):
		fmt.Fprintf(os.Stderr, "hvd: %s; %s\n", line(err), hint)
		os.Exit(2)
	case err != nil:
		// The daemon shows it with the VM's name in front.
		prefix := "hvd: "
		if len(os.Args) > 1 && os.Args[1] == "vm" {
			prefix = ""
		}
		fmt.Fprintf(os.Stderr, "%s%s\n", prefix, line(err))
		os.Exit(1)
	}
}

func line(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		printed.Keep("hvd")
		_ = confine.Spare() // it fails where this isn't a host
		return daemon.Run(ctx, daemon.Options{Version: api.Release, ReleaseDate: api.ReleaseDate, Build: build(), Guests: machine.Kind()})
	}
	switch args[0] {
	case "vm":
		return runVM(ctx, args[1:])
	case "mirror":
		return runMirror(ctx, args[1:])
	case "test":
		return runTest(ctx, args[1:])
	case "version":
		fmt.Println(api.Release, build())
		return nil
	case "help", "-h", "--help":
		fmt.Print(usage)
		return nil
	case "replay":
		return playback.Replay(ctx, args[1:], os.Stdout)
	case "log":
		return playback.Log(args[1:], os.Stdout)
	case "volume", "disk":
		return volumecmd.Run(ctx, args[0], args[1:], os.Stdout, os.Stderr)
	}
	return fmt.Errorf("%w: there is no hvd %s", volumecmd.ErrUsage, args[0])
}

func runVM(ctx context.Context, args []string) error {
	var o warden.Options
	f := flag.NewFlagSet("vm", flag.ContinueOnError)
	f.SetOutput(io.Discard) // the error says it
	f.StringVar(&o.HostConfig, "config", hostcfg.DefaultPath, "host.json")
	f.StringVar(&o.KeyFile, "key", hostkey.DefaultPath, "the host's key")
	locator := f.String("locator", "auto", "how the guest is stopped between two exits: auto, pmu, step or none")
	f.StringVar(&o.RunDir, "run", "", "the VM's directory for sockets")
	jailed := f.Bool("jailed", false, "a warden has started this process")
	if err := f.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", volumecmd.ErrUsage, err)
	}
	if *jailed {
		return runJailed(ctx, *locator)
	}
	if f.NArg() != 1 || o.RunDir == "" {
		return fmt.Errorf("%w: a VM's process takes --run and the VM's name", volumecmd.ErrUsage)
	}
	o.Name, o.Args = f.Arg(0), []string{"vm", "--jailed", "--locator", *locator, f.Arg(0)}
	return warden.Run(ctx, o)
}

func runMirror(ctx context.Context, args []string) error {
	var o daemon.MirrorOptions
	f := flag.NewFlagSet("mirror", flag.ContinueOnError)
	f.SetOutput(io.Discard) // the error says it
	f.StringVar(&o.Config, "config", hostcfg.DefaultPath, "host.json")
	f.StringVar(&o.Key, "key", hostkey.DefaultPath, "the host's key")
	f.StringVar(&o.RunDir, "run", "", "the daemon's directory for sockets")
	if err := f.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", volumecmd.ErrUsage, err)
	}
	if f.NArg() > 0 || o.RunDir == "" {
		return fmt.Errorf("%w: the mirror's process takes --run", volumecmd.ErrUsage)
	}
	_, _ = confine.Spare(), confine.Favour() // they fail where this isn't a host
	debug.SetMemoryLimit(daemon.MirrorMiB << 20)
	return daemon.RunMirror(ctx, o)
}

// runJailed runs the guest.
func runJailed(ctx context.Context, locator string) error {
	w, err := warden.Inside()
	if err != nil {
		return err
	}
	go func() {
		<-w.Gone()
		os.Exit(1) // it has neither disk nor network any more, and must send no heartbeat
	}()
	return vmproc.Main(ctx, vmproc.Options{Warden: w, Locator: locator})
}

func runTest(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("test", flag.ContinueOnError)
	f.SetOutput(io.Discard) // the error says it
	length := f.Duration("for", 0, "how long it takes")
	kernel := f.String("kernel", "", "the guest's kernel")
	initrd := f.String("initrd", "", "the guest's initramfs")
	if err := f.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", volumecmd.ErrUsage, err)
	}
	if f.NArg() > 0 || *length <= 0 || *kernel == "" || *initrd == "" {
		return fmt.Errorf("%w: hvd test takes --for, --kernel and --initrd", volumecmd.ErrUsage)
	}
	return selftest.Run(ctx, selftest.Config{For: *length, Kernel: *kernel, Initrd: *initrd, Out: os.Stdout})
}
