// Command host is all programs of a native host (see package native): its init, and hvd's daemon,
// warden and jailed process, as hvd's main starts them but with the model guest in the place of
// KVM, unless the host has that.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/confine"
	"github.com/duet-ft/duet/hvd/daemon"
	"github.com/duet-ft/duet/hvd/daemon/platform"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/hostkey"
	"github.com/duet-ft/duet/hvd/kvm"
	"github.com/duet-ft/duet/hvd/machine"
	"github.com/duet-ft/duet/hvd/vmproc"
	"github.com/duet-ft/duet/hvd/volume"
	"github.com/duet-ft/duet/hvd/warden"
	"github.com/duet-ft/duet/image/internal/modelguest"
	"github.com/duet-ft/duet/image/internal/native"
)

// program is where a host has this program.
const program = "/user/hvd"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if jailed := new(warden.ExitError); errors.As(err, &jailed) {
		os.Exit(jailed.Status)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, api.OneLine(err.Error()))
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) == 2 && args[0] == "init":
		return runInit(args[1])
	case os.Args[0] != program:
	case len(args) == 0:
		return daemon.Run(ctx, daemon.Options{
			Version: api.Release, Guests: machine.Kind(), Hardware: hardware, PowerOff: powerOff,
			Command: func(c daemon.Child) (string, []string) { return program, []string{"warden", c.Name, c.RunDir} },
			Disks:   disks(), MirrorCommand: func() (string, []string) { return program, []string{"mirror"} },
		})
	case len(args) == 1 && args[0] == "mirror":
		return daemon.RunMirror(ctx, daemon.MirrorOptions{
			Config: hostcfg.DefaultPath, Key: hostkey.DefaultPath, RunDir: native.RunDir, Disks: disks(),
		})
	case len(args) == 3 && args[0] == "warden":
		_, absent := os.Stat("/perm/" + native.CompareMemoryFile)
		return warden.Run(ctx, warden.Options{
			Name: args[1], RunDir: args[2], HostConfig: hostcfg.DefaultPath, KeyFile: hostkey.DefaultPath,
			Args: []string{"jailed", args[1], fmt.Sprint(absent == nil)},
		})
	case len(args) == 3 && args[0] == "jailed":
		return runJailed(ctx, args[2] == "true")
	}
	return errors.New("image/lab starts this program")
}

func hardware() (platform.Hardware, error) {
	h, err := platform.Measure() // without KVM it fails, and has measured the rest
	if hasKVM() {
		return h, err
	}
	h.Locator, h.LocatorWhy = "trap", "the model guest has no counters"
	h.CPUs = volume.MaxCPUs // the model guest's CPUs mostly wait, so they can share this computer's
	return h, nil
}

func runJailed(ctx context.Context, compareMemory bool) error {
	w, err := warden.Inside()
	if err != nil {
		return err
	}
	go func() {
		<-w.Gone()
		os.Exit(1)
	}()
	opt := vmproc.Options{Warden: w, CompareMemory: compareMemory, Locator: "none", Jail: jail}
	if !hasKVM() {
		opt.CPU, opt.CPUs = modelguest.Host{}, modelguest.Host{}
	}
	return vmproc.Main(ctx, opt)
}

// jail is the product's, as far as the build and the user namespace allow.
func jail(user int) error {
	if native.Race() {
		return nil // the detector's C library needs system calls that the jail refuses
	}
	if rule, _ := os.ReadFile("/proc/self/setgroups"); string(rule) == "deny\n" { // started without root
		user = confine.SameUser
	}
	return confine.Jail(user, kvm.Requests())
}
