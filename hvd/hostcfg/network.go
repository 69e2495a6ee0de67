package hostcfg

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

const (
	// Bridge joins the management NIC and the VMs' taps; appliance/netcfg makes it.
	Bridge = "br0"
	// UsualDirect is the NIC to the peer where Config.Direct is empty.
	UsualDirect = "eth1"

	// maxInterfaceName is Linux's IFNAMSIZ less its terminator.
	maxInterfaceName = 15
	// maxDNS is how many name servers resolv.conf can use (resolv.conf(5), MAXNS).
	maxDNS = 3
	// maxVLAN is the largest VLAN identifier (IEEE 802.1Q, section 9.6: 4095 is reserved).
	maxVLAN = 4094
	// maxBond is how many NICs a bond may add to the management one.
	maxBond = 7
)

// Bond joins NICs to the management one, so that the network is reached while one of them has a link.
type Bond struct {
	// NICs are the further ones, by name or hardware address.
	NICs []string `json:"nics" example:"[\"eth2\"]"`
	// LACP has the switch take part (IEEE 802.1AX), so that all NICs carry data; without it, one does at a time, and the
	// switch needs no setting.
	LACP bool `json:"lacp,omitempty"`
}

// Static is a fixed configuration of the management network. An address of one kind leaves the other kind as it is: IPv4
// by DHCP, IPv6 by router advertisements.
type Static struct {
	// Address is the host's IPv4 address with its prefix length, for example 192.0.2.10/24.
	Address netip.Prefix `json:"address,omitzero" example:"\"192.0.2.10/24\""`
	// Gateway is the default router; the zero Addr means none.
	Gateway netip.Addr `json:"gateway,omitzero" example:"\"192.0.2.1\""`
	// Address6 and Gateway6 are the same for IPv6, for example 2001:db8::10/64. The router may be a link-local address.
	Address6 netip.Prefix `json:"address6,omitzero" example:"\"2001:db8::10/64\""`
	Gateway6 netip.Addr   `json:"gateway6,omitzero" example:"\"fe80::1\""`
	// DNS are the name servers, at most three.
	DNS []netip.Addr `json:"dns,omitempty" example:"[\"192.0.2.1\"]"`
}

var errStaticAddress = errors.New("static.address must be an IPv4 address with its prefix length, for example 192.0.2.10/24, " +
	"and static.address6 an IPv6 one, for example 2001:db8::10/64")

// checkNetwork checks what is said of the NICs and of the management network.
func (c *Config) checkNetwork() error {
	used := map[string]string{}
	use := func(field, name string) error {
		if !isInterface(name) {
			return fmt.Errorf("%s %q is not the name of a network interface, nor its hardware address, such as 52:54:00:d1:e7:0b", field, name)
		}
		other := used[name]
		if name != "" && other == field {
			return fmt.Errorf("%s is %q twice: name each interface once", field, name)
		}
		if name != "" && other != "" {
			return fmt.Errorf("%s and %s are both %q: they must be two interfaces", other, field, name)
		}
		used[name] = field
		return nil
	}
	if err := use("management", c.Management); err != nil {
		return err
	}
	if err := use("direct", c.Direct); err != nil {
		return err
	}
	if c.Bond != nil {
		if n := len(c.Bond.NICs); n == 0 || n > maxBond {
			return fmt.Errorf("bond.nics names %d interfaces: it must be 1 to %d, beside the management one", n, maxBond)
		}
		if slices.Contains(c.Bond.NICs, "") {
			return errors.New("bond.nics has an empty name")
		}
		for _, name := range c.Bond.NICs {
			if err := use("bond.nics", name); err != nil {
				return err
			}
		}
	}
	if c.VLAN < 0 || c.VLAN > maxVLAN {
		return fmt.Errorf("vlan %d is not between 1 and %d", c.VLAN, maxVLAN)
	}
	if c.MTU != 0 && (c.MTU < minMTU || c.MTU > maxMTU) {
		return fmt.Errorf("mtu %d is not between %d and %d", c.MTU, minMTU, maxMTU)
	}
	if c.Static != nil {
		if err := c.Static.check(); err != nil {
			return err
		}
	}
	return c.checkStorage(use)
}

// isInterface accepts the name of an interface, its hardware address, and nothing at all.
func isInterface(s string) bool {
	if mac, err := net.ParseMAC(s); err == nil {
		return mac.String() == s && len(mac) == 6
	}
	return len(s) <= maxInterfaceName && !strings.ContainsAny(s, "/ \t\n:") && s != "." && s != ".."
}

func (s *Static) check() error {
	for _, a := range []struct {
		field   string
		address netip.Prefix
		gateway netip.Addr
		right   bool
	}{
		{"", s.Address, s.Gateway, s.Address.Addr().Is4()},
		{"6", s.Address6, s.Gateway6, s.Address6.Addr().Is6() && !s.Address6.Addr().Is4In6()},
	} {
		switch near := a.gateway.Is6() && a.gateway.IsLinkLocalUnicast(); {
		case !a.address.IsValid() && !a.gateway.IsValid():
		case !a.right:
			return errStaticAddress
		case a.gateway.IsValid() && !near && !a.address.Masked().Contains(a.gateway):
			return fmt.Errorf("static.gateway%s %s is not in the network of static.address%s %s", a.field, a.gateway, a.field, a.address)
		}
	}
	if !s.Address.IsValid() && !s.Address6.IsValid() {
		return errStaticAddress
	}
	if len(s.DNS) > maxDNS {
		return fmt.Errorf("static.dns names %d servers: at most %d are used", len(s.DNS), maxDNS)
	}
	return nil
}

// resolved gives the direct interface its name of this time, if host.json has its hardware address. What else is named by one
// is for netcfg: NICs of a bond show another address than their own.
func (c *Config) resolved(nics []net.Interface) {
	if i := slices.IndexFunc(nics, func(i net.Interface) bool { return c.Direct != "" && i.HardwareAddr.String() == c.Direct }); i >= 0 {
		c.Direct = nics[i].Name
	}
}

// NetworkFile is where appliance/netcfg leaves the NetworkID that it has applied, among the sockets
// of the host's programs.
const NetworkFile = "network"

// NetworkID is a text that changes whenever the host.json at path says something else about the
// host's networks. Without a file that can be parsed, it is that of the defaults, and read is
// false.
func NetworkID(path string) (id string, read bool) {
	c, _ := loadFile(path, Parse)
	if read = c != nil; !read {
		c = &Config{}
	}
	if len(c.Storage) == 0 {
		c.Storage = nil // [] says the same
	}
	b, _ := json.Marshal([]any{c.Management, c.Direct, c.Bond, c.VLAN, c.MTU, c.Static, c.Storage}) // plain values
	return string(b), read
}
