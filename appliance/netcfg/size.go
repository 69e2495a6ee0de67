package main

import (
	"fmt"

	"github.com/duet-ft/duet/appliance/netcfg/plan"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/vishvananda/netlink"
)

// carrier is the lowest interface of the management network whose packet size is ours to set: a bond passes its own on to its NICs.
func carrier(r plan.Roles) string {
	if r.Bond != nil {
		return plan.BondName
	}
	return r.Management.Name
}

// ensureSize gives the management network the packet size of host.json, from the NICs up, since none can have more than the one below it.
// NICs that can't go on with their own size: the host must stay in reach, and sizeFindings tells.
//
// The bridge gets it, too. Left to itself it would take that of its smallest port, which is the tap of any VM with usual packets.
func ensureSize(r plan.Roles) {
	if r.MTU == 0 {
		return
	}
	size := r.MTU
	for _, name := range []string{carrier(r), plan.VLANName, plan.Bridge} {
		l, err := netlink.LinkByName(name)
		if err == nil && l.Attrs().MTU != size && netlink.LinkSetMTU(l, size) != nil {
			size = l.Attrs().MTU
		}
	}
}

// sizeFindings say that the management network hasn't the packet size of host.json.
func sizeFindings(r plan.Roles) []api.Finding {
	l, err := netlink.LinkByName(carrier(r))
	if r.MTU == 0 || err != nil || l.Attrs().MTU == r.MTU {
		return nil
	}
	return []api.Finding{{What: "MTU of " + carrier(r), Grade: api.Missing, Line: fmt.Sprintf(
		"it doesn't take packets of %d bytes, so they have %d: correct or remove \"mtu\" in host.json", r.MTU, l.Attrs().MTU)}}
}
