// Command netcfg sets up a host's network and keeps it so: loopback, the bridge br0 on the management NIC with its
// address from DHCP (or from host.json), NICs on the iSCSI target's own networks, and all other NICs, of which one is the
// direct link's, with IPv6 link-local addresses only.
//
// Supervised by gokrazy's init in place of gokrazy's own dhcp. What to do is decided in packages plan and lease (pure); this
// package finds interfaces, talks netlink, DHCP and ARP, and logs one line for each change. It tries for ever. hvd adds
// the VMs' taps to br0 by itself; IPv6 addresses on br0 come from the kernel (SLAAC), unless host.json
// has one. When host.json says something else about the networks, the program resets the links and
// starts again.
//
//	/perm/duet/lease    what a DHCP server answered last (appliance/netcfg/lease), for the boot after a power failure
//	/perm/duet/lease-eth2   the same for a NIC on the target's network
//	/run/duet-ntp       the time servers that it named, for appliance/clock
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/duet-ft/duet/appliance/netcfg/plan"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/hostcfg"
	"github.com/duet-ft/duet/hvd/printed"
	"golang.org/x/sys/unix"
)

// resolvConf is where gokrazy's read-only /etc/resolv.conf points to.
const resolvConf = "/tmp/resolv.conf"

// timeServers is where appliance/clock looks for those that the network names, one a line.
const timeServers = "/run/duet-ntp"

// checkEvery is how often the links are looked at when the kernel reports no change.
const checkEvery = 30 * time.Second

func main() {
	printed.Keep("netcfg")
	log.SetFlags(0)
	log.SetPrefix("netcfg: ")
	path := flag.String("config", hostcfg.DefaultPath, "the host's configuration `file`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	defer stop()

	applied, _ := hostcfg.NetworkID(*path)
	cfg, err := hostcfg.Load(*path)
	if err != nil {
		// A host that can't be reached can't be repaired either, so go on with what works nearly everywhere.
		log.Printf("%v; going on with the defaults (DHCP on the first interface)", err)
		cfg = &hostcfg.Config{}
	}
	if err := announce(applied); err != nil {
		log.Printf("hvd doesn't learn when new network settings apply: %v", err)
	}
	life, end := context.WithCancel(ctx)
	go func() { awaitChange(life, *path, applied); end() }()
	run(life, *path, cfg)
	if ctx.Err() == nil {
		if err := reset(); err != nil {
			log.Print(err)
		}
		log.Fatal("the network settings have changed: starting again") // init restarts what has failed
	}
}

// run sets the links up, then configures the address, until ctx ends.
func run(ctx context.Context, path string, cfg *hostcfg.Config) {
	ready := make(chan struct{})
	check := &findings{}
	store := newStorage(path, cfg, check)
	go store.keep(ctx)
	go keepLinks(ctx, cfg, ready, store, check.further())
	go service.Serve(ctx, service.Dir, "netcfg", check, func(err error) {
		log.Printf("duet host check doesn't know whether a DHCP server answers: %v", err)
	})
	select {
	case <-ready:
	case <-ctx.Done():
		return
	}
	s := cfg.Static
	if s == nil {
		s = &hostcfg.Static{}
	}
	if s.Address6.IsValid() {
		go keepStatic(ctx, s.Address6.String(), func() error { return applyIPv6(s.Address6, s.Gateway6) })
	}
	if s.Address.IsValid() {
		fixed := plan.FromStatic(s)
		keepStatic(ctx, fixed.Line(), func() error { return apply(fixed) })
		return
	}
	client := &dhcpClient{
		hostname: hostname(cfg), timeout: askTimeout, dns: s.DNS, offer: func(v *hostcfg.Volume) { keepOffer(path, cfg, v) },
		apply: apply, unapply: unapply, kept: keptLease{path: filepath.Join(filepath.Dir(path), "lease"), vlan: cfg.VLAN},
	}
	client.recall()
	keepLease(ctx, client, check)
}

// hostname is what DHCP servers are told.
func hostname(cfg *hostcfg.Config) string {
	if cfg.Name != "" {
		return cfg.Name
	}
	name, _ := os.Hostname() // without one they are told none
	return name
}

// keepLinks sets the links up and repairs them whenever one changes. It closes ready once the management network's are up: a host whose
// direct NIC is gone needs its address, too.
func keepLinks(ctx context.Context, cfg *hostcfg.Config, ready chan struct{}, store *storage, check *findings) {
	changed := watchLinks(ctx)
	say := changeLog{}
	failures := 0
	for {
		wait := checkEvery
		nics, err := physicalNICs()
		var roles plan.Roles
		managed := false
		if err == nil {
			roles, managed, err = arrange(nics, cfg)
			store.has(ctx, roles.Storage)
			check.set(sizeFindings(roles)...)
		}
		if managed && ready != nil {
			close(ready)
			ready = nil
		}
		if err != nil {
			failures++
			wait = plan.Backoff(failures)
			say.printf("links: %s; trying again", strings.ReplaceAll(err.Error(), "\n", "; "))
		} else {
			failures = 0
			say.printf("%s", describe(roles))
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// arrange sets up what there is, whatever is missing. managed says that the management network's links are up.
func arrange(nics []plan.NIC, cfg *hostcfg.Config) (r plan.Roles, managed bool, err error) {
	r, missing := plan.Assign(nics, cfg)
	managed, err = ensureLinks(r)
	return r, managed, errors.Join(missing, err)
}

func describe(r plan.Roles) string {
	direct := "no direct link"
	if r.Direct != nil {
		direct = "direct link on " + r.Direct.Name
		if l, err := net.InterfaceByName(r.Direct.Name); err == nil {
			direct += fmt.Sprintf(" (MTU %d)", l.MTU)
		}
	}
	on := r.Management.Name
	for _, n := range r.Bond {
		if n.Name != on {
			on += " and " + n.Name
		}
	}
	if r.VLAN != 0 {
		on += fmt.Sprintf(", VLAN %d", r.VLAN)
	}
	for _, s := range r.Storage {
		direct += ", storage on " + s.Name
	}
	for _, name := range r.Absent {
		direct += fmt.Sprintf(", no free interface %q for storage", name)
	}
	return plan.Bridge + " on " + on + " (" + r.Management.MAC.String() + "), " + direct
}

// keepOffer keeps a volume that the DHCP server names, for a host that has none. hvd looks at it, and never formats it unasked.
func keepOffer(path string, cfg *hostcfg.Config, v *hostcfg.Volume) {
	if cfg.Volume != nil && !cfg.Offered {
		return // its user or its partner knows better
	}
	switch kept, err := hostcfg.StoreOffer(path, *v); {
	case err != nil:
		log.Printf("the DHCP server names the volume %q at %s, which can't be kept: %v", v.Target, v.Portal, err)
	case kept != *v:
		log.Printf("the DHCP server names the volume %q at %s; this host stays with %q at %s, which it named before", v.Target, v.Portal, kept.Target, kept.Portal)
	default:
		log.Printf("the DHCP server names the volume %q at %s", v.Target, v.Portal)
	}
}

// keepStatic applies an address, and again should it fail.
func keepStatic(ctx context.Context, line string, apply func() error) {
	say := changeLog{}
	for failures := 1; ; failures++ {
		if err := apply(); err != nil {
			say.printf("static address: %v; trying again", err)
			if !pause(ctx, plan.Backoff(failures)) {
				return
			}
			continue
		}
		say.printf("static address %s", line)
		<-ctx.Done()
		return
	}
}

// changeLog logs a line only when it differs from the one before, so that a fault that lasts fills no log.
type changeLog struct{ last string }

func (c *changeLog) printf(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); line != c.last {
		c.last = line
		log.Print(line)
	}
}

// pause waits for d; it reports false when ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
