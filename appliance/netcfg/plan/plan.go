// Package plan decides how a host's network is set up: which interface carries the management network, which one is
// the direct link, by which one the target is reached, what a DHCP answer means, what resolv.conf says, and when to try again.
//
// Pure: it is given what the rim (package main of netcfg) found, and returns what shall be. Used by netcfg only;
// imports hvd/hostcfg.
//
//	management NIC [--- bond0] [--- VLAN] --- br0 (address, default route, IPv6 by SLAAC) --- taps of VMs (hvd adds them)
//	storage NICs ----- an address of the target's network each, and the way to its portals (see Routes)
//	direct NIC ------- IPv6 link-local only, MTU up to 9000, no router advertisements
//	other NICs ------- the same: hvd looks for a partner on them, and finds out which one is direct
package plan

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// Bridge is the name of the bridge that joins the management NIC and the VMs' taps.
	Bridge = "br0"
	// BondName is the interface that stands for the NICs of a bond, and VLANName the one of the management network's VLAN.
	BondName = "bond0"
	VLANName = "vlan0"
	// DirectMTU is the packet size that is tried on the direct link, in bytes: jumbo frames halve the work per byte of log.
	DirectMTU = 9000
)

// NIC is a physical network interface as the kernel shows it.
type NIC struct {
	// Name is the kernel's name, for example eth0.
	Name string
	// MAC is the permanent hardware address.
	MAC net.HardwareAddr
}

// Roles says which interface does what.
type Roles struct {
	// Management carries the management network; the bridge has its MAC address.
	Management NIC
	// Bond are the NICs that do so together, Management first; nil if it is one. LACP says that all carry data.
	Bond []NIC
	LACP bool
	// VLAN is that of the management network; 0 means untagged.
	VLAN int
	// MTU is the size of its packets in bytes; 0 leaves the NICs their own.
	MTU int
	// Direct is the NIC that is cabled to the peer; nil if the host has none.
	Direct *NIC
	// Storage are the NICs on the target's own networks. Absent are those that host.json names and that aren't there, or have another role.
	Storage []StorageNIC
	Absent  []string
	// Others are set up like the direct one, because the peer may turn out to be on any of them.
	Others []NIC
}

// usualDirect is the NIC of the direct link where nothing says otherwise, as hvd has it, too.
const usualDirect = "eth1"

// Assign gives the NICs their roles: those that cfg names, by name or hardware address; else eth1 is the direct link, and
// the first of the others carries the management network. A host with one NIC uses it for that. Names are the same at each
// boot (appliance/nicname). Of a bond, one NIC is enough.
// It fails with one line for people when an interface that is needed is not there. What was found until then counts.
func Assign(nics []NIC, cfg *hostcfg.Config) (Roles, error) {
	rest := pool(slices.Clone(nics))
	slices.SortFunc(rest, func(a, b NIC) int {
		return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
	})
	r := Roles{VLAN: cfg.VLAN, MTU: cfg.MTU, Direct: rest.take(cfg.Direct)}
	var carriers []NIC
	if cfg.Bond != nil {
		r.LACP = cfg.Bond.LACP
		for _, name := range cfg.Bond.NICs {
			if n := rest.take(name); n != nil {
				carriers = append(carriers, *n)
			}
		}
	}
	management := rest.take(cfg.Management)
	for _, s := range cfg.Storage { // before NICs get a role that nothing names
		if n := rest.take(s.NIC); n != nil {
			r.Storage = append(r.Storage, StorageNIC{*n, s})
		} else {
			r.Absent = append(r.Absent, s.NIC)
		}
	}
	if cfg.Management == "" {
		management = rest.first(r.Direct == nil)
		if management == nil && len(carriers) == 0 {
			management = rest.first(false) // eth1 is all there is
		}
	}
	if management != nil {
		carriers = append([]NIC{*management}, carriers...)
	}
	if cfg.Direct == "" {
		if r.Direct = rest.take(usualDirect); r.Direct == nil {
			r.Direct = rest.first(false)
		}
	}
	if len(rest) > 0 {
		r.Others = rest
	}
	if len(carriers) > 0 {
		r.Management = carriers[0]
	}
	if cfg.Bond != nil {
		r.Bond = carriers
	}
	switch absent := "no interface %q for %s: plug it in, or correct \"%s\" in host.json (found: %s)"; {
	case cfg.Direct != "" && r.Direct == nil:
		return r, fmt.Errorf(absent, cfg.Direct, "the direct link", "direct", names(nics))
	case len(carriers) > 0:
		return r, nil
	case cfg.Management != "":
		return r, fmt.Errorf(absent, cfg.Management, "management", "management", names(nics))
	}
	why := ""
	if len(r.Storage) > 0 {
		why = ", since \"storage\" in host.json has the others: take one out, or plug in a further one"
	}
	return r, fmt.Errorf("no network interface is left for management (found: %s)%s", names(nics), why)
}

// pool are the NICs without a role, by name.
type pool []NIC

// take takes the NIC with that name or hardware address out, nil if it isn't there.
func (p *pool) take(name string) *NIC {
	return p.out(slices.IndexFunc(*p, func(n NIC) bool { return name != "" && (n.Name == name || n.MAC.String() == name) }))
}

// first takes the first one out; sparing passes over the one that is usually the direct link's.
func (p *pool) first(sparing bool) *NIC {
	return p.out(slices.IndexFunc(*p, func(n NIC) bool { return !sparing || n.Name != usualDirect }))
}

func (p *pool) out(i int) *NIC {
	if i < 0 {
		return nil
	}
	n := (*p)[i]
	*p = slices.Delete(*p, i, i+1)
	return &n
}

func names(nics []NIC) string {
	if len(nics) == 0 {
		return "none"
	}
	s := ""
	for i, n := range nics {
		if i > 0 {
			s += ", "
		}
		s += n.Name
	}
	return s
}
