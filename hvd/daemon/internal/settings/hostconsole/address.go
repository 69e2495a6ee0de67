package hostconsole

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
)

// maxDNS is how many name servers a host uses.
const maxDNS = 3

// answers are what was typed. Without an address they mean DHCP.
type answers struct {
	address netip.Prefix
	gateway netip.Addr
	dns     []netip.Addr
}

// words splits a line at spaces, commas and the further characters in also.
func words(line, also string) []string {
	return strings.FieldsFunc(line, func(r rune) bool {
		return unicode.IsSpace(r) || r == ',' || strings.ContainsRune(also, r)
	})
}

func parseIP(word string) (netip.Addr, error) {
	ip, err := netip.ParseAddr(word)
	if err != nil || ip.Zone() != "" {
		return ip, fmt.Errorf("%.50q is no IP address", word)
	}
	if ip = ip.Unmap(); !ip.IsGlobalUnicast() && !ip.IsLinkLocalUnicast() {
		return ip, fmt.Errorf("%s can't be the address of a computer on a network", ip)
	}
	return ip, nil
}

// setAddress takes an address with its prefix length or netmask, or "dhcp".
func (a *answers) setAddress(line string) error {
	if strings.EqualFold(line, "dhcp") {
		return nil
	}
	w := words(line, "/")
	if len(w) == 0 || len(w) > 2 {
		return errors.New("type one address with its prefix length, such as 192.0.2.10/24")
	}
	ip, err := parseIP(w[0])
	switch {
	case err != nil:
		return err
	case ip.IsLinkLocalUnicast():
		return fmt.Errorf("%s is link-local, and the web UI isn't served at such an address", ip)
	case len(w) == 1 && ip.Is4():
		return fmt.Errorf("the prefix length is missing, as in %s/24", ip)
	case len(w) == 1:
		return fmt.Errorf("the prefix length is missing, as in %s/64", ip)
	}
	bits, _ := strconv.Atoi(w[1]) // 0 is refused below
	if mask, err := netip.ParseAddr(w[1]); err == nil && mask.Is4() && ip.Is4() {
		bits, _ = net.IPMask(mask.AsSlice()).Size()
	}
	if bits < 1 || bits > ip.BitLen() {
		return fmt.Errorf("%.50q is neither a prefix length from 1 to %d nor a netmask", w[1], ip.BitLen())
	}
	p := netip.PrefixFrom(ip, bits)
	if err := checkStation(p, ip); err != nil {
		return err
	}
	a.address = p
	return nil
}

// checkStation refuses the first and the last address of an IPv4 network that has others.
func checkStation(network netip.Prefix, ip netip.Addr) error {
	if ip.Is4() && network.Bits() < 31 && !(network.Contains(ip.Prev()) && network.Contains(ip.Next())) {
		return fmt.Errorf("%s is the network or broadcast address of %s", ip, network.Masked())
	}
	return nil
}

// setGateway takes the router's address, or nothing.
func (a *answers) setGateway(line string) error {
	if line == "" {
		return nil
	}
	ip, err := parseIP(line)
	switch {
	case err != nil:
		return err
	case ip == a.address.Addr():
		return fmt.Errorf("%s is this host's own address", ip)
	case a.address.Addr().Is6() && ip.Is6() && ip.IsLinkLocalUnicast():
	case !a.address.Contains(ip):
		return fmt.Errorf("%s is not in the network %s", ip, a.address.Masked())
	}
	if err := checkStation(a.address, ip); err != nil {
		return err
	}
	a.gateway = ip
	return nil
}

// setDNS takes the name servers' addresses, or nothing.
func (a *answers) setDNS(line string) error {
	var servers []netip.Addr
	for _, word := range words(line, ";") {
		ip, err := parseIP(word)
		if err != nil {
			return err
		}
		servers = append(servers, ip)
	}
	if len(servers) > maxDNS {
		return fmt.Errorf("these are %d servers, and a host uses %d at most", len(servers), maxDNS)
	}
	a.dns = servers
	return nil
}

// patch is the change of host.json. A static address of the other IP version stays.
func (a answers) patch() json.RawMessage {
	var static map[string]any // nil removes the field
	if a.address.IsValid() {
		version := ""
		if a.address.Addr().Is6() {
			version = "6"
		}
		static = map[string]any{"address" + version: a.address, "gateway" + version: nil, "dns": a.dns}
		if a.gateway.IsValid() {
			static["gateway"+version] = a.gateway
		}
	}
	patch, _ := json.Marshal(map[string]any{"static": static}) // addresses always marshal
	return patch
}
