package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/duet-ft/duet/appliance/netcfg/plan"
	"github.com/vishvananda/netlink"
)

// sysNet is where the kernel shows its interfaces.
const sysNet = "/sys/class/net"

// physicalNICs finds the Ethernet interfaces that are backed by a device: not the loopback, bridges, taps, VLANs.
func physicalNICs() ([]plan.NIC, error) {
	all, err := netlink.LinkList()
	if err != nil {
		return nil, fmt.Errorf("cannot list interfaces: %w", err)
	}
	var nics []plan.NIC
	for _, l := range all {
		a := l.Attrs()
		if _, err := os.Stat(filepath.Join(sysNet, a.Name, "device")); err != nil || len(a.HardwareAddr) != 6 {
			continue
		}
		n := plan.NIC{Name: a.Name, MAC: a.HardwareAddr}
		if len(a.PermHWAddr) == len(n.MAC) { // in a bond it shows another
			n.MAC = a.PermHWAddr
		}
		nics = append(nics, n)
	}
	return nics, nil
}

// watchLinks sends a value after the kernel has reported a change of a link; several changes may become one value.
func watchLinks(ctx context.Context) <-chan struct{} {
	changed := make(chan struct{}, 1)
	updates := make(chan netlink.LinkUpdate, 64)
	if err := netlink.LinkSubscribe(updates, ctx.Done()); err != nil {
		return changed // the periodic check remains
	}
	go func() {
		for range updates {
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	}()
	return changed
}

// ensureLinks makes the links as r says. It changes only what is not so already, and may be called at any time. managed says that
// those of the management network are there, whatever is wrong with others.
func ensureLinks(r plan.Roles) (managed bool, err error) {
	var errs []error
	if lo, err := netlink.LinkByName("lo"); err == nil && lo.Attrs().Flags&net.FlagUp == 0 {
		if err := netlink.LinkSetUp(lo); err != nil {
			errs = append(errs, fmt.Errorf("lo: %w", err))
		}
	}
	if r.Direct != nil {
		errs = append(errs, ensureDirect(r.Direct.Name))
	}
	for _, n := range r.Storage {
		errs = append(errs, ensureStorage(n))
	}
	for _, n := range r.Others {
		errs = append(errs, ensureDirect(n.Name))
	}
	if r.Management.Name != "" { // last, so that no other NIC is in the bridge any more
		err := ensureManagement(r)
		managed = err == nil
		errs = append(errs, err)
	}
	return managed, errors.Join(errs...)
}

func ensureManagement(r plan.Roles) error {
	br, err := ensureBridge(r.Management.MAC)
	if err != nil {
		return err
	}
	port, err := ensureTrunk(r)
	if err != nil {
		return err
	}
	ensureSize(r)
	if err := join(port, br, false); err != nil {
		return err
	}
	return setUp(br)
}

// ensureBridge makes br0 without spanning tree and without a learning delay: a VM that moves here must be reachable
// at once. Multicast snooping is off because there is no querier, and a moved VM would miss groups it has joined.
func ensureBridge(mac net.HardwareAddr) (netlink.Link, error) {
	br, err := ensureLink(plan.Bridge, func(a netlink.LinkAttrs) netlink.Link { return &netlink.Bridge{LinkAttrs: a} }, mac)
	if err != nil {
		return nil, err
	}
	if br.Attrs().HardwareAddr.String() != mac.String() {
		if err := netlink.LinkSetHardwareAddr(br, mac); err != nil {
			return nil, fmt.Errorf("setting the address of %s: %w", plan.Bridge, err)
		}
	}
	for attr, value := range map[string]string{"stp_state": "0", "forward_delay": "0"} {
		if err := setSys(filepath.Join(sysNet, plan.Bridge, "bridge", attr), value); err != nil {
			return nil, err
		}
	}
	// Absent from a kernel that was built without snooping, which is as good.
	snooping := filepath.Join(sysNet, plan.Bridge, "bridge", "multicast_snooping")
	if err := setSys(snooping, "0"); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return br, nil
}

// ensureDirect sets up the NIC to the peer: it learns nothing from routers, since there must be none, and takes
// jumbo frames if the hardware does.
func ensureDirect(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := leaveBridge(l); err != nil {
		return err
	}
	if err := setIPv6(name, "accept_ra", "0"); err != nil {
		return err
	}
	if l.Attrs().MTU < plan.DirectMTU && l.Attrs().Flags&net.FlagUp == 0 {
		// A NIC that can't is no fault: the link works with its own size.
		_ = netlink.LinkSetMTU(l, plan.DirectMTU)
	}
	return setUp(l)
}

// leaveBridge takes a NIC out of the bridge. It was put there if it was the only one when the host started, because another
// one was found late. With both in it, and the same on the other host, cable and network would be a loop.
func leaveBridge(l netlink.Link) error {
	if l.Attrs().MasterIndex == 0 {
		return nil
	}
	if err := netlink.LinkSetNoMaster(l); err != nil {
		return fmt.Errorf("taking %s out of %s: %w", l.Attrs().Name, plan.Bridge, err)
	}
	return setIPv6(l.Attrs().Name, "disable_ipv6", "0") // see join
}

func setUp(l netlink.Link) error {
	if l.Attrs().Flags&net.FlagUp != 0 {
		return nil
	}
	if err := netlink.LinkSetUp(l); err != nil {
		return fmt.Errorf("bringing %s up: %w", l.Attrs().Name, err)
	}
	return nil
}

// setIPv6 sets an IPv6 parameter of an interface; a kernel without IPv6 has none to set.
func setIPv6(name, parameter, value string) error {
	err := setSys(filepath.Join("/proc/sys/net/ipv6/conf", name, parameter), value)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// setSys writes value to a kernel parameter unless it is there already.
func setSys(path, value string) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(old)) == value {
		return nil
	}
	return os.WriteFile(path, []byte(value), 0o644)
}
