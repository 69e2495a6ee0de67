// Command screenshots takes the manual's pictures of the web UI from a running pair, in headless
// Chromium.
//
//	go run ./image/internal/screenshots [-out DIR] [-failover | -host ADDRESS]
//
// It takes the pair that "make demo KEEP=1" leaves running, or the one at ADDRESS, whose password
// or a user's token is in DUET_PASSWORD. Like duet without a fingerprint, it doesn't verify the
// host's certificate. It waits until all is well, and writes overview.png and vm.png, or
// only mirror.png if the pair's volume is a mirror.
//
// It changes nothing on the pair, except with -failover, which works only with the demo's: then it
// freezes the primary for as long as failover.png takes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/image/child"
	"github.com/duet-ft/duet/image/internal/demopair"
)

type options struct {
	out, host string
	failover  bool
	timeout   time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.out, "out", "appliance/manual/images", "write the pictures into `DIR`")
	flag.StringVar(&o.host, "host", "", "the `ADDRESS` of a host, in place of the demo's pair")
	flag.BoolVar(&o.failover, "failover", false, "also freeze the demo's primary, for failover.png")
	flag.DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long to wait for each view")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := child.UntilEnded()
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "screenshots:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	address, password := o.host, strings.TrimSpace(os.Getenv("DUET_PASSWORD"))
	var demo *demopair.Demo
	switch {
	case address == "":
		var err error
		if demo, err = demopair.Find(); err != nil {
			return err
		}
		defer demo.Close()
		address, password = demo.Hosts[slices.Min(slices.Collect(maps.Keys(demo.Hosts)))], demo.Password
	case o.failover:
		return errors.New("-failover freezes a host, so it works only with the demo's pair")
	case password == "":
		return errors.New("put the host's password or a user's token into DUET_PASSWORD")
	}
	b, err := newBrowser(ctx, o.timeout)
	if err != nil {
		return err
	}
	defer b.close()
	take := func(name, view string, selectors ...string) error {
		picture, err := b.shoot(view, selectors)
		if err == nil {
			err = save(filepath.Join(o.out, name), picture)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		fmt.Println(filepath.Join(o.out, name))
		return nil
	}
	if err := b.logIn(address, password); err != nil {
		return err
	}
	var mirrored bool
	if err := b.awaitStatus("the status", func(s api.Status) bool { mirrored = s.Host.OnMirror; return s.Host.Name != "" }); err != nil {
		return err
	}
	if mirrored {
		return take("mirror.png", "/", "#now[data-state=ok]", "#diagram .node[data-kind=disk]", "#vms tbody tr")
	}
	if err := take("overview.png", "/", "#now[data-state=ok]", "#diagram .node", "#vms tbody tr"); err != nil {
		return err
	}
	vm, err := subject(b)
	if err != nil {
		return err
	}
	shows := []string{"#graphs canvas", "#cost .figure"}
	if demo != nil { // another pair may have had no failover lately
		shows = append(shows, "#moves li")
	}
	if err := take("vm.png", "/vms/"+url.PathEscape(vm.Name), shows...); err != nil || !o.failover {
		return err
	}
	if vm, err = subject(b); err != nil { // it is still protected, so it survives
		return err
	}
	if err := b.logIn(demo.Hosts[vm.CopyOn], password); err != nil {
		return err
	}
	if err := demo.Freeze(vm.RunsOn); err != nil {
		return err
	}
	if err := b.awaitStatus("the failover", func(s api.Status) bool { return tookOver(s, vm) }); err != nil {
		return err
	}
	return take("failover.png", "/", "#diagram [data-state=failed]", "#vms tbody tr")
}

// subject waits for a protected VM, and returns the first one.
func subject(b *browser) (vm api.VMStatus, err error) {
	err = b.awaitStatus("a protected VM", func(s api.Status) bool {
		i := slices.IndexFunc(s.VMs, func(v api.VMStatus) bool { return v.Is == api.IsProtected })
		if i >= 0 {
			vm = s.VMs[i]
		}
		return i >= 0
	})
	return vm, err
}

// tookOver reports whether a VM runs on the host that was its secondary.
func tookOver(s api.Status, was api.VMStatus) bool {
	return slices.ContainsFunc(s.VMs, func(v api.VMStatus) bool { return v.Name == was.Name && v.RunsOn == was.CopyOn })
}
