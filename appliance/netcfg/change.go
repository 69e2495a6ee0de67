package main

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"
	"github.com/vishvananda/netlink"

	"github.com/duet-ft/duet/appliance/netcfg/plan"
	"github.com/duet-ft/duet/hvd/api/service"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

// changeEvery is how often host.json is read for new network settings.
const changeEvery = time.Second

// announce tells hvd which settings this process applies. Nothing of earlier ones is left by then.
func announce(id string) error {
	if err := service.MakeDir(service.Dir); err != nil {
		return err
	}
	return renameio.WriteFile(filepath.Join(service.Dir, hostcfg.NetworkFile), []byte(id), 0o600)
}

// awaitChange returns when the network settings differ from those applied, or ctx ends. hvd writes
// new ones only while no VM is on the host.
func awaitChange(ctx context.Context, path, applied string) {
	for pause(ctx, changeEvery) {
		if id, read := hostcfg.NetworkID(path); read && id != applied { // a failing disk changes nothing
			return
		}
	}
}

// reset puts the links back as they were at the boot, so that no address, route or packet size of
// the old settings survives.
func reset() error {
	nics, err := physicalNICs()
	errs := []error{err, remove(plan.Bridge), remove(plan.VLANName), remove(plan.BondName), removeRoutes(nil)}
	for _, n := range nics {
		if l, err := netlink.LinkByName(n.Name); err == nil {
			errs = append(errs, netlink.LinkSetDown(l), removeAddresses(l, netip.Prefix{}),
				netlink.LinkSetMTU(l, hostcfg.UsualMTU), setIPv6(n.Name, "disable_ipv6", "0"))
		}
	}
	return errors.Join(errs...)
}
